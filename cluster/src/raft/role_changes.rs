//! Lets a task sleep until the vote, the role or the membership changes. openraft's own notification also comes with
//! each message of the leader.

use openraft::metrics::RaftServerMetrics;
use openraft::rt::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;

use super::config::Raft;
use crate::storage::{Membership, TypeConfig};

type Metrics = RaftServerMetrics<TypeConfig>;

pub(crate) struct RoleChanges {
    metrics: WatchReceiverOf<TypeConfig, Metrics>,
    seen: Metrics,
}

impl RoleChanges {
    pub(crate) fn new(raft: &Raft) -> Self {
        let metrics = raft.server_metrics();
        let seen = metrics.borrow_watched().clone();
        Self { metrics, seen }
    }

    /// Returns the current membership. [`Self::next`] then waits for a later change.
    pub(crate) fn membership(&mut self) -> &Membership {
        self.seen = self.metrics.borrow_watched().clone();
        self.seen.membership_config.membership()
    }

    /// Waits for a change since the last call. `None`: Raft has stopped. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<()> {
        let key = |metrics: &Metrics| (metrics.vote, metrics.state, *metrics.membership_config.log_id());
        let seen = key(&self.seen);
        self.seen = self.metrics.wait_until(|metrics| key(metrics) != seen).await.ok()?;
        Some(())
    }
}
