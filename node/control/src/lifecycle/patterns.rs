//! Lifecycle policies that new repositories get, by patterns of their names. They need the
//! rights for creation templates, which can do the same. Existing repositories are never changed here.

use super::policies::check_new;
use crate::documents::{Document, Stored, stored_as_text};
use crate::{Control, Error, Result};
use cluster_core::record::RegistryDocument;
use cluster_core::{format_level, state};
use node_core::auth::actor::Actor;
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::repository_pattern::RepositoryPattern;
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;

/// A lifecycle policy. Its name is the pattern.
struct PatternPolicy(String);

impl Document for PatternPolicy {
    const KIND: RegistryDocument = RegistryDocument::LifecyclePattern;
    const NOUN: &'static str = "lifecycle pattern";
    /// All patterns of a registry are read whenever one of its repositories is created.
    const MAX_COUNT: usize = 100;

    stored_as_text!();
}

#[derive(Debug, Deserialize, JsonSchema)]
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
    patterns(control, actor, &registry).await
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
    check_new(control, actor, &registry, None, &new.policy)?;
    control.documents(actor, &registry).put(&id, PatternPolicy(new.policy)).await?;
    patterns(control, actor, &registry).await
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
    let documents = control.documents(actor, &registry);
    // Nodes of releases without patterns could not read the command.
    if documents.find::<PatternPolicy>(&id).await?.is_some() {
        documents.delete::<PatternPolicy>(&id).await?;
    }
    patterns(control, actor, &registry).await
}

async fn patterns(control: &Control, actor: &Actor, registry: &RegistryId) -> Result<LifecyclePatterns> {
    let stored = control.documents(actor, registry).list::<PatternPolicy>().await?;
    Ok(LifecyclePatterns {
        patterns: stored.into_iter().map(|Stored { id, value, .. }| (id.to_string(), value.0)).collect(),
        accepts_usage_options: control.registry.accepts_usage_options(registry)?,
    })
}
