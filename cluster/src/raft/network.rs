//! Sends Raft's requests over a [`TransportHandle`].
//!
//! openraft waits [`REQUEST_TIMEOUT`] for a reply, then sends the request again. A large entry may take longer over a
//! slow link. So a request in progress is not cancelled: its repetition waits for the same reply, even if it has gained
//! newer entries. Meanwhile, empty requests keep the follower from starting an election.

use std::future::Future;
use std::time::Duration;

use openraft::BasicNode;
use openraft::error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{Entry, EntryPayload, LogId, Snapshot, Vote};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::call::{CallError, call};
use super::config::{HEARTBEAT_INTERVAL, LEARNER_HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use super::election::LeadershipTransfer;
use super::message::{self, ElectionReason, ReplyKind, RequestKind};
use super::snapshot_sender;
use super::transport::{Member, TransportError, TransportHandle};
use crate::storage::{LogStore, OutgoingSnapshot, TypeConfig};

/// Timeout of a request with entries, without the extra time for their size. A lost request is repeated after this
/// time.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Slowest link that can carry large entries, in bytes per second.
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// Time before a retry to reach an unreachable node.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Creates a [`MemberClient`] for each member.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) transport: TransportHandle,
    pub(crate) log: LogStore,
    pub(crate) outgoing: OutgoingSnapshot,
    pub(crate) leadership_transfer: LeadershipTransfer,
}

#[derive(Debug)]
pub(crate) struct MemberClient {
    id: u64,
    /// `None`: the id is not a valid node id.
    member: Option<Member>,
    network: Network,
    pending_append: Option<PendingAppend>,
    /// Content and time of the last successful heartbeat.
    last_heartbeat: Option<(HeartbeatContent, Instant)>,
}

/// Content of a request without entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeartbeatContent {
    vote: Vote<u64>,
    last_entry: Option<LogId<u64>>,
    committed: Option<LogId<u64>>,
}

type AppendResult = Result<AppendEntriesResponse<u64>, CallError>;

#[derive(Debug)]
struct PendingAppend {
    key: EntriesKey,
    reply: AbortOnDropHandle<AppendResult>,
}

/// Identifies the entries in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
struct EntriesKey {
    vote: Vote<u64>,
    previous: Option<LogId<u64>>,
    last: LogId<u64>,
}

impl EntriesKey {
    /// Whether `other` begins with these entries. The log of one leader only grows.
    fn is_prefix_of(&self, other: &Self) -> bool {
        self.vote == other.vote && self.previous == other.previous && self.last <= other.last
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        MemberClient {
            id: target,
            member: Member::from_raft(target, node),
            network: self.clone(),
            pending_append: None,
            last_heartbeat: None,
        }
    }
}

async fn append(
    transport: TransportHandle,
    to: Member,
    request: AppendEntriesRequest<TypeConfig>,
    timeout: Duration,
) -> AppendResult {
    let kind = RequestKind::Append(message::append_to_wire(&request));
    match call(&transport, &to, kind, timeout).await? {
        ReplyKind::Append(appended) => {
            message::appended_from_wire(appended, &request).ok_or(CallError::InvalidReply)
        }
        _ => Err(CallError::InvalidReply),
    }
}

impl MemberClient {
    fn member(&self) -> Result<Member, CallError> {
        Ok(self.member.clone().ok_or(TransportError::Unreachable)?)
    }

    /// Starts the request, or continues to wait for an earlier one with its first entries.
    fn start_append(
        &mut self,
        key: EntriesKey,
        request: AppendEntriesRequest<TypeConfig>,
        to: Member,
    ) -> &mut PendingAppend {
        let pending = self.pending_append.take().filter(|pending| pending.key.is_prefix_of(&key));
        let pending = pending.unwrap_or_else(|| {
            let timeout = APPEND_TIMEOUT + Duration::from_secs(size_of(&request) / MIN_BYTES_PER_SECOND);
            let task = tokio::spawn(append(self.network.transport.clone(), to, request, timeout));
            PendingAppend { key, reply: AbortOnDropHandle::new(task) }
        });
        self.pending_append.insert(pending)
    }

    /// Sends a request without entries. A learner gets it only if the content is new or [`LEARNER_HEARTBEAT_INTERVAL`]
    /// has passed.
    async fn send_heartbeat(
        &mut self,
        to: Member,
        request: AppendEntriesRequest<TypeConfig>,
        ttl: Duration,
    ) -> AppendResult {
        let content = HeartbeatContent {
            vote: request.vote,
            last_entry: request.prev_log_id,
            committed: request.leader_commit,
        };
        let is_recent = self
            .last_heartbeat
            .is_some_and(|(last, time)| last == content && time.elapsed() < LEARNER_HEARTBEAT_INTERVAL);
        if is_recent && !self.network.transport.quorum_check.is_voter(self.id) {
            return Ok(AppendEntriesResponse::Success);
        }
        let reply = append(self.network.transport.clone(), to, request, ttl).await;
        self.last_heartbeat =
            matches!(reply, Ok(AppendEntriesResponse::Success)).then(|| (content, Instant::now()));
        reply
    }
}

/// Total bytes of the commands in the request.
fn size_of(request: &AppendEntriesRequest<TypeConfig>) -> u64 {
    let size = |entry: &Entry<TypeConfig>| match &entry.payload {
        EntryPayload::Normal(batch) => batch.0.len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    request.entries.iter().map(size).sum()
}

impl RaftNetwork<TypeConfig> for MemberClient {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        let to = self.member()?;
        let Network { transport, log, .. } = self.network.clone();
        if !transport.quorum_check.may_send(self.id, Instant::now()) {
            return Err(CallError::from(TransportError::Unreachable).into());
        }
        if let Some(committed) = request.leader_commit.filter(|_| request.entries.is_empty()) {
            // Waits a moment for this disk, so that the follower learns of the commit early.
            let _ = tokio::time::timeout(HEARTBEAT_INTERVAL, log.wait_until_on_disk(committed.index)).await;
        }
        request.leader_commit = log.committed_on_disk(request.leader_commit);
        let Some(last) = request.entries.last().map(|entry| entry.log_id) else {
            return Ok(self.send_heartbeat(to, request, option.hard_ttl()).await?);
        };
        let key = EntriesKey { vote: request.vote, previous: request.prev_log_id, last };
        // A heartbeat of the same leader, without entries or positions in the log.
        let heartbeat = AppendEntriesRequest {
            vote: request.vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let pending = self.start_append(key, request, to.clone());
        let last_sent = pending.key.last;
        // Heartbeats during the wait. Their replies are ignored.
        let mut heartbeats = JoinSet::new();
        let reply = loop {
            match tokio::time::timeout(HEARTBEAT_INTERVAL, &mut pending.reply).await {
                Ok(reply) => break reply,
                Err(_) if transport.quorum_check.is_silent() => {}
                Err(_) => {
                    heartbeats.spawn(append(
                        transport.clone(),
                        to.clone(),
                        heartbeat.clone(),
                        REQUEST_TIMEOUT,
                    ));
                }
            }
        };
        // Cancelling them would close their streams, which the transport can use again.
        heartbeats.detach_all();
        self.pending_append = None;
        match reply {
            // A retry would panic again, while the node looked healthy.
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Ok(Ok(AppendEntriesResponse::Success)) if last_sent < last => {
                Ok(AppendEntriesResponse::PartialSuccess(Some(last_sent)))
            }
            reply => Ok(reply.unwrap_or(Err(TransportError::NoReply.into()))?),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        let to = self.member()?;
        let reason = if self.network.leadership_transfer.is_in_progress() {
            ElectionReason::LeadershipTransfer
        } else {
            ElectionReason::NoLeader
        };
        let kind = RequestKind::Vote(message::ballot_to_wire(&request, reason));
        let reply = call(&self.network.transport, &to, kind, option.hard_ttl()).await?;
        let ReplyKind::Vote(reply) = reply else { return Err(CallError::InvalidReply.into()) };
        Ok(message::ballot_reply_from_wire(reply).ok_or(CallError::InvalidReply)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let (to, Network { transport, outgoing, .. }) = (self.member()?, &self.network);
        tracing::info!(node.id = %to.node, snapshot = %snapshot.meta.snapshot_id, "sending a snapshot");
        tokio::select! {
            biased;
            response = snapshot_sender::send_snapshot(transport, outgoing, &to, vote, snapshot) => response,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRY_DELAY))
    }
}
