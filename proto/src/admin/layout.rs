//! JSON documents of `/api/v1/layout`: plans a change of the nodes, estimates how much data it moves, and applies it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_role::NodeState;
use crate::json_object::refuse_arrays;

/// Change of one node's role in the placement of copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct LayoutChange {
    /// Node id.
    pub node: String,
    /// `draining` or `active`; absent: no change.
    pub state: Option<NodeState>,
    /// Capacity for placement; 0: the size of the node's volume; absent: no change.
    pub capacity_bytes: Option<u64>,
}

refuse_arrays!(LayoutChange);

/// Request to estimate how much data some changes would move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LayoutPlanRequest {
    /// At most one change for each node.
    pub changes: Vec<LayoutChange>,
    /// Assumed transfer rate of each node, in bytes per second.
    pub rate_bytes: u64,
}

/// Estimate of the data that some changes would move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LayoutPlan {
    /// Version of the layout for which the plan was made.
    pub version: u64,
    pub changes: Vec<LayoutChange>,
    /// Number of blobs that were examined.
    pub blobs: u64,
    /// Whether all blobs of the cluster were examined. Otherwise all numbers are for the examined blobs only.
    pub is_complete: bool,
    /// Size of the examined blobs, each counted once.
    pub bytes: u64,
    /// Number of blobs that need a new copy.
    pub moved_blobs: u64,
    /// Size of all new copies.
    pub moved_bytes: u64,
    /// Duration if every node fetches at the assumed transfer rate.
    pub seconds: u64,
    /// Nodes that gain or lose copies.
    pub nodes: Vec<LayoutTraffic>,
}

/// Copies that one node gains and loses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LayoutTraffic {
    /// Node id.
    pub node: String,
    /// Number of copies to fetch.
    pub copies_in: u64,
    /// Size of the copies to fetch.
    pub bytes_in: u64,
    /// Number of copies to delete.
    pub copies_out: u64,
    /// Size of the copies to delete.
    pub bytes_out: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyLayoutRequest {
    /// [`LayoutPlan::version`]. The request is refused if the layout has changed since.
    pub version: u64,
    /// [`LayoutPlan::changes`].
    pub changes: Vec<LayoutChange>,
}

/// Layout after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Layout {
    /// Grows with every change.
    pub version: u64,
}
