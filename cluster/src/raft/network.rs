//! Sends Raft's requests over a [`TransportHandle`].

use std::future::Future;
use std::time::Duration;

use openraft::BasicNode;
use openraft::EntryPayload;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use tokio::time::Instant;

use super::call::{CallError, append, call};
use super::config::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use super::heartbeat::HeartbeatSender;
use super::message::{self, ReplyKind, RequestKind};
use super::snapshot_sender;
use super::transport::{Member, TransportError, TransportHandle};
use crate::storage::{Entry, LogStore, OutgoingSnapshot, Snapshot, StateSnapshot, TypeConfig, Vote};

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
}

#[derive(Debug)]
pub(crate) struct MemberClient {
    id: u64,
    /// `None`: the id is not a valid node id.
    member: Option<Member>,
    network: Network,
    /// `Some`: openraft sends only heartbeats through this client.
    heartbeats: Option<HeartbeatSender>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        MemberClient {
            id: target,
            member: Member::from_raft(target, node),
            network: self.clone(),
            heartbeats: None,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> MemberClient {
        MemberClient { heartbeats: Some(HeartbeatSender::default()), ..self.new_client(target, node).await }
    }
}

impl MemberClient {
    fn member(&self) -> Result<Member, CallError> {
        Ok(self.member.clone().ok_or(TransportError::Unreachable)?)
    }
}

/// Total bytes of the commands in the request.
fn size_of(request: &AppendEntriesRequest<TypeConfig>) -> u64 {
    let size = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(batch) => batch.0.len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    request.entries.iter().map(size).sum()
}

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = StateSnapshot;

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.member()?;
        let Network { transport, log, .. } = &self.network;
        if !transport.quorum_check.may_send(self.id, Instant::now()) {
            return Err(CallError::from(TransportError::Unreachable).into());
        }
        if let Some(heartbeats) = &mut self.heartbeats {
            request.leader_commit = log.committed_on_disk(request.leader_commit);
            return Ok(heartbeats.send(transport, to, request).await?);
        }
        if let Some(committed) = request.leader_commit.filter(|_| request.entries.is_empty()) {
            // Waits a moment for this disk, so that the follower learns of the commit early.
            let _ = tokio::time::timeout(HEARTBEAT_INTERVAL, log.wait_until_on_disk(committed.index)).await;
        }
        request.leader_commit = log.committed_on_disk(request.leader_commit);
        let timeout = if request.entries.is_empty() {
            REQUEST_TIMEOUT
        } else {
            APPEND_TIMEOUT + Duration::from_secs(size_of(&request) / MIN_BYTES_PER_SECOND)
        };
        Ok(append(transport.clone(), to, request, timeout).await?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.member()?;
        let kind = RequestKind::Vote(message::ballot_to_wire(&request));
        let reply = call(&self.network.transport, &to, kind, option.hard_ttl()).await?;
        let ReplyKind::Vote(reply) = reply else { return Err(CallError::InvalidReply.into()) };
        Ok(message::ballot_reply_from_wire(reply).ok_or(CallError::InvalidReply)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (to, Network { transport, outgoing, .. }) = (self.member()?, &self.network);
        tokio::select! {
            biased;
            response = snapshot_sender::send_snapshot(transport, outgoing, &to, vote, snapshot) => response,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }
}
