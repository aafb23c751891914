//! JSON documents of the lifecycle policies that repositories have. Plans made from them are in [`super::lifecycle`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lifecycle::LifecyclePlan;
use super::setting::Difference;
use crate::lifecycle::simple_rules::SimpleRules;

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
    /// The repository's job is paused, so there is no next run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
}

/// Policies that new repositories get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LifecyclePatterns {
    /// Policy documents by pattern of repository names, such as `team/*`. The most specific pattern applies.
    pub patterns: BTreeMap<String, String>,
    /// Always true.
    pub accepts_usage_options: bool,
}

/// Request to give one policy to a repository, or to all present and future ones of a pattern.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRetention {
    pub registry: Option<String>,
    /// A name, or a pattern such as `team/*`.
    pub repositories: String,
    #[serde(default)]
    pub rules: SimpleRules,
    /// Policy document of Amazon ECR as JSON text, instead of `rules`.
    pub policy: Option<String>,
    /// Whether the rules are added to those of each repository, instead of replacing them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adds: bool,
    /// Number of a rule to remove, instead of `rules` and `policy`. For a pattern, this is its number in the policy for
    /// future repositories.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removes: Option<u32>,
    /// Whether the policy may be one that would now delete all images of a repository.
    #[serde(default)]
    pub allow_delete_all: bool,
    /// Whether to change the present repositories even if the caller may not set a policy for future ones.
    #[serde(default)]
    pub allow_present_only: bool,
}

/// Response to [`NewRetention`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Retention {
    /// Policy document as JSON text: that of the named repository, or of future ones. Empty: no rule is left.
    pub policy: String,
    /// Sorted by name.
    pub repositories: Vec<RepositoryRetention>,
    /// Whether future repositories get the policy.
    pub covers_future: bool,
    /// Always true.
    pub accepts_usage_options: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryRetention {
    pub repository: String,
    /// Effect of the policy now. All plans together have at most 100 decisions, and none that keeps an image.
    pub plan: LifecyclePlan,
    pub difference: Difference,
}
