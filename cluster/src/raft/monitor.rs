//! Watches Raft and the disk. Logs changes of the leader, keeps a node with a stuck disk from leading, and tells Raft
//! of followers that have lost entries.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::rt::WatchReceiver as _;
use tokio::time::Instant;

use super::config::{LEADER_LEASE, LEARNER_LEASE, Raft};
use super::leader_contact::{LeaderContact, LeaderFault};
use super::leader_log::LeaderLog;
use super::role_changes::RoleChanges;
use super::transport::TransportHandle;
use crate::storage::{LogStore, Vote};

/// Longest time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Shortest silence of a leader with a stuck disk, so that a new leader is elected even if the disk responds at times.
const STUCK_DISK_SILENCE: Duration = LEADER_LEASE.saturating_mul(3);

/// The part of Raft's state that tells whether there is a leader.
struct Leadership {
    vote: Vote,
    /// Time of the last message from a leader, or of the last change of the vote.
    voted_at: Option<Instant>,
    voters: BTreeSet<u64>,
}

impl Leadership {
    /// `None`: Raft has stopped.
    async fn read(raft: &Raft) -> Option<Self> {
        let state = raft.with_raft_state(|state| Self {
            vote: *state.vote_ref(),
            voted_at: state.vote_last_modified().map(|time| Instant::now() - time.elapsed()),
            voters: state.membership_state.effective().voter_ids().collect(),
        });
        state.await.ok()
    }

    fn is_leader(&self, node: u64) -> bool {
        self.vote.committed && self.vote.leader_id.node_id == node
    }

    fn is_recent(&self, node: u64) -> bool {
        let lease = if self.voters.contains(&node) { LEADER_LEASE } else { LEARNER_LEASE };
        self.voted_at.is_some_and(|time| time.elapsed() <= lease)
    }

    fn has_leader(&self, node: u64) -> bool {
        self.is_leader(node) || (self.vote.committed && self.is_recent(node))
    }
}

/// Whether this node leads, or has heard from a leader within its lease.
pub(crate) async fn has_leader(raft: &Raft, node: u64) -> bool {
    Leadership::read(raft).await.is_none_or(|state| state.has_leader(node))
}

/// Runs until Raft stops. Cancel safe.
pub(crate) async fn monitor(node: u64, raft: Raft, transport: TransportHandle, log: LogStore) {
    let (mut leader_log, mut changes) = (LeaderLog::new(node), RoleChanges::new(&raft));
    let mut stuck_until = Instant::now();
    while let Some(state) = Leadership::read(&raft).await {
        if log.space().is_exhausted() || log.is_stuck() {
            stuck_until = Instant::now() + STUCK_DISK_SILENCE;
        }
        // The only voter must lead in any case.
        let is_alone = state.voters.iter().eq([&node]);
        let is_stuck = Instant::now() < stuck_until && !is_alone;
        raft.runtime_config().elect(!is_stuck);

        let (is_leader, leader) = (state.is_leader(node), state.vote.leader_id);
        let acked_at = raft.data_metrics().borrow_watched().last_quorum_acked;
        let has_quorum =
            is_alone || state.is_recent(node) || acked_at.is_some_and(|time| time.elapsed() <= LEADER_LEASE);
        let fault = match is_leader {
            true if is_stuck => Some(LeaderFault::StuckDisk),
            true if !has_quorum => Some(LeaderFault::NoQuorum),
            _ => None,
        };
        if is_leader && fault != transport.leader_fault() {
            log_fault(fault, leader.term);
        }
        *transport.leader_contact.lock() =
            LeaderContact { heard_at: state.voted_at.filter(|_| !is_leader), fault };

        // After a restart, the stored leader gets a lease although nothing was heard from it.
        let is_heard = raft.server_metrics().borrow_watched().last_leader_contact.is_some();
        if is_leader || (is_heard && state.has_leader(node)) {
            leader_log.record_leader(leader.node_id, leader.term);
        } else if state.voters.contains(&node) && !state.is_recent(node) && !is_stuck {
            leader_log.record_silence();
        }
        transport.followers.set_voters(state.voters);
        allow_reverts(&raft, &transport).await;
        if let Ok(None) = tokio::time::timeout(CHECK_INTERVAL, changes.next()).await {
            return;
        }
    }
}

fn log_fault(fault: Option<LeaderFault>, term: u64) {
    match fault {
        Some(LeaderFault::NoQuorum) => tracing::warn!(
            term,
            "this node cannot lead any more, because it reaches no majority of the voters: `shoal status` shows \
             which nodes are away"
        ),
        Some(LeaderFault::StuckDisk) => tracing::warn!(
            term,
            "this node lets another one lead, because its disk is full or does not respond: check the disk"
        ),
        None => tracing::info!(term, "this node can lead again"),
    }
}

async fn allow_reverts(raft: &Raft, transport: &TransportHandle) {
    for node in transport.followers.with_lost_entries() {
        if let Ok(Ok(())) = raft.trigger().allow_next_revert(&node, true).await {
            tracing::warn!(
                node.id = %format_args!("{node:x}"),
                "a node has lost log entries that it confirmed, and gets them again: its disk was restored, or ignores syncs"
            );
        }
        transport.followers.forget_progress(node);
    }
}
