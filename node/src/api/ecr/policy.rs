//! Policies: of repositories, of the registry, and lifecycle policies.

use std::fmt::Display;

use cluster_core::command::Response;
use cluster_core::command::repository::{DocumentCondition, RepositoryCommand, RepositoryRefusal};
use cluster_core::record::{Job, Outcome, RegistryDocument, RepositoryDocument};
use cluster_core::state;
use proto::ecr::{Failure, Output};
use proto::lifecycle::{LifecyclePolicy, LifecyclePolicyError};
use proto::name::RepositoryName;
use proto::policy::{Policy, PolicyKind};

use super::document::{self, DocumentKey};
use super::failure::{EcrResult, server_failure};
use super::repository_change;
use super::request::EcrRequest;
use node_core::registry::lifecycle::LifecyclePolicyRefusal;
use node_core::telemetry::log::error_chain;

/// `lastEvaluatedAt` of a policy that never ran. Scripts fail if the member is missing.
const NEVER_EVALUATED_MS: u64 = 0;

/// Refuses an invalid policy, with the reason. ECR only says "Invalid repository policy provided", and Terraform
/// repeats the request for two minutes if it gets that text.
pub(super) fn check(call: &EcrRequest<'_>, member: &str, text: &str, kind: PolicyKind) -> EcrResult<()> {
    let invalid = |reason: &dyn Display| {
        Failure::invalid_parameter(member, format_args!("the policy is not valid: {reason}"))
    };
    let parsed = Policy::parse(text.as_bytes(), kind, call.account_settings()?.extensions());
    let policy = parsed.map_err(|error| invalid(&error_chain(&error)))?;
    let level = state::node::level(&call.read_local()?).map_err(server_failure)?;
    call.state.api.access_settings.check_policy(&policy, level).map_err(|error| invalid(&error))
}

/// `SetRepositoryPolicy`.
pub(super) async fn set(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let text = call.input.text("policyText");
    check(call, "PolicyText", text, PolicyKind::of_repository(&call.registry))?;
    if !call.input.flag("force") && !call.could_repeat(&name, text)? {
        let reason = "The policy would prevent you from changing it again; set force to store it anyway";
        return Err(Failure::invalid_parameter("PolicyText", reason));
    }
    store_document(call, &name, RepositoryDocument::Policy, text).await?;
    Ok(call.repository_output(&name).with("policyText", text))
}

pub(super) async fn store_document(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    kind: RepositoryDocument,
    text: &str,
) -> EcrResult<()> {
    let (repository, text) = (call.repository_id(name), text.to_owned());
    repository_change::propose_change(call, name, RepositoryCommand::SetDocument { repository, kind, text })
        .await
        .map(drop)
}

/// `GetRepositoryPolicy`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let text = document_text(call, &name, RepositoryDocument::Policy).await?;
    let missing = || Failure::repository_policy_not_found(&name, &call.registry.account);
    Ok(call.repository_output(&name).with("policyText", text.ok_or_else(missing)?))
}

/// `DeleteRepositoryPolicy`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let text = delete_document(call, &name, RepositoryDocument::Policy).await?;
    let missing = || Failure::repository_policy_not_found(&name, &call.registry.account);
    Ok(call.repository_output(&name).with("policyText", text.ok_or_else(missing)?))
}

/// Returns the current text of a document.
pub(super) async fn document_text(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    kind: RepositoryDocument,
) -> EcrResult<Option<String>> {
    let reader = call.read_existing(name).await?;
    let record =
        state::repository::document(&reader, &call.repository_id(name), kind).map_err(server_failure)?;
    Ok(record.map(|record| record.text))
}

/// Deletes a document and returns its text, or `None` if it did not exist.
async fn delete_document(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    kind: RepositoryDocument,
) -> EcrResult<Option<String>> {
    let Some(text) = document_text(call, name, kind).await? else { return Ok(None) };
    let command = RepositoryCommand::DeleteDocument { repository: call.repository_id(name), kind };
    match repository_change::propose_change(call, name, command).await? {
        // Another request has just deleted it.
        Response::NotFound => Ok(None),
        _ => Ok(Some(text)),
    }
}

/// Parses a lifecycle policy. Errors have the wording of Amazon ECR.
pub(super) fn parse_lifecycle(call: &EcrRequest<'_>, text: &str) -> EcrResult<LifecyclePolicy> {
    call.use_cases()
        .parse_lifecycle_policy(&call.registry, text)
        .map_err(server_failure)?
        .map_err(invalid_lifecycle)
}

fn invalid_lifecycle(error: LifecyclePolicyError) -> Failure {
    Failure::invalid_parameter(
        "LifecyclePolicyText",
        format_args!("Lifecycle policy validation failure: {error}"),
    )
}

/// `PutLifecyclePolicy`. A job applies the policy.
pub(super) async fn set_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let text = call.input.text("lifecyclePolicyText");
    let set = call.use_cases().set_lifecycle_policy(&call.repository_id(&name), text, &call.author()).await;
    set.map_err(|refusal| match refusal {
        LifecyclePolicyRefusal::Invalid(error) => invalid_lifecycle(error),
        LifecyclePolicyRefusal::NoRepository => Failure::repository_not_found(&name, &call.registry.account),
        LifecyclePolicyRefusal::Registry(error) => server_failure(error),
    })?;
    Ok(call.repository_output(&name).with("lifecyclePolicyText", text))
}

/// `GetLifecyclePolicy`.
pub(super) async fn get_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let text = document_text(call, &name, RepositoryDocument::LifecyclePolicy).await?;
    let missing = || Failure::lifecycle_policy_not_found(&name, &call.registry.account);
    let text = text.ok_or_else(missing)?;
    let reader = call.read_local()?;
    let job = Job::Lifecycle(call.repository_id(&name));
    let job = state::job::job(&reader, &job).map_err(server_failure)?.unwrap_or_default();
    let evaluated = job.ended.iter().rev().find(|ended| ended.outcome <= Outcome::Unfinished);
    let evaluated_ms = evaluated.map_or(NEVER_EVALUATED_MS, |ended| ended.run.started_ms);
    Ok(call
        .repository_output(&name)
        .with("lifecyclePolicyText", text)
        .with_time("lastEvaluatedAt", evaluated_ms))
}

/// `DeleteLifecyclePolicy`.
pub(super) async fn delete_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.repository()?;
    let output = get_lifecycle(call).await?;
    let text = delete_document(call, &name, RepositoryDocument::LifecyclePolicy).await?;
    text.ok_or_else(|| Failure::lifecycle_policy_not_found(&name, &call.registry.account))?;
    Ok(output)
}

/// `PutRegistryPolicy`.
pub(super) async fn set_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let text = call.input.text("policyText");
    check(call, "PolicyText", text, PolicyKind::Registry)?;
    let key = DocumentKey::singleton(RegistryDocument::Policy);
    match document::put_text(call, &key, text.to_owned(), DocumentCondition::Any, Vec::new()).await? {
        Ok(_) => Ok(call.registry_output().with("policyText", text)),
        Err(RepositoryRefusal::DocumentTooLong) => {
            Err(Failure::invalid_parameter("PolicyText", "the policy is too long"))
        }
        Err(_) => Err(Failure::server()),
    }
}

/// `GetRegistryPolicy`.
pub(super) async fn get_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let stored = document::record(call, &DocumentKey::singleton(RegistryDocument::Policy)).await?;
    let missing = || Failure::registry_policy_not_found(&call.registry.account);
    Ok(call.registry_output().with("policyText", stored.ok_or_else(missing)?.text))
}

/// `DeleteRegistryPolicy`.
pub(super) async fn delete_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let key = DocumentKey::singleton(RegistryDocument::Policy);
    let stored = document::record(call, &key).await?;
    let removed = document::remove(call, &key).await?;
    let missing = || Failure::registry_policy_not_found(&call.registry.account);
    let stored = stored.filter(|_| removed).ok_or_else(missing)?;
    Ok(call.registry_output().with("policyText", stored.text))
}
