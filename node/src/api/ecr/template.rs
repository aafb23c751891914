//! Creation templates: settings for repositories that are not created by CreateRepository.

use control::documents::{Members, Stored};
use control::repositories::templates::{self, Template};
use proto::ecr::{Exception, Failure, Output};
use proto::settings::DocumentId;

use super::failure::EcrResult;
use super::request::EcrRequest;
use super::settings;

/// Returns the prefix and the other members of the request.
fn requested(call: &EcrRequest<'_>) -> EcrResult<(DocumentId, Members)> {
    // These operations have no exceptions for single settings, unlike `CreateRepository`.
    let invalid = |failure: Failure| Failure::new(Exception::Validation, failure.message());
    settings::encryption(&call.input).map_err(invalid)?;
    settings::resource_tags(&call.input, "resourceTags").map_err(invalid)?;
    Ok((call.input.parse("prefix")?, call.members_without("prefix")))
}

fn template_output(stored: Stored<Template>) -> Output {
    let output =
        stored.value.0.into_iter().fold(Output::new(), |output, (name, value)| output.with(&name, value));
    output
        .with("prefix", stored.id.as_str())
        .with_time("createdAt", stored.created_ms)
        .with_time("updatedAt", stored.changed_ms)
}

fn response(call: &EcrRequest<'_>, stored: Stored<Template>) -> Output {
    call.registry_output().with("repositoryCreationTemplate", template_output(stored))
}

/// `CreateRepositoryCreationTemplate`.
pub(super) async fn create(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (prefix, members) = requested(call)?;
    Ok(response(
        call,
        call.run(templates::create(call.control, &call.actor, &call.registry, &prefix, members)).await?,
    ))
}

/// `UpdateRepositoryCreationTemplate`.
pub(super) async fn update(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (prefix, changes) = requested(call)?;
    Ok(response(
        call,
        call.run(templates::update(call.control, &call.actor, &call.registry, &prefix, changes)).await?,
    ))
}

/// `DeleteRepositoryCreationTemplate`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let prefix = call.input.parse("prefix")?;
    Ok(response(call, call.run(templates::delete(call.control, &call.actor, &call.registry, &prefix)).await?))
}

/// `DescribeRepositoryCreationTemplates`.
pub(super) async fn describe(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let selection = call.selection(Some("prefixes"))?;
    let page = call.run(templates::list(call.control, &call.actor, &call.registry, selection)).await?;
    let output = call.registry_output().with("nextToken", call.next_token(&page));
    Ok(output.with_list("repositoryCreationTemplates", page.items.into_iter().map(template_output)))
}
