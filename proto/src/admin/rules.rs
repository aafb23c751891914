//! JSON documents of the rules that apply to repositories.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::grant::GrantPattern;
use crate::identity::RegistryId;
use crate::settings::TagFilter;

/// The regions in which a rule applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Regions {
    /// Region of the registry that has the rule.
    pub region: String,
    /// Whether the rule also applies in all other regions of the account.
    pub all_regions: bool,
}

impl Regions {
    pub fn new(registry: &RegistryId, all_regions: bool) -> Self {
        Self { region: registry.region.to_string(), all_regions }
    }
}

impl fmt::Display for Regions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.all_regions { f.write_str("all") } else { write!(f, "only {}", self.region) }
    }
}

/// Request to make tags immutable in the repositories of a pattern. It replaces the rule of this pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewImmutablePattern {
    pub registry: Option<String>,
    /// Present and future repositories, such as `payments/*`.
    pub pattern: GrantPattern,
    /// Filters such as `v*`, of which one must match. Empty: all tags.
    #[serde(default)]
    pub tags: Vec<TagFilter>,
    /// Whether the rule applies in all regions of the account.
    #[serde(default)]
    pub all_regions: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImmutablePattern {
    pub pattern: String,
    /// Empty: all tags.
    pub tags: Vec<TagFilter>,
    #[serde(flatten)]
    pub regions: Regions,
}

/// The patterns that make tags immutable in a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImmutablePatterns {
    pub patterns: Vec<ImmutablePattern>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum RuleKind {
    #[display("immutable")]
    Immutable,
    #[display("gate")]
    Gate,
    #[display("retention")]
    Retention,
    #[display("quota")]
    Quota,
    #[display("scanning")]
    Scanning,
    #[display("pull")]
    Pull,
}

impl RuleKind {
    pub const ALL: [Self; 6] =
        [Self::Immutable, Self::Gate, Self::Retention, Self::Quota, Self::Scanning, Self::Pull];
}

/// A rule that applies to a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedRule {
    pub kind: RuleKind,
    /// Pattern for which the rule was set, or the repository's name.
    pub pattern: String,
    #[serde(flatten)]
    pub regions: Regions,
    /// The rule in words.
    pub text: String,
    /// Its exceptions in words.
    pub exceptions: Vec<String>,
}

/// Response of `GET /api/v1/repositories/rules`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedRules {
    pub rules: Vec<AppliedRule>,
    /// Kinds of which rules may be missing, because the caller may not read them.
    pub hidden: Vec<RuleKind>,
}
