//! Pull-through cache rules.

use control::caches::rules;
use control::documents::Stored;
use proto::cache_rule::CacheRule;
use proto::ecr::{Exception, Failure, Output};
use proto::settings::{DocumentId, Quota};
use upstream::CacheRuleError;

use super::failure::{EcrResult, cache_rule_not_found, limit_exceeded, server_failure};
use super::request::EcrRequest;

const PREFIX: &str = "ecrRepositoryPrefix";
const PREFIXES: &str = "ecrRepositoryPrefixes";

/// Builds the description of a rule, except the members in `without`.
fn rule_output(call: &EcrRequest<'_>, rule: &Stored<CacheRule>, without: &[&str]) -> Output {
    let CacheRule { credential_arn, custom_role_arn, upstream_registry, upstream_repository_prefix, .. } =
        &rule.value;
    let members = [
        ("credentialArn", credential_arn.as_ref()),
        ("customRoleArn", custom_role_arn.as_ref()),
        ("upstreamRegistry", upstream_registry.as_ref()),
        ("upstreamRegistryUrl", Some(&rule.value.upstream_registry_url)),
        ("upstreamRepositoryPrefix", upstream_repository_prefix.as_ref()),
    ];
    let shown = members.into_iter().filter(|(name, _)| !without.contains(name));
    let output =
        shown.fold(call.registry_output(), |output, (name, value)| output.with(name, value.cloned()));
    output.with(PREFIX, rule.id.as_str())
}

/// Converts the refusal of a rule into an exception.
fn rule_failure(call: &EcrRequest<'_>, prefix: &str, error: CacheRuleError) -> Failure {
    let (exception, text) = match error {
        CacheRuleError::UnsupportedUpstream(host) => (
            Exception::UnsupportedUpstreamRegistry,
            format!("The upstream registry '{host}' is not supported"),
        ),
        CacheRuleError::NoCredential => {
            let text = "The secret does not exist: create it with `shoal credential set`";
            (Exception::SecretNotFound, text.to_owned())
        }
        CacheRuleError::Credential(error) => {
            (Exception::UnableToAccessSecret, format!("The secret cannot be used: {error}"))
        }
        CacheRuleError::Exists => {
            let text = format!("There is a pull through cache rule with the prefix '{prefix}' already");
            (Exception::PullThroughCacheRuleAlreadyExists, text)
        }
        CacheRuleError::Limit => return limit_exceeded(&call.registry, Quota::PullThroughCacheRules),
        CacheRuleError::Registry(error) => return server_failure(error),
    };
    Failure::new(exception, text)
}

/// `CreatePullThroughCacheRule`.
pub(super) async fn create_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (prefix, members): (DocumentId, _) = (call.input.parse(PREFIX)?, call.members_without(PREFIX));
    let created =
        call.run(rules::create(call.control, &call.actor, &call.registry, &prefix, members)).await?;
    let rule = created.map_err(|error| rule_failure(call, prefix.as_str(), error))?;
    Ok(rule_output(call, &rule, &[]).with_time("createdAt", rule.created_ms))
}

/// `UpdatePullThroughCacheRule`.
pub(super) async fn update_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (prefix, changes): (DocumentId, _) = (call.input.parse(PREFIX)?, call.members_without(PREFIX));
    let updated =
        call.run(rules::update(call.control, &call.actor, &call.registry, &prefix, changes)).await?;
    let rule = updated.map_err(|error| rule_failure(call, prefix.as_str(), error))?;
    Ok(rule_output(call, &rule, &["upstreamRegistry", "upstreamRegistryUrl"])
        .with_time("updatedAt", rule.changed_ms))
}

/// `DeletePullThroughCacheRule`.
pub(super) async fn delete_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let prefix = call.input.parse(PREFIX)?;
    let rule = call.run(rules::delete(call.control, &call.actor, &call.registry, &prefix)).await?;
    Ok(rule_output(call, &rule, &["upstreamRegistry"]).with_time("createdAt", rule.created_ms))
}

/// `DescribePullThroughCacheRules`: returns the named rules, which must all exist, or a page of all.
pub(super) async fn describe_cache_rules(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let selection = call.selection(Some(PREFIXES))?;
    let page = call.run(rules::list(call.control, &call.actor, &call.registry, selection)).await?;
    let is_missing = |named: &&str| page.items.iter().all(|rule| rule.id.as_str() != *named);
    if let Some(missing) = call.input.texts(PREFIXES).find(is_missing) {
        return Err(cache_rule_not_found(&call.registry, missing));
    }
    let rules = page.items.iter().map(|rule| {
        rule_output(call, rule, &[])
            .with_time("createdAt", rule.created_ms)
            .with_time("updatedAt", rule.changed_ms)
    });
    Ok(Output::new().with_list("pullThroughCacheRules", rules).with("nextToken", call.next_token(&page)))
}

/// `ValidatePullThroughCacheRule`.
pub(super) async fn validate_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let prefix = call.input.parse(PREFIX)?;
    let (rule, failure) =
        call.run(rules::validate(call.control, &call.actor, &call.registry, &prefix)).await?;
    Ok(rule_output(call, &rule, &["upstreamRegistry"])
        .with("isValid", failure.is_none())
        .with("failure", failure))
}
