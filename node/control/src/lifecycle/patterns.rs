//! Lifecycle policies that new repositories get, by patterns of their names. They need the
//! rights for creation templates, which can do the same, or `admin` on the pattern. Existing repositories are never changed here.

use auth::actor::Actor;
use cluster_core::text_document;
use macros::boxed;
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::admin::setting::Difference;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::repository_pattern::RepositoryPattern;
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;

use super::policies::{check_new, compared};
use crate::access::delegation::Delegation;
use crate::documents::{Fields, JSON_FIELDS, Mode, Setting, Stored};
use crate::{Control, Error, Result};

const READ_ACTION: Ecr = Ecr::DescribeRepositoryCreationTemplates;

/// A lifecycle policy. Its name is the pattern.
struct PatternPolicy(String);

text_document!(PatternPolicy, LifecyclePattern);

impl Setting for PatternPolicy {
    const NOUN: &'static str = "lifecycle pattern";
    /// Maximum number of repository patterns with a lifecycle policy in a registry.
    ///
    /// All are read whenever one of its repositories is created.
    const MAX_COUNT: usize = 100;
    const FIELDS: Fields = JSON_FIELDS;

    fn pattern<'a>(&'a self, id: &'a DocumentId) -> Option<&'a str> {
        Some(id.as_str())
    }

    fn compared(&self, _: &DocumentId) -> serde_json::Value {
        compared(&self.0)
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatternQuery {
    pub registry: Option<String>,
    pub repository: Option<String>,
}

/// Callers without the permission for the registry see the patterns that they administer.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: PatternQuery) -> Result<LifecyclePatterns> {
    let registry = control.registry_id(query.registry.as_deref())?;
    let is_delegated = Delegation::of(control, actor, &registry.account)?.is_any();
    actor.require_unless_delegated(READ_ACTION, &registry, is_delegated)?;
    patterns(control, actor, &registry).await
}

#[boxed]
pub async fn set(control: &Control, actor: &Actor, new: NewLifecyclePolicy) -> Result<LifecyclePatterns> {
    let registry = control.registry_id(new.registry.as_deref())?;
    store(control, actor, Mode::Store, new).await?;
    patterns(control, actor, &registry).await
}

pub(crate) async fn store(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    new: NewLifecyclePolicy,
) -> Result<Difference> {
    let registry = control.registry_id(new.registry.as_deref())?;
    authorize(control, actor, Ecr::CreateRepositoryCreationTemplate, &registry, &new.repository)?;
    RepositoryPattern::of(registry.clone(), &new.repository).map_err(Error::invalid)?;
    let id: DocumentId = new.repository.parse().map_err(Error::invalid)?;
    check_new(actor, &(&registry).into(), &new.policy)?;
    Ok(control
        .documents(actor, &registry)
        .in_mode(mode)
        .put(&id, PatternPolicy(new.policy))
        .await?
        .difference)
}

/// Succeeds if there is no such pattern.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: PatternQuery) -> Result<LifecyclePatterns> {
    let registry = control.registry_id(query.registry.as_deref())?;
    let action = Ecr::DeleteRepositoryCreationTemplate;
    authorize(control, actor, action, &registry, query.repository.as_deref().unwrap_or_default())?;
    let pattern =
        query.repository.ok_or_else(|| Error::invalid("name the pattern, as in repository=team/*"))?;
    let id: DocumentId = pattern.parse().map_err(Error::invalid)?;
    let documents = control.documents(actor, &registry);
    // Nodes of releases without patterns could not read the command.
    if documents.find::<PatternPolicy>(&id).await?.is_some() {
        documents.delete::<PatternPolicy>(&id).await?;
    }
    patterns(control, actor, &registry).await
}

/// Returns the policy of a pattern to a caller who may change it.
pub(crate) async fn to_change(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    pattern: &str,
) -> Result<Option<String>> {
    authorize(control, actor, Ecr::CreateRepositoryCreationTemplate, registry, pattern)?;
    Ok(patterns(control, actor, registry).await?.patterns.remove(pattern))
}

fn authorize(
    control: &Control,
    actor: &Actor,
    action: Ecr,
    registry: &RegistryId,
    pattern: &str,
) -> Result<()> {
    let actor = &actor.about(&registry.account, pattern);
    let delegation = Delegation::of(control, actor, &registry.account)?;
    delegation.require(action, registry, delegation.administers(pattern)?)
}

pub(crate) async fn patterns(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
) -> Result<LifecyclePatterns> {
    let mut stored = control.documents(actor, registry).list::<PatternPolicy>().await?;
    if !actor.may(READ_ACTION, registry)? {
        let delegation = Delegation::of(control, actor, &registry.account)?;
        stored.retain(|stored| delegation.covers(stored.id.as_str()));
    }
    Ok(LifecyclePatterns {
        patterns: stored.into_iter().map(|Stored { id, value, .. }| (id.to_string(), value.0)).collect(),
        accepts_usage_options: true,
    })
}
