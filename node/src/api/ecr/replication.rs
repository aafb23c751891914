//! Replication: its configuration, and the status of an image.

use control::replication::configuration::{self, ReplicaStatus};
use proto::ecr::{Failure, Output};
use proto::identity::RegistryId;

use super::failure::EcrResult;
use super::image_id;
use super::request::EcrRequest;

const MEMBER: &str = "replicationConfiguration";

/// `DescribeRegistry`.
pub(super) async fn describe(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let rules = call.run(configuration::get(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with(MEMBER, rules))
}

/// `PutReplicationConfiguration`.
pub(super) async fn configure(call: &EcrRequest<'_>) -> EcrResult<Output> {
    for rule in call.input.structure(MEMBER).structures("rules") {
        for one in rule.structures("destinations") {
            let _: RegistryId = format!("{}/{}", one.text("registryId"), one.text("region"))
                .parse()
                .map_err(|error| Failure::invalid_parameter(MEMBER, error))?;
        }
    }
    let value = call.input.value_of(MEMBER);
    call.run(configuration::set(call.control, &call.actor, &call.registry, value.clone())).await?;
    Ok(Output::new().with(MEMBER, value))
}

/// `DescribeImageReplicationStatus`.
pub(super) async fn image_status(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, image) = (call.repository()?, image_id::requested(call)?);
    let (digest, statuses) =
        call.run(configuration::image_status(call.control, &call.actor, &repository, &image)).await?;
    let statuses = statuses.into_iter().map(|(to, status)| match status {
        ReplicaStatus::InProgress => destination_output(&to).with("status", "IN_PROGRESS"),
        ReplicaStatus::Complete => destination_output(&to).with("status", "COMPLETE"),
        ReplicaStatus::Failed(code) => {
            destination_output(&to).with("status", "FAILED").with("failureCode", code)
        }
    });
    Ok(Output::new()
        .with("repositoryName", repository.name.as_str())
        .with("imageId", image_id::requested_output(call, &digest))
        .with_list("replicationStatuses", statuses))
}

pub(super) fn destination_output(to: &RegistryId) -> Output {
    Output::new().with("region", to.region.as_str()).with("registryId", to.account.as_str())
}
