//! Defines when a node can take a push, when it can answer a pull, and when only a restart helps it.
//!
//! Every part of Shoal that says whether a node works uses these functions: `/readyz`, `/healthz`, the metrics, the log
//! and `shoal status`. To add a condition, add an [`Obstacle`], and a field to [`NodeFacts`] whose default describes a
//! healthy node.

use derive_more::Display;

/// Free space below which a disk counts as full, in bytes. Enough for the smallest images.
pub const MIN_FREE_BYTES: u64 = 1 << 20;

/// State of a node at one moment, as the node itself observes it. The default is a full node that works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The node was told to stop.
    pub is_stopping: bool,
    /// The node was removed from the cluster, and has learnt of it.
    pub is_removed: bool,
    /// The node has no cluster yet, or its cluster still waits for planned nodes.
    pub is_forming: bool,
    pub metadata: MetadataState,
    /// The disk of the leader is nearly full, so that it accepts only deletions.
    pub is_leader_disk_low: bool,
    pub volume: VolumeState,
    /// Bytes that uploads can still use on this node. `None`: unknown.
    pub free_bytes: Option<u64>,
    /// Other nodes take the uploads that do not fit on this one.
    pub has_room_elsewhere: bool,
    /// No transport carries data to the leader, or to enough nodes for the copies of a push.
    pub lacks_peers: bool,
    /// A background task has panicked, or has ended although the node runs.
    pub has_dead_task: bool,
    /// `None`: the node is a full node.
    pub edge: Option<EdgeFacts>,
}

/// Whether a node can read and change the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetadataState {
    /// The leader has confirmed with a majority of the voters that the state of the node is current.
    #[default]
    Current,
    /// The node reaches no leader, or the leader reaches no majority.
    NoQuorum,
    /// The disk of the node is full. The metadata changes again once there is space.
    DiskFull,
    /// Like `DiskFull`, but the cluster goes on without this full node.
    LeftBehind,
    /// The state of the node differs from that of the leader, or of most voters.
    Differs,
    /// The storage of the metadata has failed.
    Failed,
    /// A task that keeps the metadata has ended by an internal error.
    Crashed,
}

/// State of the volume with the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumeState {
    #[default]
    Writable,
    /// An fsync has failed. Until the next start, nothing is written.
    SyncFailed,
    /// The data directory was deleted, replaced or unmounted while the node runs.
    Missing,
    /// The folder of the blobs is read-only, or belongs to another user.
    ReadOnly,
    /// The disk does not respond.
    Unresponsive,
}

/// Abilities of an edge that depend on the time since its last contact to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EdgeFacts {
    /// Whether images that need a permission can be pulled.
    pub answers_pulls: bool,
    /// Whether the edge accepts pushes without contact, and delivers them later.
    pub stores_pushes: bool,
}

/// Reason why a node cannot do its work, with the remedy. Clients without a login may read it, so it contains no names,
/// addresses or paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Obstacle {
    #[display("this node is shutting down: use another node")]
    Stopping,
    #[display(
        "this node was removed from the cluster: stop it, or let it join anew with an empty --data-dir"
    )]
    Removed,
    #[display("this node is not a member of a cluster that serves clients yet")]
    Forming,
    #[display("the data directory was deleted or unmounted: mount it, then restart the node")]
    DataMissing,
    #[display(
        "this node may not write to its folder of blobs: check the mount and the owner of the data directory"
    )]
    ReadOnly,
    #[display("the disk does not respond: check the disk of this node")]
    DiskUnresponsive,
    #[display("an fsync failed, so nothing is written any more: check the disk, then restart the node")]
    SyncFailed,
    #[display("the disk is full: free space on this node or add a node")]
    DiskFull,
    #[display("the disk is full, so this node misses the cluster's changes: free space on this node")]
    LeftBehind,
    #[display(
        "the leader's disk is nearly full, and no other voter has taken over: free space there, or delete images"
    )]
    LeaderDiskFull,
    #[display("no leader with a majority of the voters responds: `shoal status` shows which nodes are away")]
    NoQuorum,
    #[display(
        "this node cannot send data over TCP or UDP to the nodes that a push needs: `shoal status` names them"
    )]
    PeersUnreachable,
    #[display(
        "the metadata of this node differs from the leader's: use another node, and see `shoal status`"
    )]
    MetadataDiffers,
    #[display("the storage of the metadata failed: check the log and the disk, then restart the node")]
    MetadataFailed,
    #[display("the metadata stopped because of an internal error: restart the node")]
    MetadataCrashed,
    #[display("a background task stopped because of an internal error: restart the node")]
    TaskDead,
    #[display("this edge has had no contact to the cluster for too long: check its network")]
    NoContact,
}

impl NodeFacts {
    /// Whether this node can write the files that jobs need.
    pub fn can_store(&self) -> bool {
        self.volume == VolumeState::Writable && self.can_append() && !self.lacks_room()
    }

    /// Whether this node has room for new log entries. Without that, it cannot help to commit them.
    pub fn can_append(&self) -> bool {
        !matches!(self.metadata, MetadataState::DiskFull | MetadataState::LeftBehind)
    }

    /// Whether this node itself has no room for an upload.
    pub fn lacks_room(&self) -> bool {
        self.free_bytes.is_some_and(|free| free < MIN_FREE_BYTES)
    }
}

/// Returns why the node is not ready for clients. A full node must be able to take pushes. An edge must only be able to
/// answer pulls, since it is meant to work without the cluster.
pub fn obstacles(facts: &NodeFacts) -> Vec<Obstacle> {
    if facts.edge.is_some() { pull_obstacles(facts) } else { push_obstacles(facts) }
}

/// Returns why a node that has just started is not back in its cluster. Full disks are no reason, so that a supervisor
/// which waits for this before it sends any requests lets the node serve pulls.
pub fn start_obstacles(facts: &NodeFacts) -> Vec<Obstacle> {
    let mut obstacles = obstacles(facts);
    obstacles.retain(|obstacle| {
        !matches!(obstacle, Obstacle::DiskFull | Obstacle::LeftBehind | Obstacle::LeaderDiskFull)
    });
    obstacles
}

/// Returns why a push through the node would fail. Empty: the node can take pushes, and also answers pulls by tag.
pub fn push_obstacles(facts: &NodeFacts) -> Vec<Obstacle> {
    let stores_pushes = facts.edge.is_some_and(|edge| edge.stores_pushes);
    let metadata = match facts.metadata {
        MetadataState::Current
        | MetadataState::DiskFull
        | MetadataState::LeftBehind
        | MetadataState::Differs => None,
        MetadataState::NoQuorum if stores_pushes => None,
        MetadataState::NoQuorum => Some(Obstacle::NoQuorum),
        MetadataState::Failed => Some(Obstacle::MetadataFailed),
        MetadataState::Crashed => Some(Obstacle::MetadataCrashed),
    };
    let is_full =
        facts.metadata == MetadataState::DiskFull || (facts.lacks_room() && !facts.has_room_elsewhere);
    let mut obstacles = common_obstacles(facts);
    obstacles.extend((facts.volume == VolumeState::SyncFailed).then_some(Obstacle::SyncFailed));
    obstacles.extend(is_full.then_some(Obstacle::DiskFull));
    obstacles.extend(facts.is_leader_disk_low.then_some(Obstacle::LeaderDiskFull));
    // Without a quorum, unreachable nodes are the same fault.
    obstacles.extend(metadata.or(facts.lacks_peers.then_some(Obstacle::PeersUnreachable)));
    obstacles
}

/// Returns why a pull by digest from the node would fail. Empty: the node can answer pulls. That needs neither a quorum
/// nor a disk that can be written.
pub fn pull_obstacles(facts: &NodeFacts) -> Vec<Obstacle> {
    let has_no_contact = facts.edge.is_some_and(|edge| !edge.answers_pulls);
    let mut obstacles = common_obstacles(facts);
    obstacles.extend(has_no_contact.then_some(Obstacle::NoContact));
    obstacles
}

/// Returns why the process must be restarted. Empty: it is alive.
///
/// A failed disk is no such reason, although a restart would help at first: a supervisor that restarts the node would
/// hide the damage. An operator must check the disk first.
pub fn restart_reasons(facts: &NodeFacts) -> Vec<Obstacle> {
    let has_crashed = facts.metadata == MetadataState::Crashed;
    let crashed = has_crashed.then_some(Obstacle::MetadataCrashed);
    crashed.into_iter().chain(facts.has_dead_task.then_some(Obstacle::TaskDead)).collect()
}

/// Returns the obstacles to every request.
fn common_obstacles(facts: &NodeFacts) -> Vec<Obstacle> {
    let volume = match facts.volume {
        VolumeState::Writable | VolumeState::SyncFailed => None,
        VolumeState::Missing => Some(Obstacle::DataMissing),
        VolumeState::ReadOnly => Some(Obstacle::ReadOnly),
        VolumeState::Unresponsive => Some(Obstacle::DiskUnresponsive),
    };
    let mut obstacles = Vec::new();
    obstacles.extend(facts.is_stopping.then_some(Obstacle::Stopping));
    obstacles.extend(facts.is_removed.then_some(Obstacle::Removed));
    obstacles.extend(facts.is_forming.then_some(Obstacle::Forming));
    obstacles.extend(volume);
    obstacles.extend((facts.metadata == MetadataState::LeftBehind).then_some(Obstacle::LeftBehind));
    obstacles.extend((facts.metadata == MetadataState::Differs).then_some(Obstacle::MetadataDiffers));
    obstacles
}

#[cfg(test)]
#[path = "readiness_test.rs"]
mod tests;
