//! Commands about nodes, join tokens and the copies of blobs on nodes.

use proto::digest::Digest;
use proto::identity::{HostPort, NodeId, NodeLabel, NodeName, PeerKey, Region, Zone};
use proto::repository_pattern::RepositoryPattern;
use proto::tls_name::TlsNames;
use proto::upload::UploadId;

use crate::format_level::SupportedLevels;
use crate::record::{NodeKind, NodeState, VoterPin};

/// Confirmation by a node that the file and directory of its copy are on disk. The command with the receipt names the
/// blob's digest and generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Receipt {
    pub node: NodeId,
    /// Incarnation of the node when it wrote the copy.
    pub incarnation: u64,
}

#[derive(Clone, PartialEq, Eq)]
pub struct CreateJoinToken {
    /// Random id.
    pub token: [u8; 16],
    /// SHA-256 of the secret, which has 32 random bytes. The log never has the secret itself.
    pub secret_hash: [u8; 32],
    /// In log time.
    pub expires_ms: u64,
    pub kind: NodeKind,
    /// See `NodeRecord::repositories`.
    pub repositories: Vec<RepositoryPattern>,
    /// See `NodeRecord::withholds_admin_passwords`.
    pub withholds_admin_passwords: bool,
    /// See `NodeRecord::tls_names`.
    pub tls_names: TlsNames,
}

impl std::fmt::Debug for CreateJoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreateJoinToken").field("kind", &self.kind).finish_non_exhaustive()
    }
}

/// Why a node may join the cluster.
#[derive(Clone, PartialEq, Eq)]
pub enum Admission {
    /// The node has the join token with this id, and sent a secret with this SHA-256.
    Token { token: [u8; 16], secret_hash: [u8; 32] },
    /// The node is the first one.
    FirstNode,
}

impl std::fmt::Debug for Admission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Token { .. } => "Token",
            Self::FirstNode => "FirstNode",
        })
    }
}

/// Facts that a node reports about itself at every start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// See `NodeRecord::addresses`.
    pub addresses: Vec<HostPort>,
    pub zone: Zone,
    /// Size of the volume with the blobs. 0: unknown.
    pub capacity_bytes: u64,
    pub release: String,
    /// Format levels that the release supports.
    pub levels: SupportedLevels,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddNode {
    /// Id of the node. Each key belongs to one id.
    pub node: NodeId,
    /// Ed25519 key.
    pub public_key: PeerKey,
    /// The region of a node never changes.
    pub region: Region,
    pub info: NodeInfo,
    /// See `NodeRecord::incarnation`.
    pub incarnation: u64,
    pub admission: Admission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// The disk has the node's blobs.
    Kept,
    /// The disk is empty, so the node's confirmed copies are lost.
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateNode {
    pub node: NodeId,
    pub info: NodeInfo,
    /// See `NodeRecord::incarnation`.
    pub incarnation: u64,
    pub disk: DiskState,
}

/// Condition for removing a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Remove the node only if no blob needs its copy on it. An active node must not have any copy.
    Drained,
    /// Always remove the node. Blobs with copies on it may then have too few.
    Forced,
}

/// Change of a node's state or weight in the placement of blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementChange {
    pub node: NodeId,
    /// `None`: unchanged.
    pub state: Option<NodeState>,
    /// See `NodeRecord::assigned_bytes`. `None`: unchanged.
    pub assigned_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeLayout {
    /// Version of the layout that the change was planned for. Refused if the layout has another one.
    pub version: u64,
    /// At most one change for each node.
    pub changes: Vec<PlacementChange>,
}

/// Updates the list of nodes with a copy in a blob's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfirmCopies {
    pub digest: Digest,
    /// Refused if the record has another generation.
    pub generation: UploadId,
    pub added: Vec<Receipt>,
    /// Nodes that lost their copy. Always accepted.
    pub lost: Vec<NodeId>,
    /// Nodes that ask to delete a good copy. They are checked in order: each is removed from the record if enough other
    /// copies remain. The response lists the nodes that are still in the record. These must keep their copies.
    pub released: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    /// Creates a token with which one node can join until the token expires. Also deletes expired tokens.
    CreateToken(CreateJoinToken),
    /// Deletes the join token with this id. A node that joined with it stays.
    RevokeToken { token: [u8; 16] },
    /// Adds a node to the cluster. From then on, all nodes accept tokens that are signed with its key. Safe to repeat.
    Add(AddNode),
    /// Updates a node's record after it started or moved. Refused if the record already has a later start of the node.
    Update(UpdateNode),
    /// Activates or drains a node, or marks it as lost.
    SetState { node: NodeId, state: NodeState },
    /// Overrides whether a node is a voter. `None`: the cluster decides again.
    PinVoter { node: NodeId, pin: Option<VoterPin> },
    /// Adds and removes labels of a node. If it then has more than `MAX_LABELS`, the last ones in sorted order are
    /// dropped.
    Label { node: NodeId, added: Vec<NodeLabel>, removed: Vec<NodeLabel> },
    /// Sets the human-readable name that a node reports.
    SetName { node: NodeId, name: NodeName },
    /// Replaces `NodeRecord::tls_names`.
    SetTlsNames { node: NodeId, names: TlsNames },
    /// Changes which nodes store blobs, and how much each takes. Applied completely or not at all.
    ChangeLayout(ChangeLayout),
    /// Removes a node and its key from the cluster.
    Remove { node: NodeId, removal: Removal },
    /// Leaves behind all nodes that do not support `level`, until they are updated: see [`crate::plan::floor`]. It is
    /// written at any level, and older releases stop at it.
    RaiseFloor { level: u32 },
}
