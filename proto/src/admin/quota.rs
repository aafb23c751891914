//! JSON documents of quotas.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Quotas {
    pub registry: String,
    pub quotas: Vec<QuotaInfo>,
    /// In the list of a whole registry: the limits that were set for repositories and prefixes.
    #[serde(default)]
    pub of_repositories: Vec<RepositoryQuota>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryQuota {
    /// A repository, or a prefix such as `team/*`.
    pub repositories: String,
    pub name: String,
    pub limit: u64,
    /// Bytes that count against a quota on stored bytes.
    pub used: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuotaInfo {
    /// Name of the quota, as in [`Quota`](crate::settings::Quota).
    pub name: String,
    pub limit: u64,
    /// Limit that applies if an operator did not set another one.
    pub default: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewQuota {
    pub name: String,
    /// New limit; absent: the default.
    pub limit: Option<u64>,
}
