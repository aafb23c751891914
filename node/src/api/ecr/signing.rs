//! Managed signing: its configuration, and the signatures of an image.

use control::integrations::signing_rules::{self, Signatures};
use proto::ecr::Output;

use super::failure::EcrResult;
use super::image_id;
use super::request::EcrRequest;

const MEMBER: &str = "signingConfiguration";

/// `PutSigningConfiguration`.
pub(super) async fn set(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let set = call.input.value_of(MEMBER);
    call.run(signing_rules::set(call.control, &call.actor, &call.registry, set.clone())).await?;
    Ok(Output::new().with(MEMBER, set))
}

/// `GetSigningConfiguration`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let set = call.run(signing_rules::get(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with(MEMBER, set))
}

/// `DeleteSigningConfiguration`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let set = call.run(signing_rules::delete(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with(MEMBER, set))
}

/// `DescribeImageSigningStatus`.
pub(super) async fn image_status(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, image) = (call.repository()?, image_id::requested(call)?);
    let Signatures { digest, signed, pending, failure } =
        call.run(signing_rules::signatures(call.control, &call.actor, &repository, &image)).await?;
    let status =
        |profile: &str, status: &str| Output::new().with("signingProfileArn", profile).with("status", status);
    let pending = pending.iter().map(|profile| match failure.as_deref() {
        Some(reason) => {
            status(profile, "FAILED").with("failureCode", "InternalError").with("failureReason", reason)
        }
        None => status(profile, "IN_PROGRESS"),
    });
    Ok(call
        .repository_output(&repository.name)
        .with("imageId", image_id::requested_output(call, &digest))
        .with_list(
            "signingStatuses",
            signed.iter().map(|profile| status(profile, "COMPLETE")).chain(pending),
        ))
}
