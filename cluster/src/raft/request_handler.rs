//! Answers requests of the protocol `raft` from other nodes. Any bytes get a reply, in bounded time and memory.
//!
//! A sender speaks only for itself: a request that names another node as leader or candidate is refused. While there
//! is a leader, a node that is not a voter cannot raise the term. All requests of edges are refused. The transport
//! decides which nodes are members.

use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest};
use openraft::rt::WatchReceiver as _;
use proto::identity::NodeId;
use proto::wire::raft as wire;

use super::config::Raft;
use super::edge_log_sender::EdgeLogSender;
use super::message::{self, ReplyKind, RequestKind};
use super::monitor::has_leader;
use super::rollback::RollbackGuard;
use super::snapshot_receiver::IncomingSnapshot;
use crate::environment;
use crate::storage::{StateStore, TypeConfig, Vote};

#[derive(Debug)]
pub(crate) struct RaftRequestHandler {
    pub(crate) node: u64,
    pub(crate) state: StateStore,
    pub(crate) rollback_guard: Arc<RollbackGuard>,
    pub(crate) incoming: IncomingSnapshot,
    pub(crate) edge_log_sender: EdgeLogSender,
}

type ReplyResult = Result<ReplyKind, &'static str>;

const INVALID_REQUEST: &str = "the request is invalid";
const WRONG_SENDER: &str = "the request names another node as its sender";
const SENDER_IS_EDGE: &str = "an edge neither leads nor votes";
const UNSUPPORTED_ENTRY: &str = "the release of this node does not support an entry";
const LOW_DISK: &str = "the disk of this node is nearly full";
const STUCK_DISK: &str = "the disk of this node is full or does not respond";
const RAFT_STOPPED: &str = "this node is stopping or its storage failed";

impl RaftRequestHandler {
    /// Returns the reply to a request from the node `from`. Dropping the future can leave a snapshot half received,
    /// but changes nothing else.
    pub(crate) async fn handle_request(&self, raft: &Raft, from: NodeId, request: &[u8]) -> Vec<u8> {
        let reply = match message::decode_request(request) {
            // An edge only follows: even with a stolen key it must not unseat a leader or become one.
            Ok(_) if self.state.is_edge(from) => Err(SENDER_IS_EDGE),
            Ok((kind, incarnation)) => match self.rollback_guard.check_peer(from, incarnation) {
                Ok(()) => self.dispatch(raft, from.get(), kind).await,
                Err(reason) => Err(reason),
            },
            Err(reason) => Err(reason),
        };
        let reply = reply.unwrap_or_else(|reason| {
            tracing::debug!(node.id = %from, reason, "refused a Raft request");
            ReplyKind::Refused(wire::Refused { reason: reason.to_owned() })
        });
        let clock_ms = NodeId::new(self.node).and_then(environment::clock_ms).unwrap_or(0);
        message::encode_reply(reply, self.rollback_guard.incarnation, clock_ms, self.state.space().is_low())
    }

    async fn dispatch(&self, raft: &Raft, from: u64, kind: RequestKind) -> ReplyResult {
        match kind {
            RequestKind::Append(append) => {
                let request = message::append_from_wire(append).ok_or(INVALID_REQUEST)?;
                self.append(raft, from, request).await
            }
            RequestKind::Vote(ballot) => {
                let request = message::ballot_from_wire(ballot).ok_or(INVALID_REQUEST)?;
                self.vote(raft, from, request).await
            }
            RequestKind::PreVote(ballot) => {
                let request = message::ballot_from_wire(ballot).ok_or(INVALID_REQUEST)?;
                self.pre_vote(raft, from, request).await
            }
            RequestKind::SnapshotChunk(chunk) => {
                let (chunk, data) = message::chunk_from_wire(chunk).ok_or(INVALID_REQUEST)?;
                check_sender(from, chunk.vote.leader_id.node_id)?;
                self.check_may_lead(raft, from).await?;
                self.rollback_guard.check_log_ids(chunk.vote, chunk.header.meta.last_log_id)?;
                let reply = self.incoming.receive_chunk(raft, &self.state, chunk, data).await?;
                Ok(ReplyKind::SnapshotChunk(reply))
            }
            RequestKind::StandForElection(request) => {
                let vote = request.vote.and_then(message::vote_from_wire).ok_or(INVALID_REQUEST)?;
                self.take_over(raft, from, vote).await
            }
        }
    }

    async fn append(&self, raft: &Raft, from: u64, request: AppendEntriesRequest<TypeConfig>) -> ReplyResult {
        check_sender(from, request.vote.leader_id.node_id)?;
        if !request.vote.committed {
            return Err(INVALID_REQUEST);
        }
        self.check_may_lead(raft, from).await?;
        // Otherwise the leader would count this node for its quorum, and edges would go on following it.
        if self.state.log.is_stuck() {
            return Err(STUCK_DISK);
        }
        self.rollback_guard.check_append(&request).await?;
        let response = match self.rollback_guard.later_vote(request.vote) {
            Some(later) => Err(AppendError::HigherVote(later)),
            None => self.append_to_log(raft, request).await?,
        };
        Ok(ReplyKind::Append(message::appended_to_wire(&response)))
    }

    /// Passes entries to Raft: those of a leader or, on an edge, those that another node has applied.
    pub(super) async fn append_to_log(
        &self,
        raft: &Raft,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, &'static str> {
        let release = &self.state.release;
        // Applying such an entry would stop Raft, and again at every start. So it never enters the log.
        if let Some((index, error)) = message::first_unsupported(release.levels, &request.entries) {
            release.record_unsupported(index, &error);
            return Err(UNSUPPORTED_ENTRY);
        }
        raft.append_entries(request).await.map_err(|_| RAFT_STOPPED)
    }

    async fn vote(&self, raft: &Raft, from: u64, request: VoteRequest<TypeConfig>) -> ReplyResult {
        check_sender(from, request.vote.leader_id.node_id)?;
        self.check_may_lead(raft, from).await?;
        let response = raft.vote(request).await.map_err(|_| RAFT_STOPPED)?;
        Ok(ReplyKind::Vote(message::ballot_reply_to_wire(&response)))
    }

    async fn pre_vote(&self, raft: &Raft, from: u64, mut request: VoteRequest<TypeConfig>) -> ReplyResult {
        check_sender(from, request.vote.leader_id.node_id)?;
        // The reply has no term, so a sender that is refused for its old term would never catch up. It does so in the
        // election.
        request.vote = Vote::new(self.state.log.vote().map_or(0, |vote| vote.leader_id.term) + 1, from);
        let would_grant = raft.pre_vote(request).await.map_err(|_| RAFT_STOPPED)?.vote_granted;
        Ok(ReplyKind::PreVote(wire::PreVoteReply { would_grant }))
    }

    /// Starts an election because the leader with this vote asks for it.
    async fn take_over(&self, raft: &Raft, from: u64, vote: Vote) -> ReplyResult {
        check_sender(from, vote.leader_id.node_id)?;
        if self.state.space().is_low() {
            return Err(LOW_DISK);
        }
        if !vote.committed || self.state.log.vote() != Some(vote) {
            return Err("only the leader can transfer its leadership");
        }
        let started = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, self.node, None)).await;
        started.map_err(|_| RAFT_STOPPED)?.map_err(|_| "another election has begun")?;
        Ok(ReplyKind::StandForElection(wire::StandForElectionReply {}))
    }

    /// Refuses a sender that neither leads nor votes, while another node leads. Without a leader the sender is
    /// accepted, since it may have become a voter while this node was offline.
    async fn check_may_lead(&self, raft: &Raft, from: u64) -> Result<(), &'static str> {
        let (is_leader, is_voter) = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let is_voter = metrics.membership_config.voter_ids().any(|voter| voter == from);
            (metrics.current_leader == Some(from), is_voter)
        };
        if is_leader || is_voter || !has_leader(raft, self.node).await {
            return Ok(());
        }
        Err("the sender is not a voter, and another node leads")
    }
}

fn check_sender(from: u64, sender: u64) -> Result<(), &'static str> {
    if from == sender { Ok(()) } else { Err(WRONG_SENDER) }
}

#[cfg(test)]
#[path = "request_handler_test.rs"]
mod tests;
