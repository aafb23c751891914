//! JSON documents of quotas.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Quotas {
    pub registry: String,
    pub quotas: Vec<QuotaInfo>,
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
