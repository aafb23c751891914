//! Sends Raft's requests over a [`TransportHandle`].

use std::future::Future;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use openraft::BasicNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use proto::wire::raft as wire;

use super::call::{CallError, call};
use super::config::{LEADER_LEASE, REQUEST_TIMEOUT};
use super::heartbeat::HeartbeatSender;
use super::message::{self, ReplyKind, RequestKind};
use super::transport::{Member, TransportError, TransportHandle};
use super::{replication, snapshot_sender};
use crate::storage::{OutgoingSnapshot, Snapshot, StateSnapshot, Storable as _, TypeConfig, Vote};

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Time before a retry to reach an unreachable node.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Creates a [`MemberClient`] for each member.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) transport: TransportHandle,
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

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = StateSnapshot;

    /// Gets only heartbeats: see [`Self::stream_append`].
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let (to, transport) = (self.member()?, &self.network.transport);
        let reply =
            self.heartbeats.get_or_insert_default().send(transport, to.clone(), request.clone()).await;
        Ok(replication::check_reply(transport, &to, &request, reply).await?)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.heartbeats.is_some() {
            return stream_append_sequential(self, requests, option);
        }
        let replicate = |to| replication::replicate(self.network.transport.clone(), to, requests.boxed());
        let replies = self.member().map(|to| replicate(to).err_into().boxed());
        std::future::ready(replies.map_err(Into::into)).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let kind = RequestKind::Vote(message::ballot_to_wire(&request));
        let reply = call(&self.network.transport, &self.member()?, kind, LEADER_LEASE).await?;
        let ReplyKind::Vote(reply) = reply else { return Err(CallError::InvalidReply.into()) };
        Ok(message::ballot_reply_from_wire(reply).ok_or(CallError::InvalidReply)?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let kind = RequestKind::PreVote(message::ballot_to_wire(&request));
        let reply = call(&self.network.transport, &self.member()?, kind, REQUEST_TIMEOUT).await?;
        let ReplyKind::PreVote(reply) = reply else { return Err(CallError::InvalidReply.into()) };
        // The reply has neither a vote nor a log position. Raft learns nothing from the lowest ones.
        Ok(VoteResponse::new(Vote::new(0, 0), None, reply.would_grant))
    }

    /// The message names neither the successor nor the last entry. So only the successor gets it, once it has that entry.
    /// The other voters learn of the transfer from its ballot.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        if *request.to_node_id() != self.id {
            return Ok(Ok(()));
        }
        let (to, transport, vote) = (self.member()?, &self.network.transport, *request.from_leader());
        let caught_up =
            transport.followers.wait_until_confirmed(self.id, vote, request.last_log_id().copied());
        tokio::time::timeout(LEADER_LEASE, caught_up)
            .await
            .map_err(|_| CallError::from(TransportError::NoReply))?;
        let kind = RequestKind::StandForElection(wire::StandForElection { vote: Some(vote.to_wire()) });
        call(transport, &to, kind, REQUEST_TIMEOUT).await.inspect_err(|error| {
            tracing::warn!(node.id = %to.node, %error, "could not transfer the leadership");
        })?;
        Ok(Ok(()))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (to, Network { transport, outgoing }) = (self.member()?, &self.network);
        let last = snapshot.meta.last_log_id;
        let response = tokio::select! {
            biased;
            response = snapshot_sender::send_snapshot(transport, outgoing, &to, vote, snapshot) => response?,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        transport.followers.record_confirmed(self.id, vote, last);
        Ok(response)
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }
}
