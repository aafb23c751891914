//! Creation templates: settings for repositories that are not created by CreateRepository. `registry/creation` applies
//! them when a push, a replication or a pull-through cache creates a repository.

use cluster_core::command::repository::{DocumentCondition, RepositoryRefusal};
use cluster_core::record::RegistryDocument;
use proto::ecr::{Exception, Failure, Output};
use proto::policy::PolicyKind;
use proto::settings::Quota;
use serde_json::{Map, Value, json};

use super::document::{self, DocumentKey, StoredDocument};
use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use super::rule::{limit_exceeded, list_documents, rule_members};
use super::{policy, settings};

const MODE: &str = "imageTagMutability";
const FILTERS: &str = "imageTagMutabilityExclusionFilters";

/// Returns whether a change of `imageTagMutability` keeps the stored exclusion filters: the new mode needs filters, and
/// the request has none. Terraform sends only the changed members.
fn keeps_filters(changes: &Map<String, Value>, stored: &Map<String, Value>) -> bool {
    let mode = changes.get(MODE).and_then(Value::as_str).unwrap_or_default();
    mode.ends_with("_WITH_EXCLUSION") && !changes.contains_key(FILTERS) && stored.contains_key(FILTERS)
}

/// Checks that a repository could be created from the template: `stored` with the changes in the request.
fn validate(call: &EcrRequest<'_>, stored: Option<&StoredDocument>) -> EcrResult<()> {
    let member = |name: &str| {
        let stored = stored.and_then(|stored| stored.members.get(name)).and_then(Value::as_str);
        call.input.optional_text(name).or(stored)
    };
    if stored.is_none_or(|stored| !keeps_filters(&rule_members(call, "prefix"), &stored.members)) {
        settings::changed_mutability(&call.input, member(MODE))?;
    }
    // These operations have no exceptions for single settings, unlike `CreateRepository`.
    let invalid = |failure: Failure| Failure::new(Exception::Validation, failure.message());
    settings::encryption(&call.input).map_err(invalid)?;
    let tags = settings::resource_tags(&call.input, "resourceTags").map_err(invalid)?;
    // Without a role, the author of the template needs the permission to set the tags.
    if !tags.is_empty() && member("customRoleArn").is_none_or(str::is_empty) {
        call.authorize_action("ecr:TagResource")?;
    }
    if let Some(text) = call.input.optional_text("repositoryPolicy").filter(|text| !text.is_empty()) {
        policy::check(call, "repositoryPolicy", text, PolicyKind::Repository)?;
    }
    if let Some(text) = call.input.optional_text("lifecyclePolicy").filter(|text| !text.is_empty()) {
        call.use_cases()
            .parse_lifecycle_policy(&call.registry, text)
            .map_err(server_failure)?
            .map_err(|error| Failure::invalid_parameter("lifecyclePolicy", error))?;
    }
    Ok(())
}

fn template_output(id: &str, stored: &StoredDocument) -> Output {
    stored
        .output()
        .with("prefix", id)
        .with_time("createdAt", stored.created_ms)
        .with_time("updatedAt", stored.changed_ms)
}

fn not_found(call: &EcrRequest<'_>) -> Failure {
    let text =
        format!("There is no repository creation template with the prefix '{}'", call.input.text("prefix"));
    Failure::new(Exception::TemplateNotFound, text)
}

/// A template sets up repositories that other users create, so its author needs the permissions to configure them.
fn authorize_settings(call: &EcrRequest<'_>) -> EcrResult<()> {
    for action in ["ecr:CreateRepository", "ecr:PutLifecyclePolicy", "ecr:SetRepositoryPolicy"] {
        call.authorize_action(action)?;
    }
    call.authorize_role()
}

/// `CreateRepositoryCreationTemplate`.
pub(super) async fn create(call: &EcrRequest<'_>) -> EcrResult<Output> {
    authorize_settings(call)?;
    validate(call, None)?;
    let key = document::prefix_key(call, RegistryDocument::CreationTemplate, "prefix").await?;
    let mut members = rule_members(call, "prefix");
    members.entry(MODE).or_insert_with(|| "MUTABLE".into());
    members.entry("encryptionConfiguration").or_insert_with(|| json!({"encryptionType": "AES256"}));
    let put = document::put(call, &key, Value::Object(members), DocumentCondition::Create).await?;
    template_result(call, &key, put)
}

fn template_result(
    call: &EcrRequest<'_>,
    key: &DocumentKey,
    stored: Result<StoredDocument, RepositoryRefusal>,
) -> EcrResult<Output> {
    let stored = stored.map_err(|refusal| match refusal {
        RepositoryRefusal::DocumentExists => {
            let text =
                format!("There is a repository creation template with the prefix '{}' already", key.id);
            Failure::new(Exception::TemplateAlreadyExists, text)
        }
        RepositoryRefusal::DocumentNotFound => not_found(call),
        RepositoryRefusal::LimitReached => limit_exceeded(call, Quota::CreationTemplates),
        RepositoryRefusal::DocumentTooLong => Failure::new(Exception::Validation, "The template is too long"),
        _ => Failure::server(),
    })?;
    Ok(call.registry_output().with("repositoryCreationTemplate", template_output(key.id.as_str(), &stored)))
}

/// `UpdateRepositoryCreationTemplate`: changes only the members in the request.
pub(super) async fn update(call: &EcrRequest<'_>) -> EcrResult<Output> {
    authorize_settings(call)?;
    let key = document::prefix_key(call, RegistryDocument::CreationTemplate, "prefix").await?;
    validate(call, document::get(call, &key).await?.as_ref())?;
    let changes = rule_members(call, "prefix");
    let updated = document::update(call, &key, |members| {
        if changes.contains_key(MODE) && !keeps_filters(&changes, members) {
            members.remove(FILTERS);
        }
        members.extend(changes.clone());
    });
    template_result(call, &key, updated.await?)
}

/// `DeleteRepositoryCreationTemplate`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let key = document::prefix_key(call, RegistryDocument::CreationTemplate, "prefix").await?;
    let stored = document::delete(call, &key).await?.ok_or_else(|| not_found(call))?;
    Ok(call.registry_output().with("repositoryCreationTemplate", template_output(key.id.as_str(), &stored)))
}

/// `DescribeRepositoryCreationTemplates`: returns the templates of the listed prefixes, or a page of all.
pub(super) async fn describe(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let kind = RegistryDocument::CreationTemplate;
    let (items, next) = list_documents(call, kind, "prefixes").await?;
    let templates = items.iter().map(|(id, stored)| template_output(id, stored));
    Ok(call.registry_output().with_list("repositoryCreationTemplates", templates).with("nextToken", next))
}
