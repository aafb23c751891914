//! Pull-through cache rules, and helpers that creation templates share with them.

use cluster_core::command::repository::RepositoryRefusal;
use cluster_core::record::RegistryDocument;
use proto::ecr::{Exception, Failure, Output};
use proto::settings::Quota;
use proto::upstream::{ALLOW_MEMBER, DENY_MEMBER, TAG_TTL_MEMBER, upstream_url};
use serde_json::{Map, Value};

use super::document::{self, StoredDocument};
use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use node_core::registry::upstream::{CacheRuleError, RuleTimes};
use node_core::telemetry::log::error_chain;

/// Returns the members of the request without the registry's id and without `name`.
pub(super) fn rule_members(call: &EcrRequest<'_>, name: &str) -> Map<String, Value> {
    let Value::Object(mut members) = call.input.to_value() else { return Map::new() };
    members.remove("registryId");
    members.remove(name);
    members
}

/// Builds the exception for a registry that has reached `quota`.
pub(super) fn limit_exceeded(call: &EcrRequest<'_>, quota: Quota) -> Failure {
    let text = format!(
        "The registry has as many as the quota {quota} allows; an administrator can raise it with: shoal quota set \
         {quota} LIMIT --registry {}",
        call.registry
    );
    Failure::new(Exception::LimitExceeded, text)
}

/// Returns the documents that the request lists in `member`, without missing ones. If the request lists none, returns a
/// page of all.
pub(super) async fn list_documents(
    call: &EcrRequest<'_>,
    kind: RegistryDocument,
    member: &str,
) -> EcrResult<(Vec<(String, StoredDocument)>, Option<String>)> {
    if !call.input.has(member) {
        let (items, next) = document::page(call, kind).await?;
        return Ok((items.into_iter().map(|(id, stored)| (id.to_string(), stored)).collect(), next));
    }
    let mut items = Vec::new();
    for text in call.input.texts(member) {
        let key = document::stored_prefix(call, kind, text, member).await?;
        if let Some(stored) = document::get(call, &key).await? {
            items.push((text.to_owned(), stored));
        }
    }
    Ok((items, None))
}

const PREFIX: &str = "ecrRepositoryPrefix";

fn rule_not_found(call: &EcrRequest<'_>, prefix: &str) -> Failure {
    let text = format!(
        "The pull through cache rule with the prefix '{prefix}' does not exist in the registry with id '{}'",
        call.registry.account
    );
    Failure::new(Exception::PullThroughCacheRuleNotFound, text)
}

/// Builds the description of a rule, except the members in `without`.
fn rule_output(call: &EcrRequest<'_>, prefix: &str, stored: &StoredDocument, without: &[&str]) -> Output {
    let is_shown =
        |name: &str| ![TAG_TTL_MEMBER, ALLOW_MEMBER, DENY_MEMBER].contains(&name) && !without.contains(&name);
    let kept = stored.members.iter().filter(|(name, _)| is_shown(name));
    let output = kept.fold(call.registry_output(), |output, (name, value)| output.with(name, value.clone()));
    output.with(PREFIX, prefix)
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
        CacheRuleError::Limit => return limit_exceeded(call, Quota::PullThroughCacheRules),
        CacheRuleError::Registry(error) => return server_failure(error),
    };
    Failure::new(exception, text)
}

/// Fails if the caller may not pass the rule's role, or if the rule has a role for premium images.
fn check_roles(call: &EcrRequest<'_>) -> EcrResult<()> {
    call.authorize_role()?;
    if call.input.has("upstreamRoleArn") {
        let reason = "the role is for the upstream registry ecr-public-premium, which is not supported";
        return Err(Failure::invalid_parameter("upstreamRoleArn", reason));
    }
    Ok(())
}

/// `CreatePullThroughCacheRule`.
pub(super) async fn create_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    check_roles(call)?;
    let key = document::prefix_key(call, RegistryDocument::PullThroughCacheRule, PREFIX).await?;
    let mut members = rule_members(call, PREFIX);
    let result = call.use_cases().create_cache_rule(&call.registry, &key.id, &mut members).await;
    let RuleTimes { created_ms, changed_ms } =
        result.map_err(|error| rule_failure(call, key.id.as_str(), error))?;
    let stored = StoredDocument { members, created_ms, changed_ms };
    Ok(rule_output(call, key.id.as_str(), &stored, &[]).with_time("createdAt", created_ms))
}

/// `UpdatePullThroughCacheRule`: changes only the members in the request.
pub(super) async fn update_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    check_roles(call)?;
    let key = document::prefix_key(call, RegistryDocument::PullThroughCacheRule, PREFIX).await?;
    let stored_rule =
        document::get(call, &key).await?.ok_or_else(|| rule_not_found(call, key.id.as_str()))?;
    let url = stored_rule.members.get("upstreamRegistryUrl").and_then(Value::as_str).unwrap_or_default();
    if let Some(arn) = call.input.optional_text("credentialArn").filter(|arn| !arn.is_empty()) {
        let checked = call.use_cases().check_cache_credential(&call.registry, &upstream_url(url), arn).await;
        checked.map_err(|error| rule_failure(call, key.id.as_str(), error))?;
    }
    let changes = rule_members(call, PREFIX);
    let updated = document::update(call, &key, |members| members.extend(changes.clone())).await?;
    let stored = updated.map_err(|refusal| match refusal {
        RepositoryRefusal::DocumentNotFound => rule_not_found(call, key.id.as_str()),
        _ => Failure::server(),
    })?;
    let output = rule_output(call, key.id.as_str(), &stored, &["upstreamRegistry", "upstreamRegistryUrl"]);
    Ok(output.with_time("updatedAt", stored.changed_ms))
}

/// `DeletePullThroughCacheRule`.
pub(super) async fn delete_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let key = document::prefix_key(call, RegistryDocument::PullThroughCacheRule, PREFIX).await?;
    let stored = document::delete(call, &key).await?.ok_or_else(|| rule_not_found(call, key.id.as_str()))?;
    let output = rule_output(call, key.id.as_str(), &stored, &["upstreamRegistry"]);
    Ok(output.with_time("createdAt", stored.created_ms))
}

/// `DescribePullThroughCacheRules`: returns the named rules, which must all exist, or a page of all.
pub(super) async fn describe_cache_rules(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (items, next) =
        list_documents(call, RegistryDocument::PullThroughCacheRule, "ecrRepositoryPrefixes").await?;
    let missing =
        call.input.texts("ecrRepositoryPrefixes").find(|named| items.iter().all(|(id, _)| id != named));
    if let Some(missing) = missing {
        return Err(rule_not_found(call, missing));
    }
    let rules = items.iter().map(|(id, stored)| {
        rule_output(call, id, stored, &[])
            .with_time("createdAt", stored.created_ms)
            .with_time("updatedAt", stored.changed_ms)
    });
    Ok(Output::new().with_list("pullThroughCacheRules", rules).with("nextToken", next))
}

/// `ValidatePullThroughCacheRule`: sends a test request to the upstream registry.
pub(super) async fn validate_cache_rule(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let key = document::prefix_key(call, RegistryDocument::PullThroughCacheRule, PREFIX).await?;
    let stored = document::get(call, &key).await?.ok_or_else(|| rule_not_found(call, key.id.as_str()))?;
    let text = |name: &str| stored.members.get(name).and_then(Value::as_str).map(str::to_owned);
    let url = upstream_url(&text("upstreamRegistryUrl").unwrap_or_default());
    let registry = call.use_cases();
    let credential = text("credentialArn");
    let upstream = (url.as_str(), credential.as_deref());
    let result = registry.upstreams.test(registry, &call.registry, upstream, None).await;
    let failure = result.err().map(|error| error_chain(&error));
    Ok(rule_output(call, key.id.as_str(), &stored, &["upstreamRegistry"])
        .with("isValid", failure.is_none())
        .with("failure", failure))
}
