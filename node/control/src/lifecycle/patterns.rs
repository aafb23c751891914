//! Lifecycle policies that new repositories get, by patterns of their names. They need the
//! rights for creation templates, which can do the same. Existing repositories are never changed here.

use crate::{Control, Error, Result};
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::record::RegistryDocument;
use cluster_core::{format_level, state};
use node_core::auth::actor::Actor;
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::repository_pattern::RepositoryPattern;
use proto::settings::DocumentId;
use serde::Deserialize;

const KIND: RegistryDocument = RegistryDocument::LifecyclePattern;
/// All patterns of a registry are read whenever one of its repositories is created.
const MAX_PATTERNS: usize = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PatternQuery {
    pub registry: Option<String>,
    pub repository: Option<String>,
}

pub async fn list(control: &Control, actor: &Actor, query: PatternQuery) -> Result<LifecyclePatterns> {
    let registry = control.authorize_registry(
        actor,
        query.registry.as_deref(),
        Ecr::DescribeRepositoryCreationTemplates,
    )?;
    patterns(control, &registry).await
}

pub async fn set(control: &Control, actor: &Actor, request: NewLifecyclePolicy) -> Result<LifecyclePatterns> {
    let new = request;
    let registry =
        control.authorize_registry(actor, new.registry.as_deref(), Ecr::CreateRepositoryCreationTemplate)?;
    RepositoryPattern::of(registry.clone(), &new.repository).map_err(Error::invalid)?;
    let id: DocumentId = new.repository.parse().map_err(Error::invalid)?;
    if state::node::level(&control.metadata.read().await?)? < format_level::LIFECYCLE_PATTERNS {
        return Err(Error::conflict(
            "some nodes run an older release: `shoal status` shows which ones to update first",
        ));
    }
    let policy = control.registry.parse_lifecycle_policy(&registry, &new.policy)?;
    policy.map_err(|error| Error::Invalid(format!("the lifecycle policy is not valid: {error}")))?;
    if control.documents(&registry, KIND).await?.iter().filter(|(other, _)| *other != id).count()
        >= MAX_PATTERNS
    {
        return Err(Error::Conflict(format!(
            "a registry has at most {MAX_PATTERNS} patterns: `shoal lifecycle show '*'` lists them"
        )));
    }
    let (text, condition, jobs) = (new.policy, DocumentCondition::Any, Vec::new());
    let document = PutRegistryDocument { registry: registry.clone(), kind: KIND, id, text, condition, jobs };
    control.put_document(document, "lifecycle policy").await?;
    patterns(control, &registry).await
}

/// Succeeds if there is no such pattern.
pub async fn remove(control: &Control, actor: &Actor, query: PatternQuery) -> Result<LifecyclePatterns> {
    let registry = control.authorize_registry(
        actor,
        query.registry.as_deref(),
        Ecr::DeleteRepositoryCreationTemplate,
    )?;
    let pattern =
        query.repository.ok_or_else(|| Error::invalid("name the pattern, as in repository=team/*"))?;
    let id: DocumentId = pattern.parse().map_err(Error::invalid)?;
    if control.document(&registry, KIND, &id).await?.is_some() {
        control.delete_document(&registry, KIND, id).await?;
    }
    patterns(control, &registry).await
}

async fn patterns(control: &Control, registry: &RegistryId) -> Result<LifecyclePatterns> {
    let stored = control.documents(registry, KIND).await?;
    Ok(LifecyclePatterns {
        patterns: stored.into_iter().map(|(pattern, policy)| (pattern.to_string(), policy.text)).collect(),
        accepts_usage_options: control.registry.accepts_usage_options(registry)?,
    })
}
