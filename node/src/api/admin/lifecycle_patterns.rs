//! `/api/v1/lifecycle/patterns`: lifecycle policies that new repositories get, by patterns of their names. They need the
//! rights for creation templates, which can do the same. Existing repositories are never changed here.

use axum::Json;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::record::RegistryDocument;
use cluster_core::{format_level, state};
use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::identity::RegistryId;
use proto::repository_pattern::RepositoryPattern;
use proto::settings::DocumentId;
use serde::Deserialize;

use super::problem::AdminError;
use super::request::{AdminRequest, JsonBody, JsonResponse};

const KIND: RegistryDocument = RegistryDocument::LifecyclePattern;
/// All patterns of a registry are read whenever one of its repositories is created.
const MAX_PATTERNS: usize = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PatternQuery {
    registry: Option<String>,
    repository: Option<String>,
}

/// `GET /api/v1/lifecycle/patterns`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<LifecyclePatterns> {
    let query: PatternQuery = admin.query()?;
    let registry = admin
        .authorize_registry(query.registry.as_deref(), "ecr:DescribeRepositoryCreationTemplates")
        .await?;
    patterns(&admin, &registry).await
}

/// `POST /api/v1/lifecycle/patterns`.
pub(super) async fn set(
    admin: AdminRequest,
    request: JsonBody<NewLifecyclePolicy>,
) -> JsonResponse<LifecyclePatterns> {
    let Json(new) = request?;
    let registry =
        admin.authorize_registry(new.registry.as_deref(), "ecr:CreateRepositoryCreationTemplate").await?;
    RepositoryPattern::of(registry.clone(), &new.repository).map_err(AdminError::invalid)?;
    let id: DocumentId = new.repository.parse().map_err(AdminError::invalid)?;
    if state::node::level(&admin.metadata.read().await?)? < format_level::LIFECYCLE_PATTERNS {
        return Err(AdminError::conflict(
            "some nodes run an older release: `shoal status` shows which ones to update first",
        ));
    }
    let policy = admin.registry.parse_lifecycle_policy(&registry, &new.policy)?;
    policy.map_err(|error| AdminError::Invalid(format!("the lifecycle policy is not valid: {error}")))?;
    if admin.documents(&registry, KIND).await?.iter().filter(|(other, _)| *other != id).count()
        >= MAX_PATTERNS
    {
        return Err(AdminError::Conflict(format!(
            "a registry has at most {MAX_PATTERNS} patterns: `shoal lifecycle show '*'` lists them"
        )));
    }
    let (text, condition, jobs) = (new.policy, DocumentCondition::Any, Vec::new());
    let document = PutRegistryDocument { registry: registry.clone(), kind: KIND, id, text, condition, jobs };
    admin.put_document(document, "lifecycle policy").await?;
    patterns(&admin, &registry).await
}

/// `DELETE /api/v1/lifecycle/patterns`. Succeeds if there is no such pattern.
pub(super) async fn remove(admin: AdminRequest) -> JsonResponse<LifecyclePatterns> {
    let query: PatternQuery = admin.query()?;
    let registry =
        admin.authorize_registry(query.registry.as_deref(), "ecr:DeleteRepositoryCreationTemplate").await?;
    let pattern =
        query.repository.ok_or_else(|| AdminError::invalid("name the pattern, as in repository=team/*"))?;
    let id: DocumentId = pattern.parse().map_err(AdminError::invalid)?;
    if admin.document(&registry, KIND, &id).await?.is_some() {
        admin.delete_document(&registry, KIND, id).await?;
    }
    patterns(&admin, &registry).await
}

async fn patterns(admin: &AdminRequest, registry: &RegistryId) -> JsonResponse<LifecyclePatterns> {
    let stored = admin.documents(registry, KIND).await?;
    Ok(Json(LifecyclePatterns {
        patterns: stored.into_iter().map(|(pattern, policy)| (pattern.to_string(), policy.text)).collect(),
        accepts_usage_options: admin.registry.accepts_usage_options(registry)?,
    }))
}
