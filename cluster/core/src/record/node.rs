//! Records of nodes, and of the layout that all nodes form together.

use std::collections::BTreeSet;

use proto::identity::{HostPort, MAX_HOSTS, NodeLabel, NodeName, PeerAddress, PeerKey, Region, Zone};
use proto::repository_pattern::RepositoryPattern;
use proto::tls_name::TlsNames;
use proto::wire::record as wire;

use super::{Record, record};
use crate::codec::{choice, message, optional_number};
use crate::format_level::SupportedLevels;
use crate::repository_id::RepositoryId;

/// Maximum number of labels of a node.
pub const MAX_LABELS: usize = 16;
/// Maximum length of a release's name in characters.
pub const MAX_RELEASE_LENGTH: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeKind {
    /// Node that can vote and be a home of blobs.
    Full,
    /// Node that follows the log without a vote. Its blobs are a cache and never count as copies.
    Edge,
}

/// Work that the cluster expects of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    /// The node does its full share.
    Active,
    /// The node serves requests until its blobs have enough copies elsewhere.
    Draining,
    /// The node was away for too long. Its copies are ignored until it is active again.
    Lost,
}

/// Operator override: the node always votes, or never.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VoterPin {
    /// The node votes whenever it can.
    Always,
    Never,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRecord {
    /// Ed25519 key that identifies the node to its peers, and verifies tokens that it signed.
    pub public_key: PeerKey,
    /// At most [`MAX_HOSTS`]. Empty if peers cannot connect to the node.
    pub addresses: Vec<HostPort>,
    /// Nodes of a region share policies and may fail together.
    pub region: Region,
    /// Part of the region. Nodes of a zone fail together.
    pub zone: Zone,
    /// Size of the volume that stores blobs; 0 if unknown.
    pub capacity_bytes: u64,
    /// Weight in the placement of blobs, set by an operator; 0: the capacity is the weight.
    pub assigned_bytes: u64,
    pub kind: NodeKind,
    pub state: NodeState,
    /// Increases with every start of the node. The high bits count the starts and the low bits are random, so that two
    /// starts from a copied data directory never have the same value.
    pub incarnation: u64,
    /// First incarnation with the current disk. Receipts of earlier incarnations are invalid.
    pub disk_incarnation: u64,
    pub pin: Option<VoterPin>,
    pub joined_ms: u64,
    /// Release that the node runs.
    pub release: String,
    pub levels: SupportedLevels,
    /// Set by operators, at most [`MAX_LABELS`].
    pub labels: BTreeSet<NodeLabel>,
    /// Repositories that an edge may access. Empty: all.
    pub repositories: Vec<RepositoryPattern>,
    /// Whether this edge gets no password hashes of administrators. Only set together with `repositories`.
    pub withholds_admin_passwords: bool,
    /// Names for which this edge gets a certificate from the cluster's own authority.
    pub tls_names: TlsNames,
    /// Human-readable name. Not unique.
    pub name: Option<NodeName>,
}

impl NodeRecord {
    /// Returns the node's key and its first [`MAX_HOSTS`] addresses.
    pub fn address(&self) -> Option<PeerAddress> {
        PeerAddress::new(self.public_key, self.addresses.iter().take(MAX_HOSTS).cloned().collect()).ok()
    }

    /// Returns whether the node may access this repository and its content.
    pub fn may_access(&self, repository: &RepositoryId) -> bool {
        let RepositoryId { registry, name } = repository;
        let includes =
            |pattern: &RepositoryPattern| pattern.registry() == registry && pattern.matches(name.as_str());
        self.repositories.is_empty() || self.repositories.iter().any(includes)
    }

    /// Returns whether this node is `earlier`, which lost its disk and joined again under a new id. Different nodes can
    /// share a name, but not both a name and an address.
    pub fn replaces(&self, earlier: &Self) -> bool {
        self.joined_ms > earlier.joined_ms
            && self.kind == earlier.kind
            && self.name.is_some()
            && self.name == earlier.name
            && self.addresses.iter().any(|address| earlier.addresses.contains(address))
    }

    /// Returns the weight in the placement of blobs; 0 if unknown.
    pub fn weight_bytes(&self) -> u64 {
        if self.assigned_bytes == 0 { self.capacity_bytes } else { self.assigned_bytes }
    }

    /// Returns whether a copy on this node can count as durable.
    pub fn can_keep_copies(&self) -> bool {
        self.kind == NodeKind::Full && self.state != NodeState::Lost
    }

    pub fn location(&self) -> (&Region, &Zone) {
        (&self.region, &self.zone)
    }
}

/// Only the `levels` of a [`NodeRecord`]. Unlike the whole record, they are decoded without allocating memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeLevels {
    pub(crate) levels: SupportedLevels,
}

/// Summary of all nodes, stored so that a commit need not read every node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LayoutRecord {
    /// Number of changes so far.
    pub version: u64,
    /// Number of nodes that may be homes.
    pub homes: u32,
    /// Number of zones that have such nodes.
    pub zones: u32,
    /// Set while the copies of all blobs are counted again after a change: digest of the last counted blob, empty at
    /// the start.
    pub recount_from: Option<Vec<u8>>,
}

/// Number of copies that a blob should have if there are enough homes.
pub const REPLICAS: u32 = 3;

impl LayoutRecord {
    /// Returns how many copies a blob should have: at least one, even without any home, so that the last copy is kept.
    pub fn wanted_copies(&self) -> u32 {
        self.homes.clamp(1, REPLICAS)
    }

    /// Returns the minimum number of zones over which a blob's copies should be spread.
    pub fn wanted_zones(&self) -> u32 {
        self.zones.clamp(1, 2)
    }
}

message!(NodeRecord = Node {
    public_key, addresses, region, zone, capacity_bytes, assigned_bytes, kind, state, incarnation, disk_incarnation,
    pin, joined_ms, release, labels, repositories, name, withholds_admin_passwords, tls_names
} split {
    levels = (oldest_level, newest_level)
});

impl Record for NodeRecord {
    type Wire = wire::Node;

    const VERSION: u8 = 7;

    fn version(&self) -> u8 {
        if !self.tls_names.is_empty() {
            return Self::VERSION;
        }
        if self.withholds_admin_passwords {
            return 6;
        }
        let has_version_4 = !self.labels.is_empty() || !self.repositories.is_empty();
        if self.name.is_some() { 5 } else { 3 + u8::from(has_version_4) }
    }
}

message!(NodeLevels = NodeLevels {} split { levels = (oldest_level, newest_level) });

impl Record for NodeLevels {
    type Wire = wire::NodeLevels;

    const VERSION: u8 = NodeRecord::VERSION;
}

choice!(NodeKind: i32, u32 => { Full = 1, Edge = 2 });
choice!(NodeState: i32, u32 => { Active = 1, Draining = 2, Lost = 3 });
optional_number!(NodeState: i32);
choice!(VoterPin: i32, u32 => { Always = 1, Never = 2 });
optional_number!(VoterPin: i32, u32);

record!(LayoutRecord = Layout { version, homes, zones, recount_from });
