//! Finds out whether commands were applied although the leader did not answer, mostly because it was killed.
//!
//! Once an entry of a later leader is committed, no further entry of the earlier leader can be. So as soon as this node
//! has applied such an entry, it knows which of its commands were applied, and can send the others again. The leader
//! refuses a request that arrives in another term than the sender expects.

use super::leader::RaftContext;
use super::propose::{Committed, Proposal, ProposalSource, UNKNOWN_OUTCOME, earliest_deadline, expire};
use crate::storage::{AwaitedGuard, CommandOutcome};

/// Watches the log for the commands of this node, until the guard is dropped.
pub(super) fn await_outcomes(group: &RaftContext, proposals: &[Proposal]) -> AwaitedGuard {
    let is_own = |proposal: &&Proposal| proposal.source == ProposalSource::ThisNode;
    let ids = proposals.iter().filter(is_own).map(|proposal| proposal.id);
    group.state.awaited_commands.begin(ids.collect())
}

/// Completes proposals that the leader of `term` did not answer, when their outcome is known or at their deadlines.
/// Returns those that were certainly not executed.
pub(super) async fn complete_from_log(
    group: &RaftContext,
    term: u64,
    mut proposals: Vec<Proposal>,
) -> Vec<Proposal> {
    let mut applied = group.state.apply_notifier.applied();
    loop {
        // Read before the outcomes are, so that they include all entries up to `last`.
        let last = *applied.borrow_and_update();
        proposals = complete_known(group, proposals);
        if last.is_some_and(|last| last.leader_id.term > term) {
            return proposals;
        }
        let Some(deadline) = earliest_deadline(&proposals) else { return proposals };
        if tokio::time::timeout_at(deadline, applied.changed()).await.is_err() {
            proposals = expire(proposals, &UNKNOWN_OUTCOME);
        }
    }
}

/// Completes the proposals that were applied, and those whose outcome will never be known. Returns the others.
fn complete_known(group: &RaftContext, proposals: Vec<Proposal>) -> Vec<Proposal> {
    let complete_if_known = |proposal: Proposal| {
        let result = match group.state.awaited_commands.outcome(proposal.id) {
            CommandOutcome::NotApplied => return Some(proposal),
            CommandOutcome::Applied(applied) => {
                Ok(Committed { index: applied.index, response: Some(applied.response) })
            }
            CommandOutcome::Unknown => Err(UNKNOWN_OUTCOME),
        };
        proposal.complete(result);
        None
    };
    proposals.into_iter().filter_map(complete_if_known).collect()
}
