//! JSON documents of a node's bandwidth limits and monthly data budget.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder::NodeLocality;
use crate::deltas::{DeltaMode, DeltaSavings};

/// Current bandwidth limits of the responding node, in bytes per second for each direction. Absent: unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BandwidthStatus {
    /// Traffic with nodes of the same zone.
    #[serde(rename = "site_rate")]
    pub zone_rate: Option<u64>,
    /// Traffic with other zones of the same region.
    pub region_rate: Option<u64>,
    /// Traffic with other regions.
    pub wide_area_rate: Option<u64>,
    /// Monthly budget for traffic with other regions.
    pub budget: Option<BandwidthBudget>,
    pub deltas: DeltaStatus,
    /// Rates and budgets that do not cover the traffic with the cluster, each with the remedy.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// When the responding node uses deltas, and what they have saved since its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeltaStatus {
    pub mode: DeltaMode,
    /// Links over which the node would ask for a delta now.
    pub links: Vec<NodeLocality>,
    pub savings: DeltaSavings,
}

/// Monthly data budget for traffic with other regions, both directions together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BandwidthBudget {
    /// Allowed bytes in a month.
    pub bytes: u64,
    /// Bytes transferred in the current month.
    pub used_bytes: u64,
    /// Transfers that the remaining budget allows.
    pub open: AllowedTransfers,
    /// Start of the current month.
    pub since_ms: u64,
    /// Start of the next month.
    pub until_ms: u64,
}

/// Transfers that are allowed between regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AllowedTransfers {
    /// All transfers, background copies included.
    ForAll,
    /// Only blobs that a client is waiting for.
    ForClients,
    ForNobody,
}
