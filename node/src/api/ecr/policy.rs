//! Policies: of repositories, of the registry, and lifecycle policies.

use cluster_core::key::RepositoryId;
use control::access::resource_policies::{self, Lockout};
use control::lifecycle::policies::{self, PolicyQuery};
use proto::admin::lifecycle_policy::{LifecyclePolicyInfo, NewLifecyclePolicy};
use proto::ecr::{Failure, Output};

use super::failure::EcrResult;
use super::request::EcrRequest;

/// `lastEvaluatedAt` of a policy that never ran. Scripts fail if the member is missing.
const NEVER_EVALUATED_MS: u64 = 0;

/// `SetRepositoryPolicy`.
pub(super) async fn set(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, text) = (call.repository()?, call.input.text("policyText"));
    let lockout = if call.input.flag("force") { Lockout::Accept } else { Lockout::Refuse };
    call.run(resource_policies::set(call.control, &call.actor, &repository, text, lockout)).await?;
    Ok(call.repository_output(&repository.name).with("policyText", text))
}

/// `GetRepositoryPolicy`.
pub(super) async fn get(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    policy_output(
        call,
        &repository,
        call.run(resource_policies::get(call.control, &call.actor, &repository)).await?,
    )
}

/// `DeleteRepositoryPolicy`.
pub(super) async fn delete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    policy_output(
        call,
        &repository,
        call.run(resource_policies::delete(call.control, &call.actor, &repository)).await?,
    )
}

fn policy_output(
    call: &EcrRequest<'_>,
    repository: &RepositoryId,
    text: Option<String>,
) -> EcrResult<Output> {
    let missing = || Failure::repository_policy_not_found(&repository.name, &call.registry.account);
    Ok(call.repository_output(&repository.name).with("policyText", text.ok_or_else(missing)?))
}

/// `PutLifecyclePolicy`.
pub(super) async fn set_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, text) = (call.repository()?, call.input.text("lifecyclePolicyText"));
    let PolicyQuery { registry, repository: name } = policy_query(&repository);
    let new = NewLifecyclePolicy { registry, repository: name, policy: text.to_owned() };
    call.run(policies::set_as_in_ecr(call.control, &call.actor, new)).await?;
    Ok(call.repository_output(&repository.name).with("lifecyclePolicyText", text))
}

/// `GetLifecyclePolicy`.
pub(super) async fn get_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let info = call.run(policies::show(call.control, &call.actor, policy_query(&repository))).await?;
    lifecycle_output(call, &repository, info)
}

/// `DeleteLifecyclePolicy`.
pub(super) async fn delete_lifecycle(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let repository = call.repository()?;
    let info = call.run(policies::take(call.control, &call.actor, policy_query(&repository))).await?;
    lifecycle_output(call, &repository, info)
}

fn policy_query(repository: &RepositoryId) -> PolicyQuery {
    PolicyQuery { registry: Some(repository.registry.to_string()), repository: repository.name.to_string() }
}

fn lifecycle_output(
    call: &EcrRequest<'_>,
    repository: &RepositoryId,
    info: LifecyclePolicyInfo,
) -> EcrResult<Output> {
    let missing = || Failure::lifecycle_policy_not_found(&repository.name, &call.registry.account);
    Ok(call
        .repository_output(&repository.name)
        .with("lifecyclePolicyText", info.policy.ok_or_else(missing)?)
        .with_time("lastEvaluatedAt", info.last_run_ms.unwrap_or(NEVER_EVALUATED_MS)))
}

/// `PutRegistryPolicy`.
pub(super) async fn set_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let text = call.input.text("policyText");
    call.run(resource_policies::set_of_registry(call.control, &call.actor, &call.registry, text)).await?;
    Ok(call.registry_output().with("policyText", text))
}

/// `GetRegistryPolicy`.
pub(super) async fn get_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let text = call.run(resource_policies::of_registry(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with("policyText", text))
}

/// `DeleteRegistryPolicy`.
pub(super) async fn delete_registry(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let text =
        call.run(resource_policies::delete_of_registry(call.control, &call.actor, &call.registry)).await?;
    Ok(call.registry_output().with("policyText", text))
}
