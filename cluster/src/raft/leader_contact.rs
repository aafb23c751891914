//! What this node knows about its contact with a leader. Each write of a client asks for it, so it is kept outside
//! Raft's task. [`mod@super::monitor`] updates it.

use std::time::Duration;

use tokio::time::Instant;

use super::config::LEARNER_LEASE;
use super::transport::TransportHandle;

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

impl TransportHandle {
    /// Whether another node led or was elected in the last seconds.
    pub(crate) fn was_led_lately(&self) -> bool {
        /// Five times as long as most elections take.
        const RECENT: Duration = Duration::from_secs(5);
        self.last_leader_contact().is_some_and(|time| time.elapsed() <= RECENT)
    }

    /// Whether the node that Raft names as the leader has been silent for longer than the longest lease. A node that led
    /// until a moment ago has recorded no contact yet.
    pub(crate) fn is_leader_silent(&self) -> bool {
        self.last_leader_contact().is_some_and(|time| time.elapsed() > LEARNER_LEASE)
    }

    pub(super) fn leader_fault(&self) -> Option<LeaderFault> {
        self.leader_contact.lock().fault
    }

    fn last_leader_contact(&self) -> Option<Instant> {
        self.leader_contact.lock().heard_at.max(self.edge_contact.followed_at())
    }
}
