//! Commits one batch of commands: writes them to the log if this node leads, or sends them to the leader.
//!
//! No command is executed twice. A request without a reply is repeated once with the same id, which the leader
//! recognizes: see [`super::repeats`]. Apart from that, a command is sent again only if the previous attempt certainly
//! had no effect: see [`unanswered`].

use std::time::Duration;

use cluster_core::command::{Batch, Command};
use cluster_core::state;
use cluster_core::state::rewind::MIN_REWIND_MS;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::rt::WatchReceiver as _;
use proto::wire::raft as wire;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::Unavailable;
use super::leader::{Leader, LeaderCallError, RaftContext};
use super::message::{self, ReplyKind, RequestKind};
use super::propose::{
    Committed, PROPOSE_TIMEOUT, Proposal, ProposalSource, ProposeError, ProposeResult, UNKNOWN_OUTCOME,
    earliest_deadline, expire,
};
use super::{majority_clock, unanswered};
use crate::raft::transport::Member;
use crate::storage::{EncodedBatch, TypeConfig};
use crate::{environment, raft};

/// 2020-01-01. An earlier time means that the clock was never set.
const MIN_CLOCK_MS: u64 = 1_577_836_800_000;
/// Longest time that commands collect behind an entry that is not committed. So several entries are in flight between
/// regions and on slow disks. In one data centre, more and smaller entries would only cost processor time.
const MAX_BATCH_TIME: Duration = Duration::from_millis(20);

const NO_LEADER: ProposeError = ProposeError::Unavailable(Unavailable::NoLeader);

/// Commits the batch and completes every proposal in it, at the latest when it reaches its deadline. Drops `slot` when
/// the next batch may begin.
pub(super) async fn commit(group: RaftContext, mut proposals: Vec<Proposal>, slot: OwnedSemaphorePermit) {
    let mut slot = Some(slot);
    let _awaited = unanswered::await_outcomes(&group, &proposals);
    loop {
        // The term is read after the leader, so that it is not older than the leader's.
        let (leader, term) = (group.leader(), group.term());
        proposals = refuse_unsupported(&group, proposals);
        proposals = refuse_forwarded(proposals, leader == Leader::ThisNode, term);
        let Some(deadline) = earliest_deadline(&proposals) else { return };
        // After this time, the outcome is looked up in the log: see [`unanswered`].
        let answer_deadline = deadline.min(Instant::now() + PROPOSE_TIMEOUT);
        let results = match leader {
            Leader::ThisNode => Some(write_entry(&group, &proposals, answer_deadline, &mut slot).await),
            Leader::OtherNode(leader) => {
                let request = propose_request(&group, term, &proposals);
                let id = request.id;
                match forward_to_leader(&group, &leader, request, &proposals, answer_deadline).await {
                    Ok(results) => Some(results),
                    Err(LeaderCallError::NotExecuted) => None,
                    Err(LeaderCallError::NoReply) => {
                        drop(slot.take());
                        let repeated = repeat_request(&group, &leader, term, id, &proposals).await;
                        Some(repeated.unwrap_or_else(|| vec![Err(UNKNOWN_OUTCOME); proposals.len()]))
                    }
                }
            }
            Leader::Unknown => None,
        };
        if let Some(results) = results {
            let (unanswered, not_executed) = complete(proposals, results);
            if !unanswered.is_empty() {
                // Their outcome may not be known before their deadlines.
                drop(slot.take());
            }
            proposals = unanswered::complete_from_log(&group, term, unanswered).await;
            proposals.extend(not_executed);
        }
        if !proposals.is_empty() && !group.wait_for_retry(deadline).await {
            let stopped = group.raft.metrics().borrow_watched().running_state.clone().err();
            if let Some(fatal) = stopped {
                let error = error_from_fatal(fatal);
                return proposals.into_iter().for_each(|proposal| proposal.complete(Err(error.clone())));
            }
            proposals = expire(proposals, &NO_LEADER);
        }
    }
}

/// Refuses commands that some nodes do not support yet, since an entry with them would stop those nodes. Returns the
/// other proposals. Their commands are checked again when they are applied.
fn refuse_unsupported(group: &RaftContext, proposals: Vec<Proposal>) -> Vec<Proposal> {
    let Some(level) = cluster_level(group) else { return proposals };
    let refusal = |command: &Command| state::refuse_unsupported(command, level);
    let refuse_if_unsupported = |proposal: Proposal| match proposal.command.as_ref().and_then(refusal) {
        Some(response) => {
            let index = group.state.applied_index().unwrap_or(0);
            proposal.complete(Ok(Committed { index, response: Some(response) }));
            None
        }
        None => Some(proposal),
    };
    proposals.into_iter().filter_map(refuse_if_unsupported).collect()
}

fn cluster_level(group: &RaftContext) -> Option<u32> {
    state::node::level(&group.state.reader().ok()?).ok()
}

/// Refuses proposals that other nodes sent, unless this node leads in the term that they expect. Their senders look for
/// the leader themselves. Returns the other proposals.
fn refuse_forwarded(proposals: Vec<Proposal>, is_leader: bool, current_term: u64) -> Vec<Proposal> {
    let is_misdirected = |proposal: &Proposal| match proposal.source {
        ProposalSource::ThisNode => false,
        ProposalSource::OtherNode { term, .. } => !is_leader || (term != 0 && term != current_term),
    };
    let (refused, accepted): (Vec<_>, Vec<_>) = proposals.into_iter().partition(is_misdirected);
    refused.into_iter().for_each(|proposal| proposal.complete(Err(NO_LEADER)));
    accepted
}

/// Passes on the results. Returns this node's proposals without a known outcome, and those that were not executed.
fn complete(proposals: Vec<Proposal>, results: Vec<ProposeResult>) -> (Vec<Proposal>, Vec<Proposal>) {
    let (mut unanswered, mut not_executed) = (Vec::new(), Vec::new());
    for (proposal, result) in proposals.into_iter().zip(results) {
        match result {
            Err(ProposeError::Unavailable(reason)) if proposal.source == ProposalSource::ThisNode => {
                match reason {
                    Unavailable::TimedOut => unanswered.push(proposal),
                    Unavailable::NoLeader => not_executed.push(proposal),
                    Unavailable::Stopping | Unavailable::Overloaded => proposal.complete(result),
                }
            }
            result => proposal.complete(result),
        }
    }
    (unanswered, not_executed)
}

/// Returns the commands of the proposals, without ticks.
fn commands(proposals: &[Proposal]) -> Vec<&Command> {
    proposals.iter().filter_map(|proposal| proposal.command.as_ref()).collect()
}

/// Returns the ids of the proposals' commands, without ticks.
fn command_ids(proposals: &[Proposal]) -> Vec<u64> {
    proposals.iter().filter(|proposal| proposal.command.is_some()).map(|proposal| proposal.id).collect()
}

/// Writes the commands as one log entry, and waits until it is applied. Drops `slot` at the next commit,
/// or after [`MAX_BATCH_TIME`].
async fn write_entry(
    group: &RaftContext,
    proposals: &[Proposal],
    deadline: Instant,
    slot: &mut Option<OwnedSemaphorePermit>,
) -> Vec<ProposeResult> {
    let all = |error: ProposeError| vec![Err(error); proposals.len()];
    let (time_ms, may_rewind) = match entry_time(group, deadline).await {
        Ok(time) => time,
        Err(error) => return all(error),
    };
    let batch = Batch::encode_commands(time_ms, &commands(proposals), cluster_level(group));
    let encoded = EncodedBatch::with_command_ids(batch, command_ids(proposals));
    let mut apply_starts = group.state.apply_notifier.apply_starts();
    let write = tokio::time::timeout_at(deadline, group.raft.client_write(encoded));
    tokio::pin!(write);
    let written = tokio::select! {
        biased;
        written = &mut write => written,
        _ = tokio::time::timeout(MAX_BATCH_TIME, apply_starts.changed()), if !may_rewind => {
            drop(slot.take());
            write.await
        }
    };
    match written {
        Ok(Ok(written)) => {
            let (index, mut responses) = (written.log_id.index, written.data.into_iter());
            let mut result = |proposal: &Proposal| {
                let response = proposal.command.as_ref().and_then(|_| responses.next());
                Ok(Committed { index, response })
            };
            proposals.iter().map(&mut result).collect()
        }
        // Nothing was written: this node no longer leads, or has not heard from a quorum within its lease.
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => all(NO_LEADER),
        // Some nodes may have the entry, so the outcome is unknown.
        Ok(Err(RaftError::APIError(_))) | Err(_) => all(UNKNOWN_OUTCOME),
        Ok(Err(RaftError::Fatal(fatal))) => all(error_from_fatal(fatal)),
    }
}

/// Returns the time of the next entry, and whether the log time is so far ahead that the entry may set it back.
async fn entry_time(group: &RaftContext, deadline: Instant) -> Result<(u64, bool), ProposeError> {
    let mut log_ms = group.log_time();
    let now_ms = majority_clock::now(group, log_ms).ms();
    let may_rewind = log_ms.saturating_sub(now_ms) >= MIN_REWIND_MS;
    if may_rewind {
        // The last entry may set the log time back. This one must not bring the old time again.
        let _ = tokio::time::timeout_at(deadline, raft::read_index(&group.raft, &group.transport)).await;
        log_ms = group.log_time();
    }
    if now_ms < MIN_CLOCK_MS {
        return Err(if clock_ms(group).is_none() { ProposeError::ClockInvalid } else { NO_LEADER });
    }
    Ok((group.log_clock.next_ms(now_ms, log_ms), may_rewind))
}

/// Returns the request that passes the proposals to the leader of `term`.
fn propose_request(group: &RaftContext, term: u64, proposals: &[Proposal]) -> wire::Propose {
    let commands = commands(proposals);
    wire::Propose {
        batch: Batch::encode_commands(clock_ms(group).unwrap_or(0), &commands, None),
        // One tick serves all ticks of the batch: the leader only has to read its clock after they were proposed.
        tick: commands.is_empty(),
        command_ids: command_ids(proposals),
        term,
        id: environment::random_number(),
        is_repeat: false,
    }
}

/// Sends `request` to the leader, and returns the results of its proposals.
async fn forward_to_leader(
    group: &RaftContext,
    leader: &Member,
    request: wire::Propose,
    proposals: &[Proposal],
    deadline: Instant,
) -> Result<Vec<ProposeResult>, LeaderCallError> {
    let expected = request.command_ids.len().max(1);
    let timeout = deadline.saturating_duration_since(Instant::now());
    let reply = group.call_leader(leader, RequestKind::Propose(request), timeout).await?;
    let ReplyKind::Proposed(proposed) = reply else { return Err(LeaderCallError::NoReply) };
    let results: Vec<_> = proposed.answers.into_iter().map(message::result_from_wire).collect();
    if results.len() != expected {
        return Err(LeaderCallError::NoReply);
    }
    let is_refused =
        |result: &ProposeResult| matches!(result, Err(ProposeError::Unavailable(Unavailable::NoLeader)));
    if results.iter().all(is_refused) {
        return Err(LeaderCallError::NotExecuted);
    }
    let last = results.iter().flatten().map(|committed| committed.index).max();
    if last.is_some() {
        // A client that writes through this node can then read its write here.
        let timeout = deadline.saturating_duration_since(Instant::now());
        let _ = group.raft.wait(Some(timeout)).applied_index_at_least(last, "a forwarded command").await;
    }
    // A tick in a batch of commands shares the outcome of their entry.
    let tick_result = results[0].clone().map(|committed| Committed { response: None, ..committed });
    let mut results = results.into_iter();
    let mut result = |proposal: &Proposal| match proposal.command {
        Some(_) => results.next().unwrap_or(Err(UNKNOWN_OUTCOME)),
        None => tick_result.clone(),
    };
    Ok(proposals.iter().map(&mut result).collect())
}

/// Repeats the request `id`, which got no reply, if the term is still `term` and a proposal still waits. `None`: no
/// results are known. A refusal of the repeat says nothing about the first request.
async fn repeat_request(
    group: &RaftContext,
    leader: &Member,
    term: u64,
    id: u64,
    proposals: &[Proposal],
) -> Option<Vec<ProposeResult>> {
    let (now, latest) = (Instant::now(), proposals.iter().map(|proposal| proposal.deadline).max()?);
    if group.term() != term || latest <= now {
        return None;
    }
    let request = wire::Propose { id, is_repeat: true, ..propose_request(group, term, proposals) };
    forward_to_leader(group, leader, request, proposals, latest.min(now + PROPOSE_TIMEOUT)).await.ok()
}

/// Wall clock of this node in milliseconds since 1970; `None` if it is before [`MIN_CLOCK_MS`].
fn clock_ms(group: &RaftContext) -> Option<u64> {
    environment::clock_ms(group.node).filter(|now| *now >= MIN_CLOCK_MS)
}

fn error_from_fatal(fatal: Fatal<TypeConfig>) -> ProposeError {
    match fatal {
        Fatal::Stopped => ProposeError::Unavailable(Unavailable::Stopping),
        fatal => ProposeError::StorageFailed(std::sync::Arc::new(fatal)),
    }
}
