//! Chooses the voter to which openraft transfers the leadership.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::rt::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use proto::identity::NodeId;

use super::Metadata;
use super::leader::{Leader, RaftContext};
use crate::raft::LEADER_LEASE;
use crate::storage::TypeConfig;

type Metrics = openraft::RaftMetrics<TypeConfig>;

/// Maximum number of attempts for an operator. One can fail because the successor is slow for a moment.
const MAX_ATTEMPTS: usize = 3;

impl Metadata {
    /// Transfers the leadership to the voter `to`; `None`: to the first that has all log entries. Returns whether
    /// `to`, or else any other node, leads now. Works only at the leader. Dropping the future is safe, but the change
    /// may still take effect.
    pub fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, bool> {
        async move {
            let group = &self.inner.group;
            for _ in 0..MAX_ATTEMPTS {
                if group.transfer_leadership(to.map(NodeId::get)).await {
                    break;
                }
            }
            self.leader().is_some_and(|leader| to.map_or(leader != group.node, |to| leader == to))
        }
        .boxed()
    }
}

impl RaftContext {
    /// If this node leads, transfers the leadership to the voter `to`, or to any. Returns whether another node leads
    /// now. Cancel safe.
    pub(super) async fn transfer_leadership(&self, to: Option<u64>) -> bool {
        let (term, Some(successor)) = (self.term(), self.find_successor(to).await) else { return false };
        if self.raft.trigger().transfer_leader(successor).await.is_err() {
            return false;
        }
        let is_over = |metrics: &Metrics| metrics.current_term > term && metrics.current_leader.is_some();
        let metrics = self.raft.wait(Some(2 * LEADER_LEASE)).metrics(is_over, "a new leader").await;
        let leader = metrics.ok().and_then(|metrics| NodeId::new(metrics.current_leader?));
        let Some(leader) = leader.filter(|leader| *leader != self.node) else { return false };
        tracing::info!(node.id = %leader, "this node transferred the leadership to another one");
        true
    }

    /// Returns a voter that responds now, has the current entries and has room for more. A transfer cannot be called
    /// off: if it fails, nothing is written until the next election.
    async fn find_successor(&self, to: Option<u64>) -> Option<u64> {
        let (start, before) = (TypeConfig::now(), self.raft.metrics().borrow_watched().clone());
        let is_wanted = |voter: &u64| *voter != self.node.get() && to.is_none_or(|to| to == *voter);
        let candidates: Vec<_> = before.membership_config.voter_ids().filter(is_wanted).collect();
        if self.leader() != Leader::ThisNode || candidates.is_empty() {
            return None;
        }
        let find = |metrics: &Metrics| {
            candidates.iter().copied().find(|voter| {
                let replied_to = metrics.heartbeat.as_ref().and_then(|times| *times.get(voter)?);
                let last = metrics.replication.as_ref().and_then(|entries| *entries.get(voter)?);
                replied_to.is_some_and(|sent_at| *sent_at >= start)
                    && last.map(|last| last.index) >= before.last_log_index
                    && !self.transport.followers.has_low_disk(*voter)
            })
        };
        self.raft.trigger().heartbeat().await.ok()?;
        let wait = self.raft.wait(Some(LEADER_LEASE));
        find(&wait.metrics(|metrics| find(metrics).is_some(), "a successor").await.ok()?)
    }
}
