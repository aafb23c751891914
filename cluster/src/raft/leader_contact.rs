//! State of this node's contact with a leader. Each write of a client asks for it, so it is kept outside
//! Raft's task. [`mod@super::monitor`] updates it.

use tokio::time::Instant;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaderContact {
    /// Time of the last message from another leader, or of the last vote that this node gave. `None` while it leads.
    pub(super) heard_at: Option<Instant>,
    pub(super) fault: Option<LeaderFault>,
}

/// Why this node cannot work as the leader that it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderFault {
    NoQuorum,
    /// The disk is full or does not respond. The leader sends nothing, so that the others elect a new one.
    StuckDisk,
}
