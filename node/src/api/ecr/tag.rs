//! Resource tags: TagResource, UntagResource, ListTagsForResource.

use std::collections::BTreeSet;

use cluster_core::key::RepositoryId;
use control::repositories::settings::{add_resource_tags, remove_resource_tags, resource_tags};
use proto::arn::Arn;
use proto::ecr::{Exception, Failure, Output};
use proto::name::RepositoryName;
use proto::settings::ResourceTagKey;

use super::failure::EcrResult;
use super::request::EcrRequest;
use super::settings;

/// Returns the repository of the ARN, the only kind of resource that has tags. It must belong to the caller's registry,
/// in the region of the signature.
fn requested_repository(call: &EcrRequest<'_>) -> EcrResult<RepositoryId> {
    let invalid = || Failure::invalid_parameter("resourceArn", "Invalid ARN");
    let text = call.input.text("resourceArn");
    let name = text.split_once(":repository/").and_then(|(_, name)| name.parse::<RepositoryName>().ok());
    let name = name.ok_or_else(invalid)?;
    let own = Arn::repository(call.operation.service().as_str(), &call.registry, &name);
    if own.as_str() != text {
        return Err(invalid());
    }
    Ok(call.repository_id(&name))
}

/// `TagResource`: adds tags, and replaces the values of existing keys.
pub(super) async fn tag(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = requested_repository(call)?;
    let tags = settings::resource_tags(&call.input, "tags")?;
    call.run(add_resource_tags(call.control, &call.actor, &repository, tags)).await?;
    Ok(Output::new())
}

/// `UntagResource`: removes tags. Missing ones are no error.
pub(super) async fn untag(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = requested_repository(call)?;
    let keys: Result<BTreeSet<ResourceTagKey>, _> = call.input.texts("tagKeys").map(str::parse).collect();
    let keys = keys
        .map_err(|error| Failure::new(Exception::InvalidTagParameter, format!("Invalid tag key: {error}")))?;
    call.run(remove_resource_tags(call.control, &call.actor, &repository, keys)).await?;
    Ok(Output::new())
}

/// `ListTagsForResource`: returns all tags, sorted by key.
pub(super) async fn list(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = requested_repository(call)?;
    let tags = call.run(resource_tags(call.control, &call.actor, &repository)).await?;
    Ok(Output::new().with("tags", settings::tag_list(&tags)))
}
