//! `/api/v1/lifecycle/policy`: reads, sets and deletes the lifecycle policy of a repository, as the ECR API does.

use axum::Json;
use cluster_core::command::repository::{RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Job, Outcome, RepositoryDocument};
use cluster_core::state;
use proto::admin::lifecycle_policy::{LifecyclePolicyInfo, NewLifecyclePolicy};
use serde::Deserialize;

use super::admin_state::AdminState;
use super::names::NO_REPOSITORY;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::auth::Identity;
use node_core::registry::lifecycle::LifecyclePolicyRefusal;

const KIND: RepositoryDocument = RepositoryDocument::LifecyclePolicy;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PolicyQuery {
    registry: Option<String>,
    repository: String,
}

/// `GET /api/v1/lifecycle/policy`.
pub(super) async fn show(admin: AdminRequest) -> JsonResponse<LifecyclePolicyInfo> {
    let (repository, _) = authorize(&admin, "ecr:GetLifecyclePolicy").await?;
    policy_info(&admin, &repository).await
}

/// `POST /api/v1/lifecycle/policy`.
pub(super) async fn set(
    admin: AdminRequest,
    request: JsonBody<NewLifecyclePolicy>,
) -> JsonResponse<LifecyclePolicyInfo> {
    let Json(new) = request?;
    let repository = admin.repository(new.registry.as_deref(), &new.repository)?;
    let identity = admin.authorize_repository(&repository, "ecr:PutLifecyclePolicy").await?;
    admin.refuse_on_edge()?;
    let author = admin.connection.author(&identity.caller);
    let set = admin.registry.set_lifecycle_policy(&repository, &new.policy, &author).await;
    set.map_err(|refusal| match refusal {
        LifecyclePolicyRefusal::Invalid(error) => {
            AdminError::Invalid(format!("the lifecycle policy is not valid: {error}"))
        }
        LifecyclePolicyRefusal::NoRepository => NO_REPOSITORY,
        LifecyclePolicyRefusal::Registry(error) => error.into(),
    })?;
    policy_info(&admin, &repository).await
}

/// `DELETE /api/v1/lifecycle/policy`. Succeeds if there is no policy.
pub(super) async fn remove(admin: AdminRequest) -> JsonResponse<LifecyclePolicyInfo> {
    let (repository, identity) = authorize(&admin, "ecr:DeleteLifecyclePolicy").await?;
    let delete = RepositoryCommand::DeleteDocument { repository: repository.clone(), kind: KIND };
    let command =
        Command::Repository(Box::new(delete)).with_author(admin.connection.author(&identity.caller));
    match admin.propose(command).await? {
        Response::RepositoryRefused(RepositoryRefusal::NotFound) => Err(NO_REPOSITORY),
        _ => policy_info(&admin, &repository).await,
    }
}

/// Returns the repository of the query. Fails unless the caller may run `action` on it.
async fn authorize(admin: &AdminRequest, action: &str) -> AdminResult<(RepositoryId, Identity)> {
    let query: PolicyQuery = admin.query()?;
    let repository = admin.repository(query.registry.as_deref(), &query.repository)?;
    let identity = admin.authorize_repository(&repository, action).await?;
    Ok((repository, identity))
}

async fn policy_info(admin: &AdminState, repository: &RepositoryId) -> JsonResponse<LifecyclePolicyInfo> {
    let reader = admin.metadata.read().await?;
    if state::repository::repository(&reader, repository)?.is_none() {
        return Err(NO_REPOSITORY);
    }
    let stored = state::repository::document(&reader, repository, KIND)?;
    let job = state::job::job(&reader, &Job::Lifecycle(repository.clone()))?.unwrap_or_default();
    let last = job.ended.iter().rev().find(|ended| ended.outcome <= Outcome::Unfinished);
    Ok(Json(LifecyclePolicyInfo {
        repository: repository.name.to_string(),
        policy: stored.map(|stored| stored.text),
        last_run_ms: last.map(|ended| ended.run.started_ms),
        next_run_ms: job.due_ms,
    }))
}
