//! State of a node in the status of the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_role::{NodeKind, NodeState, RaftRole};
use crate::deltas::DeltaSavings;
use crate::disk_usage::DiskUsage;
use crate::identity::NodeName;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeHealth {
    /// Node id in hexadecimal.
    pub id: String,
    /// Name that the node reports, by default its host name. Several nodes can have the same.
    #[serde(default)]
    pub name: Option<NodeName>,
    pub kind: NodeKind,
    pub role: RaftRole,
    pub state: NodeState,
    pub region: String,
    pub zone: String,
    /// Size of the volume that stores blobs. 0: unknown.
    #[serde(default)]
    pub capacity_bytes: u64,
    /// Version of Shoal that it runs.
    #[serde(default)]
    pub release: String,
    /// Newest format level that this release supports.
    #[serde(default)]
    pub newest_level: u32,
    /// Raft term. This field and the next three are absent if the node does not respond.
    pub term: Option<u64>,
    /// Index of the last entry in its log.
    pub last_log_index: Option<u64>,
    /// Index of the last entry that it has applied.
    pub applied_index: Option<u64>,
    /// Log entries that it has not applied yet.
    pub lag_entries: Option<u64>,
    #[serde(flatten)]
    pub report: NodeReport,
}

/// Facts that only the node itself can observe. A field is absent if the node does not respond, or if its release does
/// not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeReport {
    /// Bytes that uploads can still use, including the space of cached copies.
    pub free_bytes: Option<u64>,
    /// Figures of `df` for the volume with the blobs.
    pub disk_usage: Option<DiskUsage>,
    /// Time at which the disk will be full at the rate of the last day. Also absent if the free space does not shrink.
    pub disk_full_ms: Option<u64>,
    /// Seconds by which the clock of the node is ahead of the cluster's time. Negative if it is behind.
    pub clock_seconds_ahead: Option<i64>,
    /// Time at which the HTTPS certificate expires.
    pub certificate_expires_ms: Option<u64>,
    /// Blobs that the node receives from other nodes, at most 20.
    pub fetches: Vec<RunningFetch>,
    #[serde(default)]
    pub deltas: DeltaSavings,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningFetch {
    pub digest: String,
    /// First repository of the default registry that has the blob, if any.
    #[serde(default)]
    pub repository: Option<String>,
    pub size_bytes: u64,
    pub received_bytes: u64,
    /// Ids of the nodes that have sent a part.
    pub from: Vec<String>,
}
