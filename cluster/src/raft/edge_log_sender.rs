//! Sends committed log entries to edges.
//!
//! Edges are not members of the Raft group. Otherwise every membership change would go to each edge in full, and the
//! leader would send every entry to each edge. Hundreds of edges would be too many for that.
//!
//! An edge sends its next request as soon as it has applied the last reply. If there is nothing new, the request waits
//! here. So a reply has the entries since the previous reply, which are many in a busy cluster. Only entries that this
//! node has applied are sent. They are never taken back, so any full node can send them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_core::record::NodeRecord;
use cluster_core::state;
use openraft::raft::AppendEntriesRequest;
use openraft::rt::WatchReceiver as _;
use openraft::storage::{RaftLogReader, RaftStateMachine};
use parking_lot::Mutex;
use prost::Message as _;
use proto::identity::NodeId;
use proto::wire::raft as wire;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::follow_reply::Kind;

use super::config::{LEARNER_HEARTBEAT_INTERVAL, Raft};
use super::edge_progress::EdgeProgress;
use super::transport::TransportHandle;
use super::{message, monitor, snapshot_sender};
use crate::environment;
use crate::storage::{LogId, LogStore, SnapshotFile, SnapshotHeader, StateStore, Vote};

/// Delay for each waiting edge, between a new entry and the replies with it. So this node sends at most about 500
/// replies a second, however many edges follow it, and each edge gets fewer replies if there are more edges.
const REPLY_DELAY_PER_EDGE: Duration = Duration::from_millis(2);

/// Maximum of that delay, since a client of an edge may wait for the entry.
const MAX_REPLY_DELAY: Duration = Duration::from_millis(100);
/// Maximum bytes of one reply, unless a single entry has more. A link with 300 ms of latency and packet loss can carry
/// this much between two interruptions.
const MAX_REPLY_BYTES: u64 = 256 << 10;

/// Maximum number of filtered snapshots that are created in parallel.
const MAX_CONCURRENT_SNAPSHOTS: usize = 4;
/// Idle time after which a transfer starts again from the beginning.
const TRANSFER_TTL: Duration = Duration::from_secs(300);
/// Longest wait for new entries, whatever the edge asks for.
const MAX_WAIT: Duration = Duration::from_secs(30);

const NO_LEADER: &str = "this node knows no leader";
const UNREADABLE: &str = "the log or the state of this node cannot be read";

/// Sends committed entries to edges. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct EdgeLogSender {
    node: u64,
    transport: TransportHandle,
    log: LogStore,
    state: StateStore,
    /// Each waiting request holds one clone, so that the requests can be counted.
    waiting_requests: Arc<()>,
    /// Held while a snapshot is written to a file, so that all edges get the same bytes.
    snapshot_lock: Arc<tokio::sync::Mutex<()>>,
    pub(crate) edge_progress: EdgeProgress,
    /// Transfers to edges that may see only a part of the state.
    transfers: Arc<Mutex<BTreeMap<NodeId, EdgeTransfer>>>,
    snapshot_slots: Arc<Semaphore>,
}

/// Filtered state, or changes to one, that an edge fetches in several replies.
#[derive(Debug)]
struct EdgeTransfer {
    header: SnapshotHeader,
    file: Arc<SnapshotFile>,
    used: Instant,
}

impl EdgeLogSender {
    pub(crate) fn new(node: u64, transport: &TransportHandle, log: LogStore, state: StateStore) -> Self {
        Self {
            node,
            transport: transport.clone(),
            log,
            state,
            waiting_requests: Arc::default(),
            snapshot_lock: Arc::default(),
            edge_progress: EdgeProgress::default(),
            transfers: Arc::default(),
            snapshot_slots: Arc::new(Semaphore::new(MAX_CONCURRENT_SNAPSHOTS)),
        }
    }

    /// Returns the reply to a request of an edge. Waits for new entries as long as the edge asks, or until `stop`.
    /// `confirm` returns a read index. Cancel safe.
    pub(crate) async fn handle_request(
        &self,
        raft: &Raft,
        edge: NodeId,
        request: &[u8],
        confirm: impl Future<Output = Option<u64>>,
        stop: &CancellationToken,
    ) -> Vec<u8> {
        let reply = stop.run_until_cancelled(self.reply(raft, edge, request, confirm)).await;
        let refused = |reason: &str| (Kind::Refused(wire::Refused { reason: reason.to_owned() }), None);
        let (kind, confirmation) = reply.unwrap_or(Err("this node is stopping")).unwrap_or_else(refused);
        wire::FollowReply { kind: Some(kind), confirmation, relays: true }.encode_to_vec()
    }

    async fn reply(
        &self,
        raft: &Raft,
        edge: NodeId,
        request: &[u8],
        confirm: impl Future<Output = Option<u64>>,
    ) -> Result<(Kind, Option<wire::Confirmation>), &'static str> {
        let arrived = Instant::now();
        let request = wire::FollowRequest::decode(request).map_err(|_| "the request cannot be decoded")?;
        if request.version != message::VERSION {
            return Err("the request has a version that this release does not know");
        }
        // An edge may have only a part of the state.
        if NodeId::new(self.node).is_some_and(|node| self.state.is_edge(node)) {
            return Err("an edge cannot be followed");
        }
        // The connection of a removed node may last a little longer than its record.
        let record = self.state.node(edge).ok_or("the sender is not a node of this cluster")?;
        let after = message::optional_log_id(request.after).ok_or("the request is invalid")?;
        let wait = request
            .wait_ms
            .map_or(LEARNER_HEARTBEAT_INTERVAL, |ms| Duration::from_millis(ms.into()).min(MAX_WAIT));
        let base = self.usable_base(after, request.log_time_ms).await?;
        // An edge that is ahead of this node may have entries that the cluster lost, in place of the next ones.
        let is_ahead = base > *self.state.apply_notifier.applied().borrow();
        let waiting =
            (!is_ahead).then(|| self.edge_progress.record(edge, base.map_or(0, |after| after.index), wait));
        self.wait_for_entries(after, arrived + wait).await;
        drop(waiting);
        let (waited, mut confirmation) = (arrived.elapsed(), None);
        if waited >= wait.min(LEARNER_HEARTBEAT_INTERVAL) {
            let after_ms = u32::try_from(waited.as_millis()).unwrap_or(0);
            confirmation = Some(wire::Confirmation { index: confirm.await.ok_or(NO_LEADER)?, after_ms });
        }
        Ok((self.next_entries(raft, edge, record, request).await?, confirmation))
    }

    /// Returns the entries after those that the edge has, or a part of a snapshot.
    async fn next_entries(
        &self,
        raft: &Raft,
        edge: NodeId,
        record: NodeRecord,
        request: wire::FollowRequest,
    ) -> Result<Kind, &'static str> {
        let after = message::optional_log_id(request.after).ok_or("the request is invalid")?;
        let applied = *self.state.apply_notifier.applied().borrow();
        // It would stop at the entry that raised the floor, which is read after `applied` for that reason.
        let floor = self.state.reader().ok().and_then(|view| state::cluster::floor(&view).ok());
        if record.levels.newest.max(request.newest_level) < floor.ok_or(UNREADABLE)? {
            return Err("the release of this edge is too old for the cluster: update it");
        }
        // A reply makes the edge believe that there is a leader.
        let vote = raft.server_metrics().borrow_watched().vote;
        // Raft may not respond while the disk hangs.
        let has_leader =
            tokio::time::timeout(LEARNER_HEARTBEAT_INTERVAL, monitor::has_leader(raft, self.node)).await;
        if !vote.committed
            || self.transport.leader_fault().is_some()
            || self.state.divergence.get().is_some()
            || has_leader != Ok(true)
        {
            return Err(NO_LEADER);
        }
        if applied < after {
            return Err("this node is behind");
        }
        // Again, since this node may have been too far behind to tell.
        let after = self.usable_base(after, request.log_time_ms).await?;
        if after.is_none() && request.after.is_some() && request.received == 0 {
            tracing::warn!(node.id = %edge, "an edge has entries that the cluster lost: it gets the whole state");
        }
        if !record.repositories.is_empty() && applied > after {
            return self.next_filtered_chunk(vote, edge, record, after, &request).await;
        }
        // A new edge begins with the state, because old entries have secrets that were deleted or encrypted since.
        if record.repositories.is_empty() && after.is_none_or(|after| !self.log.contains(after)) {
            return self.next_snapshot_chunk(vote, &request).await;
        }
        let next_index = |log_id: Option<LogId>| log_id.map_or(0, |log_id| log_id.index + 1);
        let (first, end) = (next_index(after), next_index(applied));
        let mut entries = Vec::new();
        if first < end {
            let end = end.min(first + message::MAX_ENTRIES as u64);
            let end = self.log.batch_end(first, end, MAX_REPLY_BYTES);
            entries = self.log.clone().limited_get_log_entries(first, end).await.map_err(|_| UNREADABLE)?;
            if entries.first().is_none_or(|entry| entry.log_id.index != first) {
                return self.next_snapshot_chunk(vote, &request).await;
            }
        }
        let leader_commit = entries.last().map_or(after, |entry| Some(entry.log_id));
        let append = AppendEntriesRequest { vote, prev_log_id: after, entries, leader_commit };
        Ok(Kind::Entries(message::append_to_wire(&append)))
    }

    /// Returns `after`, or `None` if the cluster has lost that entry (see [`super::rollback`]), so that the edge needs the
    /// whole state. Fails until that state has a higher index, since the log of the edge cannot go back.
    async fn usable_base(
        &self,
        after: Option<LogId>,
        log_time_ms: Option<u64>,
    ) -> Result<Option<LogId>, &'static str> {
        let Some(last) = after else { return Ok(None) };
        if !self.state.contradicts(last) && !self.is_rewritten(last, log_time_ms).await {
            Ok(after)
        } else if self.state.applied_index() > Some(last.index) {
            Ok(None)
        } else {
            Err("the edge has entries that the cluster lost")
        }
    }

    /// Whether an edge has another entry under the id `last`. The only voter of a cluster gives out the same ids again if
    /// its disk was rolled back, but at later times than the state of the edge has.
    async fn is_rewritten(&self, last: LogId, log_time_ms: Option<u64>) -> bool {
        let Some((index, written_ms)) = self.log.last_batch_time(last).await else { return false };
        // A repair of the time leaves the state older than its own entry.
        let is_rewound = || {
            let rewind = self.state.reader().ok().and_then(|view| state::last_rewind(&view).ok()?);
            rewind.is_some_and(|rewind| rewind.index >= index)
        };
        log_time_ms.is_some_and(|log_time_ms| log_time_ms < written_ms)
            && self.state.applied_index() >= Some(index)
            && !is_rewound()
    }

    /// Waits for an entry later than `after`. Ends early if this node loses its leader, so that the edge tries another.
    async fn wait_for_entries(&self, after: Option<LogId>, deadline: Instant) {
        let (mut applied, waiting) =
            (self.state.apply_notifier.applied(), Arc::clone(&self.waiting_requests));
        while *applied.borrow() <= after && Instant::now() < deadline {
            let check_at = deadline.min(Instant::now() + LEARNER_HEARTBEAT_INTERVAL);
            if tokio::time::timeout_at(check_at, applied.wait_for(|applied| *applied > after)).await.is_ok() {
                let requests = u32::try_from(Arc::strong_count(&waiting)).unwrap_or(u32::MAX);
                return tokio::time::sleep(
                    REPLY_DELAY_PER_EDGE.saturating_mul(requests).min(MAX_REPLY_DELAY),
                )
                .await;
            }
            let is_stuck = self.state.space().is_exhausted() || self.state.divergence.get().is_some();
            if is_stuck || self.transport.leader_fault().is_some() || self.transport.is_leader_silent() {
                return;
            }
        }
    }

    /// Returns the next chunk for an edge that may access only some repositories. The chunks have its part of the
    /// state, or the changes of that part since the entry `after`.
    async fn next_filtered_chunk(
        &self,
        vote: Vote,
        edge: NodeId,
        record: NodeRecord,
        after: Option<LogId>,
        request: &wire::FollowRequest,
    ) -> Result<Kind, &'static str> {
        let transfer = self.transfers.lock().remove(&edge);
        let (header, file) = match transfer {
            Some(transfer) if transfer.header.id == request.snapshot_id => (transfer.header, transfer.file),
            _ => {
                let state = self.state.clone();
                let _permit = self.snapshot_slots.acquire().await;
                let snapshot = environment::blocking(move || state.filtered_snapshot(&record, after)).await;
                let (header, file) = snapshot.ok().and_then(Result::ok).ok_or(UNREADABLE)?;
                (header, Arc::new(file))
            }
        };
        let chunk = next_chunk(vote, &header, &file, request).await?;
        // Kept even after the last chunk, which may be lost on the way.
        self.transfers.lock().insert(edge, EdgeTransfer { header, file, used: Instant::now() });
        Ok(chunk)
    }

    /// Deletes transfers that have been idle for too long.
    pub(crate) fn expire(&self) {
        self.transfers.lock().retain(|_, transfer| transfer.used.elapsed() < TRANSFER_TTL);
    }

    /// Returns the next chunk of the whole state, for an edge that lacks purged entries.
    async fn next_snapshot_chunk(
        &self,
        vote: Vote,
        request: &wire::FollowRequest,
    ) -> Result<Kind, &'static str> {
        let outgoing = &self.state.outgoing;
        let (header, file) = {
            let _guard = self.snapshot_lock.lock().await;
            // A snapshot for other nodes can be older than an edge whose entries the cluster lost.
            outgoing.clear_up_to(request.after.map(|after| after.index));
            let snapshot = self.state.clone().get_current_snapshot().await.map_err(|_| UNREADABLE)?;
            let snapshot = snapshot.ok_or("this node has no state yet")?;
            let header = SnapshotHeader::whole(snapshot.meta.clone());
            (header, outgoing.file(snapshot).await.map_err(|_| UNREADABLE)?)
        };
        outgoing.touch();
        next_chunk(vote, &header, &file, request).await
    }
}

/// Returns the chunk that follows the bytes that the edge has; the first chunk if these are of another snapshot.
async fn next_chunk(
    vote: Vote,
    header: &SnapshotHeader,
    file: &Arc<SnapshotFile>,
    request: &wire::FollowRequest,
) -> Result<Kind, &'static str> {
    let size = file.size().map_err(|_| UNREADABLE)?;
    let is_same = request.snapshot_id == header.id && request.received < size;
    let offset = if is_same { request.received } else { 0 };
    let data = snapshot_sender::read_chunk(file, offset, MAX_REPLY_BYTES as usize).await;
    let data = data.map_err(|_| UNREADABLE)?;
    Ok(Kind::SnapshotChunk(snapshot_sender::chunk(vote, header, size, offset, data)))
}
