//! The part that a node plays in the cluster: its kind, its role in Raft, and whether it receives copies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeKind {
    /// Stores copies of blobs and can be a voter.
    Full,
    /// Follows the log without a vote and caches blobs.
    Edge,
}

/// Role of a node in the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RaftRole {
    Leader,
    Voter,
    /// Receives the log without a vote.
    Learner,
    /// Has a record in the cluster, but is not a member of the Raft group now.
    Outside,
}

/// Whether a node receives new copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Active,
    /// Receives no new copies. Its copies are moved to other nodes, so that it can be removed.
    Draining,
    /// Unreachable for too long. Its copies are not counted until it returns.
    Lost,
}
