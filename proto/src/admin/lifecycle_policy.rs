//! JSON documents of the lifecycle policies that repositories have. Plans made from them are in [`super::lifecycle`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLifecyclePolicy {
    pub registry: Option<String>,
    pub repository: String,
    /// Policy document of Amazon ECR, as JSON text.
    pub policy: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LifecyclePolicyInfo {
    pub repository: String,
    /// Policy document, as it was sent; absent: the repository has none.
    pub policy: Option<String>,
    /// Start of the last run that applied the policy, milliseconds since 1970.
    pub last_run_ms: Option<u64>,
    /// Start of the next run, milliseconds since 1970.
    pub next_run_ms: Option<u64>,
}

/// Policies that new repositories get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LifecyclePatterns {
    /// Policy documents by pattern of repository names, such as `team/*`. The most specific pattern applies.
    pub patterns: BTreeMap<String, String>,
    /// Whether the registry accepts `sinceImageUntagged`, `countBy` and `otherTags`.
    pub accepts_usage_options: bool,
}
