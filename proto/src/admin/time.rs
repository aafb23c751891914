//! JSON documents of the cluster's time. All times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTime {
    /// Time by which changes are dated and logins expire.
    pub cluster_ms: u64,
    /// Clock of the node that responds.
    pub node_ms: u64,
    /// Present: the cluster's time is this far ahead of the clocks of most voters, and needs a repair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ahead_ms: Option<u64>,
    /// Present: this request has set the cluster's time back by this much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_back_ms: Option<u64>,
    /// Number of settings and records of jobs in which this repair has set a date back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub documents_set_back: Option<u64>,
}

/// Returns a duration of some minutes or more in one unit, such as `365 days`.
pub fn rounded_duration(ms: u64) -> String {
    match (ms + 30_000) / 60_000 {
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ ..2880 => format!("{} hours", (minutes + 30) / 60),
        minutes => format!("{} days", (minutes + 720) / 1440),
    }
}
