//! Handle to the replicated metadata for the rest of the node: proposes commands, reads, reports the status and
//! changes the members.
//!
//! Also starts and stops the Raft node and its tasks. The main parts:
//!
//! - [`propose`] queues commands, [`batcher`] collects them into batches, and [`commit`] writes a batch to the log or
//!   sends it to the leader. [`unanswered`] finds out whether a batch without an answer was applied.
//! - [`read`] confirms for many readers at once that the state of this node is current.
//! - [`wait_until_applied`] waits until all nodes have applied an entry.
//! - [`request_handler`] serves other nodes.
//! - [`membership`] changes the Raft group.
//! - [`state_check`] compares the state with those of other nodes.
//!
//! Public functions return boxed futures, so that Raft is compiled once, in this crate. The code of an `async fn` is
//! compiled in each crate that awaits it.

mod batcher;
mod changes;
mod commit;
mod edge_sync;
mod edge_traffic;
mod leader;
mod log_clock;
mod low_disk;
mod majority_clock;
mod membership;
mod message;
mod node_report;
mod open;
mod propose;
mod read;
mod repeats;
mod request_handler;
mod shutdown;
mod state_check;
mod status;
mod transfer;
mod unanswered;
mod wait_until_applied;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_core::state;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::rt::WatchReceiver as _;
use proto::identity::NodeId;
use tokio::sync::{Mutex, broadcast, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use self::changes::StateChanges;
pub use self::membership::{Members, MembershipError};
pub use self::open::{MetadataConfig, OpenError, Start};
pub use self::propose::ProposeError;
pub use self::read::ReadError;
pub use self::status::{PeerStatus, ReplicationProgress, Role, Status};
use crate::raft;
use crate::raft::transport::{Member, Service, Transport};
use crate::storage::{DroppedBlob, LogStore, StateReader, StateStore};

/// Limits the requests of all nodes to one voter to 20 a second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(50);

/// Handle to the cluster's metadata on this node. Clones share one Raft node.
#[derive(Clone, Debug)]
pub struct Metadata {
    inner: Arc<Inner>,
}

struct Inner {
    dir: std::path::PathBuf,
    group: leader::RaftContext,
    log: LogStore,
    state: StateStore,
    raft_handler: raft::RaftRequestHandler,
    proposals: propose::ProposalQueue,
    reads: read::ReadQueue,
    membership_changer: membership::MembershipChanger,
    members: watch::Receiver<Members>,
    counters: Arc<status::Counters>,
    check_results: Arc<parking_lot::Mutex<state_check::CheckResults>>,
    own_report: parking_lot::Mutex<cluster_core::node_report::NodeReport>,
    edge_traffic: edge_traffic::EdgeTraffic,
    stop: CancellationToken,
    /// Tasks that end when `stop` is cancelled.
    tasks: Mutex<JoinSet<()>>,
    /// Tasks that watch Raft. They end after it.
    monitors: Mutex<JoinSet<()>>,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inner").field("dir", &self.dir).finish_non_exhaustive()
    }
}

/// Why the metadata is unavailable. A retry may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// No leader with a quorum is known. The command was certainly not written.
    #[error("no leader is known")]
    NoLeader,
    #[error("the node is stopping")]
    Stopping,
    #[error("too many requests are waiting")]
    Overloaded,
    /// The outcome is unknown: the command may still take effect.
    #[error("no answer in time")]
    TimedOut,
}

/// Reason for a storage failure, shared by all requests that waited for the storage.
pub type SharedError = Arc<dyn std::error::Error + Send + Sync>;

impl Metadata {
    /// Opens or creates the metadata directory and takes part in the group over `transport`. The server of the
    /// transport passes incoming requests to [`Metadata::handle_request`].
    ///
    /// In a group of one, returns once commands and current reads work and all acknowledged entries are applied. In a
    /// larger group, returns at once: only the state of this node can be read until there is a quorum.
    ///
    /// # Errors
    /// The directory cannot be used, or a group of one had no leader within `start_timeout`.
    pub async fn open(
        config: MetadataConfig,
        transport: impl Transport,
        start: Start,
    ) -> Result<Self, OpenError> {
        open::open(config, Arc::new(transport), start).await
    }

    /// Returns the reply to a request from the member `from`. Even invalid bytes get a reply, in bounded memory. It
    /// takes at most a few seconds, except for the last chunk of a snapshot. Dropping the future is safe, but the
    /// request may still be carried out.
    pub fn handle_request<'a>(
        &'a self,
        service: Service,
        from: NodeId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Vec<u8>> {
        async move {
            match service {
                Service::Raft => {
                    self.inner.raft_handler.handle_request(&self.inner.group.raft, from, request).await
                }
                Service::Follow => {
                    let sender = &self.inner.raft_handler.edge_log_sender;
                    let confirm = async { self.inner.reads.confirm().await.ok() };
                    sender
                        .handle_request(&self.inner.group.raft, from, request, confirm, &self.inner.stop)
                        .await
                }
                Service::Metadata => request_handler::handle_request(&self.inner, from, request).await,
            }
        }
        .boxed()
    }

    /// Returns a view with every write that any node acknowledged before the call. Cancel safe.
    pub fn read(&self) -> BoxFuture<'_, Result<StateReader, ReadError>> {
        async move {
            self.inner.reads.confirm().await?;
            self.read_local()
        }
        .boxed()
    }

    /// Waits until this node has applied every write that any node acknowledged before the call. Cancel safe.
    pub fn wait_until_current(&self) -> BoxFuture<'_, Result<(), ReadError>> {
        async move { self.inner.reads.confirm().await.map(drop) }.boxed()
    }

    /// Returns a view of what this node has applied, which may be out of date.
    ///
    /// # Errors
    /// [`ReadError::StorageFailed`], also if this node has [diverged](Metadata::diverged).
    pub fn read_local(&self) -> Result<StateReader, ReadError> {
        if let Some(diverged) = self.diverged() {
            return Err(ReadError::StorageFailed(Arc::new(diverged)));
        }
        self.inner.state.reader().map_err(|error| ReadError::StorageFailed(Arc::new(error)))
    }

    /// Waits until every node has applied the entries acknowledged before the call. Gives up after about a second and
    /// returns the nodes that are behind: full nodes that are unreachable or cut off from the leader, and edges that
    /// are late. An edge that currently fetches entries from no node is neither waited for nor returned. Cancel safe.
    pub fn wait_until_applied(&self) -> BoxFuture<'_, Vec<NodeId>> {
        wait_until_applied::wait_until_applied(&self.inner).boxed()
    }

    /// Reports each blob that a new entry drops, once this node has applied the entry. The node can then delete its
    /// files of that generation. A receiver that is far behind misses some reports.
    pub fn dropped_blobs(&self) -> broadcast::Receiver<Arc<DroppedBlob>> {
        self.inner.state.apply_notifier.dropped_blobs()
    }

    /// Returns a handle that waits for changes of this node's state from now on.
    pub fn changes(&self) -> StateChanges {
        StateChanges(self.inner.state.apply_notifier.applied())
    }

    /// Log time of the state that this node has applied, milliseconds since 1970; 0 before the first entry.
    ///
    /// # Errors
    /// [`ReadError::StorageFailed`].
    pub fn applied_log_time(&self) -> Result<u64, ReadError> {
        state::log_time(&self.read_local()?).map_err(|error| ReadError::StorageFailed(Arc::new(error)))
    }

    /// Time by which this node would date an entry now, milliseconds since 1970. Only a leader knows the clocks of the
    /// other voters.
    pub fn leader_time(&self) -> u64 {
        let (group, log_ms) = (&self.inner.group, self.inner.group.log_time());
        group.log_clock.next_ms(majority_clock::now(group, log_ms).ms(), log_ms)
    }

    /// Index of the last entry that this node has applied; 0 before the first. Existing views have no later entries.
    pub fn applied_index(&self) -> u64 {
        self.inner.state.applied_index().unwrap_or(0)
    }

    /// Waits until this node has applied the entry at `index`. Cancel safe.
    ///
    /// # Errors
    /// [`Unavailable::TimedOut`].
    pub fn wait_for_index(&self, index: u64, timeout: Duration) -> BoxFuture<'_, Result<(), Unavailable>> {
        async move {
            if self.applied_index() >= index {
                return Ok(());
            }
            let applied = self.inner.group.raft.wait(Some(timeout));
            let applied = applied.applied_index_at_least(Some(index), "the requested index").await;
            applied.map(drop).map_err(|_| Unavailable::TimedOut)
        }
        .boxed()
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.inner.group.raft.metrics().borrow_watched().current_leader.and_then(NodeId::new)
    }

    /// Whether this node leads, has heard from a leader within its lease, or follows a node that has. Cancel safe.
    pub fn has_leader(&self) -> BoxFuture<'_, bool> {
        async move {
            self.followed_node().is_some()
                || raft::has_leader(&self.inner.group.raft, self.inner.group.node.get()).await
        }
        .boxed()
    }

    /// Describes the first log entry that this release cannot apply, because a newer release wrote it. This node stops
    /// before that entry. `None`: it could apply all entries so far.
    pub fn unsupported_entry(&self) -> Option<String> {
        self.inner.state.release.unsupported_entry()
    }

    /// Interval for requests that every node regularly sends to the voters: the given minimum, or longer in
    /// large clusters.
    pub fn poll_interval(&self, min_interval: Duration) -> Duration {
        let members = u32::try_from(self.inner.members.borrow().members.len()).unwrap_or(u32::MAX);
        min_interval.max(INTERVAL_PER_NODE.saturating_mul(members))
    }

    /// Like [`Metadata::poll_interval`], for requests that edges do not send.
    pub fn full_node_poll_interval(&self, min_interval: Duration) -> Duration {
        let members = self.inner.members.borrow();
        min_interval.max(INTERVAL_PER_NODE * members.members.len().saturating_sub(members.edges.len()) as u32)
    }

    /// From now on, syncs the commit index to disk before it applies the entries up to it. So any state that this node
    /// has served survives a crash, even if no other node can be reached. For edges, which answer from their own state.
    /// Costs one more sync each time the commit index advances.
    pub fn sync_before_apply(&self) {
        self.inner.log.sync_before_apply();
    }

    /// Status of the group and of this node in it. Makes a few system calls.
    pub fn status(&self) -> Status {
        status::status(&self.inner)
    }

    /// Status of every node that replies within the timeout, this node included. Cancel safe.
    pub fn member_statuses(&self, timeout: Duration) -> BoxFuture<'_, BTreeMap<NodeId, PeerStatus>> {
        status::member_statuses(&self.inner, timeout).boxed()
    }

    /// Members of the group and edges, updated at every change. This node answers only their requests.
    pub fn members(&self) -> watch::Receiver<Members> {
        self.inner.members.clone()
    }

    /// Adds `member` as a learner, or changes its address. Returns before the learner has caught up. Works only at the
    /// leader. Dropping the future is safe, but the change may still take effect.
    pub fn add_learner(&self, member: Member) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.inner.membership_changer.add_learner(member).boxed()
    }

    /// Makes exactly these members voters and the others learners. Works only at the leader, which may lose its
    /// leadership by this. Dropping the future is safe, but the change may still take effect. The next change
    /// completes an unfinished one.
    pub fn apply_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.inner.membership_changer.apply_voters(voters).boxed()
    }

    /// Removes a member; a voter is first made a learner. Works only at the leader. A leader that is to remove itself
    /// transfers its leadership and returns [`MembershipError::NotLeader`], so that the caller can ask the new leader.
    /// Dropping the future is as safe as for [`Metadata::apply_voters`].
    pub fn remove_member(&self, node: NodeId) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.inner.membership_changer.remove(node).boxed()
    }
}

#[cfg(test)]
mod metadata_test;
