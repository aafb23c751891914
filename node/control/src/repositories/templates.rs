//! Creation templates: settings for repositories that a push, a replication or a pull-through cache creates.

use auth::actor::Actor;
use cluster_core::json_document;
use macros::boxed;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::policy::PolicyKind;
use proto::settings::{DocumentId, Mutability};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::resource_policies::{check_policy, require_role};
use crate::documents::{DocumentPage, Fields, JSON_FIELDS, Members, Selection, Setting, Stored, refused};
use crate::lifecycle::policies::{check_new, refuse_extensions};
use crate::{Control, DocumentRefusal, Error, Result};

const MODE: &str = "imageTagMutability";
const FILTERS: &str = "imageTagMutabilityExclusionFilters";

/// The input of ECR's `CreateRepositoryCreationTemplate`, without the prefix.
#[derive(Clone, Serialize, Deserialize)]
pub struct Template(pub Members);

json_document!(Template, CreationTemplate);

/// A push that would create a repository is refused while its template cannot be read.
impl Setting for Template {
    const NOUN: &'static str = "template";
    const FIELDS: Fields = JSON_FIELDS;

    fn check(&self) -> Result<()> {
        let filters = self.0.get(FILTERS).and_then(Value::as_array).into_iter().flatten();
        let filters: Result<_, _> =
            filters.map(|one| one["filter"].as_str().unwrap_or_default().parse()).collect();
        let filters = filters.map_err(|error| Error::invalid_member(FILTERS, error))?;
        let mutability = Mutability::from_name(text(&self.0, MODE).unwrap_or("MUTABLE"), filters);
        mutability.map(drop).map_err(|error| Error::invalid_member(FILTERS, error))
    }
}

fn text<'a>(members: &'a Members, name: &str) -> Option<&'a str> {
    members.get(name).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// Returns `stored` with the members of `changes`. A new mode of mutability drops the stored filters, unless it needs
/// filters: Terraform sends only the changed members.
fn changed(mut stored: Members, changes: &Members) -> Members {
    if text(changes, MODE).is_some_and(|mode| !mode.ends_with("_WITH_EXCLUSION")) {
        stored.remove(FILTERS);
    }
    stored.extend(changes.clone());
    stored
}

/// A template sets up repositories that other users create, so its author needs the permissions to configure them.
fn authorize(actor: &Actor, action: Ecr, registry: &RegistryId, changes: &Members) -> Result<()> {
    for action in [action, Ecr::CreateRepository, Ecr::PutLifecyclePolicy, Ecr::SetRepositoryPolicy] {
        actor.require(action, registry)?;
    }
    require_role(actor, changes)
}

/// Checks the policies and resource tags in `changes`. `template` is the result of the change.
fn check_changes(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    changes: &Members,
    template: &Members,
) -> Result<()> {
    let has_tags = changes.get("resourceTags").and_then(Value::as_array).is_some_and(|tags| !tags.is_empty());
    // Without a role, the author of the template needs the permission to set the tags.
    if has_tags && text(template, "customRoleArn").is_none() {
        actor.require(Ecr::TagResource, registry)?;
    }
    if let Some(policy) = text(changes, "repositoryPolicy") {
        check_policy(control, registry, "repositoryPolicy", policy, PolicyKind::Repository)?;
    }
    match text(changes, "lifecyclePolicy").map(|policy| {
        refuse_extensions(control, registry, policy).and_then(|()| check_new(actor, &registry.into(), policy))
    }) {
        Some(Err(Error::LifecyclePolicy(error))) => Err(Error::invalid_member("lifecyclePolicy", error)),
        checked => checked.unwrap_or(Ok(())),
    }
}

#[boxed]
pub async fn create(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
    mut members: Members,
) -> Result<Stored<Template>> {
    authorize(actor, Ecr::CreateRepositoryCreationTemplate, registry, &members)?;
    check_changes(control, actor, registry, &members, &members)?;
    members.entry(MODE).or_insert_with(|| "MUTABLE".into());
    members.entry("encryptionConfiguration").or_insert_with(|| json!({"encryptionType": "AES256"}));
    let documents = control.documents(actor, registry);
    documents.create(&documents.stored_prefix::<Template>(prefix).await?, Template(members)).await
}

/// Changes only the members in `changes`.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
    changes: Members,
) -> Result<Stored<Template>> {
    authorize(actor, Ecr::UpdateRepositoryCreationTemplate, registry, &changes)?;
    let documents = control.documents(actor, registry);
    let id = documents.stored_prefix::<Template>(prefix).await?;
    let change = |stored: Option<Template>| {
        let Template(stored) = stored.ok_or_else(|| refused::<Template>(&id, DocumentRefusal::NotFound))?;
        let template = changed(stored, &changes);
        check_changes(control, actor, registry, &changes, &template)?;
        Ok(Template(template))
    };
    documents.update(&id, change).await
}

#[boxed]
pub async fn delete(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    prefix: &DocumentId,
) -> Result<Stored<Template>> {
    actor.require(Ecr::DeleteRepositoryCreationTemplate, registry)?;
    let documents = control.documents(actor, registry);
    documents.take(&documents.stored_prefix::<Template>(prefix).await?).await
}

#[boxed]
pub async fn list(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    selection: Selection,
) -> Result<DocumentPage<Template>> {
    actor.require(Ecr::DescribeRepositoryCreationTemplates, registry)?;
    control.documents(actor, registry).select(selection).await
}
