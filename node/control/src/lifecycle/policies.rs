//! Reads, sets and deletes the lifecycle policy of a repository, as the ECR API does.

use cluster_core::command::repository::{RepositoryCommand, RepositoryRefusal};
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Job, Outcome, RepositoryDocument};
use cluster_core::state;
use proto::admin::lifecycle_policy::{LifecyclePolicyInfo, NewLifecyclePolicy};
use serde::Deserialize;

use crate::names::NO_REPOSITORY;
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::lifecycle::LifecyclePolicyRefusal;
use proto::ecr::OperationName as Ecr;

const KIND: RepositoryDocument = RepositoryDocument::LifecyclePolicy;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyQuery {
    pub registry: Option<String>,
    pub repository: String,
}

pub async fn show(control: &Control, actor: &Actor, query: PolicyQuery) -> Result<LifecyclePolicyInfo> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::GetLifecyclePolicy, &repository)?;
    policy_info(control, &repository).await
}

pub async fn set(
    control: &Control,
    actor: &Actor,
    request: NewLifecyclePolicy,
) -> Result<LifecyclePolicyInfo> {
    let new = request;
    let repository = control.repository(new.registry.as_deref(), &new.repository)?;
    actor.require(Ecr::PutLifecyclePolicy, &repository)?;
    control.refuse_on_edge()?;
    let author = actor.author();
    let set = control.registry.set_lifecycle_policy(&repository, &new.policy, &author).await;
    set.map_err(|refusal| match refusal {
        LifecyclePolicyRefusal::Invalid(error) => {
            Error::Invalid(format!("the lifecycle policy is not valid: {error}"))
        }
        LifecyclePolicyRefusal::NoRepository => NO_REPOSITORY,
        LifecyclePolicyRefusal::Registry(error) => error.into(),
    })?;
    policy_info(control, &repository).await
}

/// Succeeds if there is no policy.
pub async fn remove(control: &Control, actor: &Actor, query: PolicyQuery) -> Result<LifecyclePolicyInfo> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::DeleteLifecyclePolicy, &repository)?;
    let delete = RepositoryCommand::DeleteDocument { repository: repository.clone(), kind: KIND };
    let command = Command::Repository(Box::new(delete)).with_author(actor.author());
    match control.propose(command).await? {
        Response::RepositoryRefused(RepositoryRefusal::NotFound) => Err(NO_REPOSITORY),
        _ => policy_info(control, &repository).await,
    }
}

async fn policy_info(control: &Control, repository: &RepositoryId) -> Result<LifecyclePolicyInfo> {
    let reader = control.metadata.read().await?;
    if state::repository::repository(&reader, repository)?.is_none() {
        return Err(NO_REPOSITORY);
    }
    let stored = state::repository::document(&reader, repository, KIND)?;
    let job = state::job::job(&reader, &Job::Lifecycle(repository.clone()))?.unwrap_or_default();
    let last = job.ended.iter().rev().find(|ended| ended.outcome <= Outcome::Unfinished);
    Ok(LifecyclePolicyInfo {
        repository: repository.name.to_string(),
        policy: stored.map(|stored| stored.text),
        last_run_ms: last.map(|ended| ended.run.started_ms),
        next_run_ms: job.due_ms,
    })
}
