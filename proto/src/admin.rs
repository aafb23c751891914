//! JSON documents of the admin API, `/api/v1/`.
//!
//! The node and the command `shoal` share these types, so that both always use the same format. Times are milliseconds
//! since 1970, sizes are bytes. A `registry` is written as `account/region`; a request without one means the default
//! registry. New releases only add fields, and readers ignore fields that they do not know.

pub mod audit;
pub mod audit_trail;
pub mod backup;
pub mod bandwidth;
pub mod bucket;
pub mod caches;
pub mod caller;
pub mod certificate;
mod cluster_problem;
pub mod credential;
pub mod edge_report;
pub mod edges;
pub mod encryption_keys;
pub mod event;
pub mod finding_totals;
pub mod gate;
pub mod holder;
pub mod iam;
pub mod image;
pub mod images;
pub mod imports;
pub mod integration;
pub mod job;
mod layout;
pub mod lifecycle;
pub mod lifecycle_policy;
mod node_health;
mod node_role;
pub mod outbox;
pub mod prefetch;
pub mod providers;
pub mod quota;
pub mod recall;
pub mod repositories;
pub mod rollout;
pub mod rules;
pub mod scan;
pub mod setting;
pub mod support;
pub mod teams;
pub mod time;
mod token;
pub mod upload;
pub mod usage;
pub mod vulndb;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::identity::{NodeLabel, NodeName};
use crate::repository_pattern::RepositoryPattern;
use crate::tls_name::TlsNames;

pub use cluster_problem::{ClusterProblem, Health};
pub use layout::{ApplyLayoutRequest, Layout, LayoutChange, LayoutPlan, LayoutPlanRequest, LayoutTraffic};
pub use node_health::{NodeHealth, NodeReport, RunningFetch};
pub use node_role::{NodeKind, NodeState, RaftRole};
pub use token::{IssuedJoinToken, JoinTokenInfo, JoinTokenRequest, JoinTokenRevoked, JoinTokens};

/// Body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// Cause and remedy, for people.
    pub message: String,
}

/// Operator override of a node's vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VotePin {
    /// The node votes whenever it is able to.
    Always,
    /// The node never votes.
    Never,
}

/// Parameters of a request that lets another node lead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeadershipTransferQuery {
    /// Id of the next leader, or the beginning of the id. Absent: the voter that has the most log entries.
    pub node: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VotePinRequest {
    pub vote: VotePin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeReplacement {
    /// Id or name of the node that takes over.
    pub by: String,
}

/// A node, as seen by the node that sends the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// Node id in hexadecimal.
    pub id: String,
    /// Name that the node reports, by default its host name. Several nodes can have the same.
    #[serde(default)]
    pub name: Option<NodeName>,
    /// Addresses for other nodes, `host:port`.
    pub addresses: Vec<String>,
    pub region: String,
    /// Part of the region whose nodes fail together.
    pub zone: String,
    /// Size of the volume that stores blobs.
    pub capacity_bytes: u64,
    /// Capacity that an operator set for placement, in place of `capacity_bytes`. 0: not set.
    #[serde(default)]
    pub assigned_bytes: u64,
    pub kind: NodeKind,
    pub state: NodeState,
    pub role: RaftRole,
    /// Operator override of its vote, if there is one.
    pub pin: Option<VotePin>,
    /// Log entries that the node has not applied yet. Absent if it does not respond.
    pub lag_entries: Option<u64>,
    /// Blobs that have a confirmed copy on this node.
    pub copies: u64,
    /// Draining and lost nodes: copies that other nodes still have to make before the node can be removed. Absent for
    /// active nodes, and while copies are being counted again.
    #[serde(default)]
    pub copies_needed: Option<u64>,
    /// Version of Shoal that it runs.
    pub release: String,
    /// Newest format level that this release supports.
    #[serde(default)]
    pub newest_level: u32,
    pub joined_ms: u64,
    #[serde(default)]
    pub labels: Vec<NodeLabel>,
    /// Edges only: the repositories that the edge may know. Empty: all.
    #[serde(default)]
    pub repositories: Vec<RepositoryPattern>,
    /// Whether the node is an edge that gets no password hashes of administrators.
    #[serde(default)]
    pub withholds_admin_passwords: bool,
    /// Edges only: the names for which the edge gets a certificate from the cluster's own authority.
    #[serde(default)]
    pub tls_names: TlsNames,
    /// Only when a full node shows one edge: its state and its last report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<Box<edges::EdgeInfo>>,
    #[serde(flatten)]
    pub report: NodeReport,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NodeLabelChange {
    pub add: Vec<NodeLabel>,
    pub remove: Vec<NodeLabel>,
}

/// All nodes, sorted by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    pub nodes: Vec<Node>,
}

/// Health of the cluster, as seen by the node that sends the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// Cluster id in hexadecimal.
    pub cluster_id: String,
    /// Id of the node that sends the response.
    pub node: String,
    /// Reasons why this node is not ready for clients, as at `/readyz`. Empty: it is ready.
    pub not_ready: Vec<String>,
    /// Whether a majority of voters can be reached, which writes and reads by tag need.
    pub quorum: bool,
    /// Node id of the leader.
    pub leader: Option<String>,
    pub term: u64,
    /// Index of the last entry in the log of the responding node.
    pub last_log_index: u64,
    /// Index of the last entry that the responding node has applied.
    pub applied_index: u64,
    pub voters: u64,
    /// Number of voters that can fail before writes stop.
    pub voters_spare: u64,
    /// Voters that the cluster will have with the active full nodes that respond.
    #[serde(default)]
    pub voters_wanted: u64,
    /// Number of zones with an active full node.
    pub zones: u64,
    /// Copies, synced to disk in different zones, that a push waits for.
    pub copies_at_push: u64,
    /// Copies that each blob should have eventually.
    pub copies_wanted: u64,
    #[serde(rename = "blobs_under_copied")]
    pub blobs_with_too_few_copies: u64,
    /// Blobs without any intact copy.
    #[serde(default)]
    pub blobs_damaged: u64,
    /// Absent: the cluster has no bucket, or the node is an edge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<bucket::BucketSummary>,
    /// Whether copies are being counted again after a change of the nodes. Until then,
    /// `blobs_with_too_few_copies` can be too low.
    #[serde(default)]
    pub is_recounting: bool,
    /// Number of voters that respond now, and have room for changes.
    #[serde(default, rename = "voters_well")]
    pub voters_responding: u64,
    /// Whether writes would continue after the loss of any one zone, with the voters that respond now.
    #[serde(default)]
    pub zone_spare: bool,
    /// Effects of losing all nodes of a region, for each region. Empty if there is only one.
    #[serde(default)]
    pub region_losses: Vec<RegionLoss>,
    /// See [`caches::HostNameList`].
    pub host_names: Vec<String>,
    /// Blobs that should have copies in two regions, as their repositories require, but do not.
    #[serde(default)]
    pub blobs_in_one_region: u64,
    /// Bytes of blobs that nodes sent to others in their region since midnight UTC.
    #[serde(default)]
    pub peer_bytes_today: u64,
    /// Bytes of blobs that nodes sent to other regions since midnight UTC.
    #[serde(default)]
    pub other_region_bytes_today: u64,
    /// Edges only: seconds since the edge last confirmed that its data is current.
    pub contact_age_seconds: Option<u64>,
    /// Seconds by which the clock of the responding node is ahead of the cluster's time. Negative if it is behind.
    #[serde(default)]
    pub clock_seconds_ahead: i64,
    /// Newest format level that all nodes support. Commands of later levels are refused until every node
    /// runs a newer release.
    #[serde(default)]
    pub level: u32,
    /// Verdict that follows from `problems`.
    pub health: Health,
    /// Absent: the cluster has no edges, or the responding node is one.
    #[serde(default)]
    pub edges: Option<edges::EdgeCounts>,
    /// Problems of the cluster, the most urgent first.
    #[serde(default)]
    pub problems: Vec<ClusterProblem>,
    /// All nodes, sorted by id.
    #[serde(default)]
    pub nodes: Vec<NodeHealth>,
}

/// Effects of losing all nodes of a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegionLoss {
    pub region: String,
    /// Blobs that would be lost, because all their copies are in the region. Estimated if the cluster has more than
    /// 10,000 blobs.
    pub blobs: u64,
    /// Size of these blobs, counting one copy of each.
    pub bytes: u64,
    /// Whether writes would stop, because too few of the voters that respond now would be left.
    pub stops_writes: bool,
}

/// Blobs that no node can read, sorted by digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DamagedBlobs {
    pub blobs: Vec<DamagedBlob>,
    /// Whether there are more damaged blobs than listed.
    pub more: bool,
}

/// Blob whose copies are all missing or damaged. Pushing it again repairs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DamagedBlob {
    pub digest: String,
    pub size_bytes: u64,
    /// At most 100 repositories of the default registry that need the blob.
    pub repositories: Vec<String>,
}

/// Progress of the scrub on the responding node. The scrub reads stored copies again to find damage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Scrub {
    pub running: bool,
    /// Whether the pass reads at full disk speed, without a rate limit.
    pub unlimited: bool,
    /// Start of the running pass, or of the last one.
    pub began_ms: Option<u64>,
    /// Bytes checked in that pass.
    pub checked_bytes: u64,
    /// Damaged copies found in that pass.
    pub found: u64,
    /// Number of completed passes.
    pub passes: u64,
    /// End of the last completed pass.
    pub ended_ms: Option<u64>,
}
