//! Lifecycle policies for repositories that are created later.

use std::collections::BTreeMap;

use proto::admin::lifecycle_policy::LifecyclePatterns;
use proto::settings::matches_wildcards;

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

pub(super) fn remove(client: &Client, args: &RegistryArgs, pattern: &str) -> Result<(), ClientError> {
    client.delete::<LifecyclePatterns>(&args.path(PATH, &[("repository", pattern)])).map(drop)
}
