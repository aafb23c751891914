//! Answers requests of the protocol `metadata` from other nodes. Any bytes get a reply, in bounded time and memory.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster_core::access::edge_may_propose;
use cluster_core::command::Response;
use cluster_core::command::{Batch, Command};
use cluster_core::record::NodeKind;
use cluster_core::state;
use futures::future::join_all;
use openraft::rt::WatchReceiver as _;
use proto::identity::NodeId;
use proto::wire::raft as wire;

use super::leader::Leader;
use super::leader::LeaderCallError;
use super::low_disk::has_low_disk;
use super::message::{self, ReplyKind, RequestKind};
use super::propose::Committed;
use super::propose::{LEADER_CHANGE_TIMEOUT, MAX_COMMANDS, PROPOSE_TIMEOUT, ProposalSource};
use super::{Inner, ReadError, Unavailable, node_report, status};
use crate::raft::transport::Member;
use crate::storage::Storable as _;

/// Longest wait until this node and the edges that follow it have applied an entry that another node waits for.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(800);

const UNSUPPORTED_COMMAND: &str = "the request has a command that this release does not know";

/// Returns the reply to `request`. Dropping the future is safe, but the commands may still take effect.
pub(super) async fn handle_request(inner: &Inner, from: NodeId, request: &[u8]) -> Vec<u8> {
    let reply = match message::decode_request(request) {
        Ok(RequestKind::Propose(request)) => propose(inner, from, &request).await,
        Ok(RequestKind::ReadIndex(_)) => read_index(inner, from).await,
        Ok(RequestKind::Status(_)) => Ok(status_reply(inner, from)),
        Ok(RequestKind::CatchUp(request)) => wait_for_catch_up(inner, request.index).await,
        Err(reason) => Err(reason),
    };
    message::encode_reply(reply.unwrap_or_else(|reason| {
        tracing::debug!(node.id = %from, reason, "refused a metadata request");
        ReplyKind::Refused(wire::Refused { reason: reason.to_owned() })
    }))
}

fn not_leader(inner: &Inner) -> ReplyKind {
    let leader = inner.group.raft.metrics().borrow_watched().current_leader;
    ReplyKind::NotLeader(wire::NotLeader { leader: leader.unwrap_or(0) })
}

async fn propose(inner: &Inner, from: NodeId, request: &wire::Propose) -> Result<ReplyKind, &'static str> {
    let is_other_term = request.term != 0 && request.term != inner.group.term();
    let (leader, is_edge) = (inner.group.leader(), is_edge(inner, from));
    if !answers(inner, &leader, is_edge) || is_other_term || inner.stop.is_cancelled() {
        return Ok(not_leader(inner));
    }
    let levels = inner.state.release.levels;
    let commands = Batch::decode_as(levels, &request.batch).map_err(|_| UNSUPPORTED_COMMAND)?.commands;
    if commands.len() > MAX_COMMANDS || commands.is_empty() != request.tick {
        return Err("the request has no commands or too many");
    }
    if is_edge {
        let level = inner.state.reader().ok().and_then(|view| state::node::level(&view).ok());
        if !commands.iter().all(|command| edge_may_propose(from, level.unwrap_or(u32::MAX), command)) {
            tracing::warn!(node.id = %from, "refused a command that an edge may not propose");
            return Err("an edge may not propose this");
        }
        // The ids of edges are not kept, so that edges cannot fill this node's memory with them.
        if request.is_repeat {
            return Err("an edge may not repeat a request");
        }
        if inner.edge_traffic.absorb(&commands) {
            let answer =
                message::result_to_wire(Ok(Committed { index: 0, response: Some(Response::ImageChanged) }));
            return Ok(ReplyKind::Proposed(wire::Proposed { answers: vec![answer] }));
        }
        if let Leader::OtherNode(leader) = leader {
            return Ok(relay(inner, &leader, request).await);
        }
    } else if !inner.group.accepted_requests.accept(request, tokio::time::Instant::now()) {
        return Err("the request may have been accepted before");
    }
    let commands: Vec<Option<Command>> =
        if request.tick { vec![None] } else { commands.into_iter().map(Some).collect() };
    let ids = request.command_ids.iter().copied().chain(std::iter::repeat(0));
    let results = join_all(commands.into_iter().zip(ids).map(|(command, command_id)| {
        let source = ProposalSource::OtherNode { command_id, term: request.term };
        // The sender stops waiting for the reply sooner, but then looks for the command in the log for this long.
        inner.proposals.propose(command, source, LEADER_CHANGE_TIMEOUT)
    }));
    // These futures start and queue in order, so the commands of one sender keep their order. With tokio's cooperative
    // scheduling budget, the futures after about the 60th would start later and in reverse.
    let results = tokio::task::coop::unconstrained(results).await;
    let answers = results.into_iter().map(message::result_to_wire).collect();
    Ok(ReplyKind::Proposed(wire::Proposed { answers }))
}

/// Whether this node takes reads and commands. Every full node does so for edges, which may not reach the leader.
fn answers(inner: &Inner, leader: &Leader, is_for_edge: bool) -> bool {
    match leader {
        Leader::ThisNode => true,
        Leader::OtherNode(_) => is_for_edge && !is_edge(inner, inner.group.node),
        Leader::Unknown => false,
    }
}

/// Passes the checked commands of an edge on, with their ids and their term.
async fn relay(inner: &Inner, leader: &Member, request: &wire::Propose) -> ReplyKind {
    let request = RequestKind::Propose(wire::Propose { id: 0, ..request.clone() });
    match inner.group.call_leader(leader, request, PROPOSE_TIMEOUT).await {
        Ok(reply) => reply,
        Err(LeaderCallError::NotExecuted) => not_leader(inner),
        // Without answers, the outcome is unknown.
        Err(LeaderCallError::NoReply) => ReplyKind::Proposed(wire::Proposed::default()),
    }
}

/// Whether `node` may only propose commands about itself: an edge, or a removed node, which has no record. `false` if
/// the state cannot be read, since nothing can be committed then.
fn is_edge(inner: &Inner, node: NodeId) -> bool {
    let Ok(view) = inner.state.reader() else { return false };
    match state::node::node(&view, node) {
        Ok(Some(record)) => record.kind == NodeKind::Edge,
        // Before the first node record is written, every node has full rights.
        Ok(None) => state::node::nodes(&view).is_ok_and(|nodes| !nodes.is_empty()),
        Err(_) => false,
    }
}

async fn read_index(inner: &Inner, from: NodeId) -> Result<ReplyKind, &'static str> {
    let (leader, is_for_edge) = (inner.group.leader(), inner.members.borrow().edges.contains(&from));
    if !answers(inner, &leader, is_for_edge) {
        return Ok(not_leader(inner));
    }
    match inner.reads.confirm().await {
        Ok(index) => {
            let is_full = if leader == Leader::ThisNode {
                has_low_disk(&inner.group)
            } else {
                inner.group.is_leader_disk_low.load(Ordering::Relaxed)
            };
            let entry = inner.log.log_id(index).map(|log_id| log_id.to_wire());
            Ok(ReplyKind::ReadIndex(wire::ReadIndexReply { index, is_full, entry }))
        }
        Err(ReadError::Unavailable(Unavailable::Stopping)) => Ok(not_leader(inner)),
        Err(ReadError::Unavailable(_)) => Err("the leader has no quorum"),
        Err(ReadError::StorageFailed(_)) => Err("the storage of this node failed"),
    }
}

/// Waits until this node and the edges that follow it have applied the entry at `index`. 0: the last acknowledged
/// entry.
async fn wait_for_catch_up(inner: &Inner, index: u64) -> Result<ReplyKind, &'static str> {
    const BEHIND: &str = "this node is behind";
    let start = Instant::now();
    let index = match index {
        0 => inner.reads.confirm().await.map_err(|_| BEHIND)?,
        _ => index,
    };
    let mut applied = inner.state.apply_notifier.applied();
    let caught_up = applied.wait_for(|applied| applied.is_some_and(|last| last.index >= index));
    if !tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await.is_ok_and(|caught_up| caught_up.is_ok()) {
        return Err(BEHIND);
    }
    let timeout = CATCH_UP_TIMEOUT.saturating_sub(start.elapsed());
    let late = inner.raft_handler.edge_log_sender.edge_progress.late_edges(index, timeout).await;
    Ok(ReplyKind::CaughtUp(wire::CaughtUp { late_edges: late.into_iter().map(NodeId::get).collect() }))
}

fn status_reply(inner: &Inner, from: NodeId) -> ReplyKind {
    let status = status::status(inner);
    let log_time = inner.state.reader().ok().and_then(|view| state::log_time(&view).ok());
    let mut report = inner.own_report.lock().clone();
    if is_edge(inner, from) {
        // An edge may be limited to some repositories, and must not learn of other blobs.
        report.fetches.clear();
    }
    ReplyKind::Status(wire::StatusReply {
        node: status.node,
        leader: status.leader.unwrap_or(0),
        term: status.term,
        last_log_index: status.last_log_index,
        applied_index: status.applied_index,
        log_time_ms: log_time.unwrap_or(0),
        edge_progress: status::edge_positions(inner)
            .map(|(edge, applied_index)| wire::EdgeProgress { edge: edge.get(), applied_index })
            .collect(),
        report: Some(node_report::to_wire(report)),
        state_hash: inner.check_results.lock().newest_to_wire(),
    })
}
