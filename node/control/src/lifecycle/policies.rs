//! Reads, sets and deletes the lifecycle policy of a repository.

use auth::actor::Actor;
use cluster_core::access::Resource;
use cluster_core::access::policy::Tags;
use cluster_core::command::repository::{RepositoryCommand, RepositoryRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Job, Outcome, RepositoryDocument};
use cluster_core::state;
use macros::boxed;
use proto::admin::lifecycle_policy::{LifecyclePolicyInfo, NewLifecyclePolicy};
use proto::admin::setting::Difference;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::lifecycle::{Action, LifecyclePolicy, TagStatus, words};
use proto::policy::Extensions;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use store::account_setting::account_settings;

use crate::documents::{JSON_FIELDS, compare};
use crate::names::read_repository;
use crate::{Control, Error, Result};

const KIND: RepositoryDocument = RepositoryDocument::LifecyclePolicy;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyQuery {
    pub registry: Option<String>,
    pub repository: String,
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, query: PolicyQuery) -> Result<LifecyclePolicyInfo> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::GetLifecyclePolicy, &repository)?;
    policy_info(control, &repository).await
}

#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    request: NewLifecyclePolicy,
) -> Result<LifecyclePolicyInfo> {
    let new = request;
    let repository = control.repository(new.registry.as_deref(), &new.repository)?;
    actor.require(Ecr::PutLifecyclePolicy, &repository)?;
    check_new(actor, &(&repository).into(), &new.policy)?;
    control.refuse_on_edge()?;
    let difference = difference_to(control, &repository, Some(&new.policy)).await?;
    let command =
        RepositoryCommand::SetDocument { repository: repository.clone(), kind: KIND, text: new.policy };
    control.change_repository(actor, &repository, command).await?;
    record_change(actor, &repository, &difference);
    policy_info(control, &repository).await
}

/// Like [`set`], for ECR's API.
#[boxed]
pub async fn set_as_in_ecr(
    control: &Control,
    actor: &Actor,
    new: NewLifecyclePolicy,
) -> Result<LifecyclePolicyInfo> {
    let repository = control.repository(new.registry.as_deref(), &new.repository)?;
    actor.require_in_advance(Ecr::PutLifecyclePolicy, &repository, None)?;
    refuse_extensions(control, &repository.registry, &new.policy)?;
    set(control, actor, new).await
}

/// In a strict registry, fails if Amazon would refuse the policy. Only ECR's API asks.
pub(crate) fn refuse_extensions(control: &Control, registry: &RegistryId, text: &str) -> Result<()> {
    Ok(LifecyclePolicy::parse(text, account_settings(&control.store, registry)?.extensions()).map(drop)?)
}

/// Parses a policy that a client sends. ECR accepts patterns that match no tag, so only policies with extensions fail for
/// these.
pub(crate) fn parse_new(text: &str) -> Result<LifecyclePolicy, proto::lifecycle::LifecyclePolicyError> {
    LifecyclePolicy::parse(text, Extensions::Refused)
        .or_else(|_| LifecyclePolicy::parse(text, Extensions::Allowed)?.check_patterns())
}

/// Returns the rules of a policy as sentences, for a comparison.
pub(super) fn compared(text: &str) -> Value {
    let Ok(policy) = LifecyclePolicy::parse(text, Extensions::Allowed) else {
        return json!({"rule": [text]});
    };
    let rules = policy.rules().iter().map(|rule| format!("{}. {}", rule.priority, words::describe(rule)));
    json!({"rule": rules.collect::<Vec<_>>()})
}

/// Compares the policy of a repository with `new`. Does not authorize.
pub(crate) async fn difference_to(
    control: &Control,
    repository: &RepositoryId,
    new: Option<&str>,
) -> Result<Difference> {
    let stored = state::repository::document(&control.metadata.read().await?, repository, KIND)?;
    let before = stored.map(|stored| compared(&stored.text));
    Ok(compare(JSON_FIELDS, &before.unwrap_or_default(), &new.map(compared).unwrap_or_default()))
}

fn record_change(actor: &Actor, RepositoryId { registry, name }: &RepositoryId, difference: &Difference) {
    actor
        .about(&registry.account, name.as_str())
        .record_change(&format!("lifecycle policy {name} in {registry}"), difference);
}

/// Checks a new policy for `resource`: a repository, or the registry for its future repositories.
///
/// The job that applies it has no policies, and which tags it will find is unknown. So a caller who is denied the
/// deletion or archival of some tags may only set rules for untagged images.
pub(crate) fn check_new(actor: &Actor, resource: &Resource, text: &str) -> Result<()> {
    let policy = parse_new(text)?;
    let for_tagged = policy.rules().iter().filter(|rule| rule.selection.tags != TagStatus::Untagged);
    for action in for_tagged.filter_map(|rule| rule.action) {
        let needed = match action {
            Action::Expire => Ecr::BatchDeleteImage,
            Action::Archive => Ecr::UpdateImageStorageClass,
        };
        for action in [Ecr::PutLifecyclePolicy, needed] {
            actor.refuse_denied_tags(action, resource.clone(), Tags::Any)?;
        }
    }
    Ok(())
}

/// Succeeds if there is no policy.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, query: PolicyQuery) -> Result<LifecyclePolicyInfo> {
    let removed = take(control, actor, query).await?;
    Ok(LifecyclePolicyInfo { policy: None, last_run_ms: None, next_run_ms: None, ..removed })
}

/// Deletes the policy, and describes it as it was.
#[boxed]
pub async fn take(control: &Control, actor: &Actor, query: PolicyQuery) -> Result<LifecyclePolicyInfo> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::DeleteLifecyclePolicy, &repository)?;
    let before = policy_info(control, &repository).await?;
    control.refuse_on_edge()?;
    let difference = difference_to(control, &repository, None).await?;
    let command = RepositoryCommand::DeleteDocument { repository: repository.clone(), kind: KIND };
    match control.change_repository(actor, &repository, command).await {
        Err(Error::Repository { refusal: RepositoryRefusal::DocumentNotFound, .. }) => {
            Ok(LifecyclePolicyInfo { policy: None, ..before })
        }
        deleted => deleted.inspect(|_| record_change(actor, &repository, &difference)).map(|_| before),
    }
}

async fn policy_info(control: &Control, repository: &RepositoryId) -> Result<LifecyclePolicyInfo> {
    let (reader, _) = read_repository(control, repository).await?;
    let stored = state::repository::document(&reader, repository, KIND)?;
    let job = state::job::job(&reader, &Job::Lifecycle(repository.clone()))?.unwrap_or_default();
    let last = job.ended.iter().rev().find(|ended| ended.outcome <= Outcome::Unfinished);
    Ok(LifecyclePolicyInfo {
        repository: repository.name.to_string(),
        policy: stored.map(|stored| stored.text),
        last_run_ms: last.map(|ended| ended.run.started_ms),
        next_run_ms: job.due_ms.filter(|_| !job.is_paused),
        is_paused: job.is_paused,
    })
}
