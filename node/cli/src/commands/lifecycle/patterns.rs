//! Lifecycle policies for repositories that are created later.

use std::collections::BTreeMap;

use proto::admin::lifecycle_policy::{LifecyclePatterns, NewLifecyclePolicy};
use proto::settings::matches_wildcards;

use super::rules::{Dialect, RuleArgs, show_replaced};
use crate::client::{Client, ClientError};
use crate::commands::registry_args::RegistryArgs;
use crate::output::warn;

const PATH: &str = "lifecycle/patterns";

/// Returns the stored patterns that `pattern` includes, with their policies. Only warns if they cannot be read, because
/// a user may have rights on some repositories and none on the registry.
pub(super) fn included(client: &Client, args: &RegistryArgs, pattern: &str) -> BTreeMap<String, String> {
    match client.get::<LifecyclePatterns>(&args.path(PATH, &[])) {
        Ok(stored) => {
            stored.patterns.into_iter().filter(|(other, _)| matches_wildcards(pattern, other)).collect()
        }
        Err(error) => {
            warn(&format!("policies for new repositories are left out: {error}"));
            BTreeMap::new()
        }
    }
}

/// Returns the request that sets the rules for a pattern, and shows what it would replace.
pub(super) fn prepare(
    client: &Client,
    args: &RegistryArgs,
    pattern: &str,
    rules: &RuleArgs,
    basic: Option<&str>,
) -> Result<NewLifecyclePolicy, ClientError> {
    let stored: LifecyclePatterns = client.get(&args.path(PATH, &[]))?;
    let dialect = if stored.accepts_usage_options { Dialect::Usage } else { Dialect::Basic };
    if dialect == Dialect::Basic {
        rules.warn_of_basic_dialect();
    }
    let policy = rules.in_dialect(basic, dialect).unwrap_or_default();
    show_replaced(pattern, stored.patterns.get(pattern).map(String::as_str), &policy);
    for narrower in
        stored.patterns.keys().filter(|other| *other != pattern && matches_wildcards(pattern, other))
    {
        warn(&format!("new repositories like {narrower} still get the policy of that pattern"));
    }
    Ok(NewLifecyclePolicy { registry: args.registry(), repository: pattern.to_owned(), policy })
}

pub(super) fn set(client: &Client, request: &NewLifecyclePolicy) -> Result<(), ClientError> {
    client.post::<LifecyclePatterns>(PATH, request).map(drop)
}

pub(super) fn remove(client: &Client, args: &RegistryArgs, pattern: &str) -> Result<(), ClientError> {
    client.delete::<LifecyclePatterns>(&args.path(PATH, &[("repository", pattern)])).map(drop)
}
