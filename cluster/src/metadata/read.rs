//! Current (linearizable) reads. One *round* confirms that this node's state is current, for all waiting readers.
//!
//! A reader is answered only by a round that began after its request. Rounds use Raft's read index, not leases by
//! clock. The leader confirms with a quorum that it still leads. Every other node requests the read index from the
//! leader and waits until it has applied that entry.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_core::state::StateError;
use openraft::errors::{Fatal, RaftError};
use openraft::metrics::WaitError;
use openraft::rt::WatchReceiver as _;
use proto::wire::raft as wire;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::leader::{Leader, RaftContext};
use super::message::{ReplyKind, RequestKind};
use super::{SharedError, Unavailable};
use crate::raft;
use crate::raft::transport::Member;
use crate::storage::{Storable, StorageError, TypeConfig};

/// Maximum number of readers that wait for the next round.
const MAX_WAITING_READERS: usize = 4096;
/// Longest wait of a reader, and longest time for a round. Without a quorum, readers get an error within 2 s.
const READ_TIMEOUT: Duration = Duration::from_millis(1800);
/// Longest wait for a read index from the leader, before it is requested again or from a new leader.
const READ_INDEX_TIMEOUT: Duration = Duration::from_millis(900);

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// A retry may succeed, here or at another node.
    #[error("the metadata cannot be read now: {0}")]
    Unavailable(Unavailable),
    /// The storage is unusable until the process restarts.
    #[error("the metadata storage of this node failed")]
    StorageFailed(#[source] SharedError),
}

impl From<StateError<StorageError>> for ReadError {
    fn from(error: StateError<StorageError>) -> Self {
        Self::StorageFailed(Arc::new(error))
    }
}

/// Index of an entry that this node has applied and that follows all writes acknowledged before the request.
type ReadIndexResult = Result<u64, ReadError>;

type Reader = oneshot::Sender<ReadIndexResult>;

/// Queue of readers that wait for the next round.
#[derive(Clone, Debug)]
pub(super) struct ReadQueue(mpsc::Sender<Reader>, RaftContext);

impl ReadQueue {
    /// Waits until this node has applied all that was acknowledged before the call. Cancel safe.
    pub(super) async fn confirm(&self) -> ReadIndexResult {
        let (reader, confirmed) = oneshot::channel();
        let round = async {
            let stopping = ReadError::Unavailable(Unavailable::Stopping);
            self.0.send(reader).await.map_err(|_| stopping.clone())?;
            confirmed.await.map_err(|_| stopping)?
        };
        let timed_out = |_| ReadError::Unavailable(Unavailable::TimedOut);
        let mut round = std::pin::pin!(round);
        match tokio::time::timeout(READ_TIMEOUT, &mut round).await {
            Ok(confirmed) => confirmed,
            Err(_) => tokio::time::timeout(self.1.extra_time(), round).await.map_err(timed_out)?,
        }
    }
}

/// Starts the task that runs the rounds until `stop` is cancelled.
pub(super) fn start(group: RaftContext, tasks: &mut JoinSet<()>, stop: &CancellationToken) -> ReadQueue {
    let (sender, readers) = mpsc::channel(MAX_WAITING_READERS);
    let (stop, queue) = (stop.clone(), ReadQueue(sender, group.clone()));
    tasks.spawn(async move {
        let _ = stop.run_until_cancelled(run(group, readers)).await;
    });
    queue
}

async fn run(group: RaftContext, mut readers: mpsc::Receiver<Reader>) {
    let mut round = Vec::new();
    while readers.recv_many(&mut round, MAX_WAITING_READERS).await > 0 {
        let confirmed = confirm(&group).await;
        for reader in round.drain(..) {
            // Fails if the reader no longer waits.
            let _ = reader.send(confirmed.clone());
        }
    }
}

async fn confirm(group: &RaftContext) -> ReadIndexResult {
    let deadline = Instant::now() + READ_TIMEOUT + group.extra_time();
    loop {
        let confirmed = match group.leader() {
            Leader::ThisNode => confirm_as_leader(group, deadline).await,
            Leader::OtherNode(leader) => confirm_with_leader(group, &leader, deadline).await,
            Leader::Unknown => None,
        };
        if let Some(confirmed) = confirmed {
            return confirmed;
        }
        if !group.wait_for_retry(deadline).await {
            let stopped = group.raft.metrics().borrow_watched().running_state.clone().err();
            return Err(stopped.map_or(ReadError::Unavailable(Unavailable::NoLeader), error_from_fatal));
        }
    }
}

/// Confirms with a quorum that this node leads. `None`: try again.
async fn confirm_as_leader(group: &RaftContext, deadline: Instant) -> Option<ReadIndexResult> {
    match tokio::time::timeout_at(deadline, raft::read_index(&group.raft, &group.transport)).await {
        Ok(Ok(index)) => Some(Ok(index)),
        Ok(Err(RaftError::Fatal(fatal))) => Some(Err(error_from_fatal(fatal))),
        Ok(Err(RaftError::APIError(_))) | Err(_) => None,
    }
}

/// Requests the read index from `leader` and waits until this node has applied it. `None`: try again.
async fn confirm_with_leader(
    group: &RaftContext,
    leader: &Member,
    deadline: Instant,
) -> Option<ReadIndexResult> {
    // An index says nothing about the entries below it. Only the node that an edge follows checks that the cluster has them.
    if group.transport.edge_contact.source().is_none() && group.state.is_edge(group.node) {
        return None;
    }
    let timeout = deadline.saturating_duration_since(Instant::now()).min(READ_INDEX_TIMEOUT);
    let reply = group.call_leader(leader, RequestKind::ReadIndex(wire::ReadIndex {}), timeout).await;
    let Ok(ReplyKind::ReadIndex(wire::ReadIndexReply { index, is_full, entry })) = reply else { return None };
    // This node has applied another entry at that index. It stops as soon as the leader sends its own.
    if entry.and_then(Storable::from_wire).is_some_and(|entry| group.state.contradicts(entry)) {
        return None;
    }
    group.is_leader_disk_low.store(is_full, Ordering::Relaxed);
    group.leader_index.fetch_max(index, Ordering::Relaxed);
    let timeout = deadline.saturating_duration_since(Instant::now());
    let applied = group.raft.wait(Some(timeout)).applied_index_at_least(Some(index), "a read index").await;
    match applied {
        Ok(_) => Some(Ok(index)),
        Err(WaitError::Timeout(..)) => Some(Err(ReadError::Unavailable(Unavailable::TimedOut))),
        Err(WaitError::ShuttingDown) => None,
    }
}

fn error_from_fatal(fatal: Fatal<TypeConfig>) -> ReadError {
    match fatal {
        Fatal::Stopped => ReadError::Unavailable(Unavailable::Stopping),
        fatal => ReadError::StorageFailed(Arc::new(fatal)),
    }
}
