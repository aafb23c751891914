//! Sends heartbeats, starts elections and transfers the leadership.
//!
//! openraft's own elections and heartbeats are switched off.
//!
//! A voter that has not heard from a leader for longer than [`LEADER_LEASE`] first runs a pre-vote: it asks the other
//! voters whether they would vote for it, and starts an election only if a quorum would. So a node that was cut off
//! does not come back with a later term, which would unseat the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::Instant as _;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use openraft::rt::WatchReceiver as _;
use tokio::time::Instant;

use super::call::call;
use super::config::{HEARTBEAT_INTERVAL, LEADER_LEASE, LEARNER_LEASE, Raft};
use super::leader_log::LeaderLog;
use super::message::{self, ReplyKind, RequestKind};
use super::role_changes::RoleChanges;
use super::transport::{Member, TransportHandle};
use crate::environment;
use crate::storage::{LogId, LogStore, StoredMembership, TypeConfig, Vote};

/// Shortest time between two checks for a missing leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Longest time between two checks of a node that has nothing to send. Shorter than a lease, since the time of the last
/// contact with the leader is published only at a check.
const IDLE_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum random delay that is added to the lease, so that not all nodes start an election at once.
const MAX_RANDOM_DELAY: Duration = Duration::from_millis(250);
/// Time before an election without a winner is repeated, without the random part of [`MAX_RANDOM_DELAY`].
const ELECTION_RETRY_DELAY: Duration = Duration::from_millis(150);
/// Longest wait for the replies to a pre-vote or to a transfer of leadership.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_millis(300);
/// Shortest silence of a leader with a stuck disk, so that a new leader is elected even if the disk responds at times.
const STUCK_DISK_SILENCE: Duration = LEADER_LEASE.saturating_mul(3);
/// Longest time from a transfer of leadership to the new leader.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// The part of Raft's state that elections depend on, at one moment.
#[derive(Clone, Debug)]
struct ElectionState {
    vote: Vote,
    /// Time of the last message from a leader, or of the last vote that this node gave.
    last_contact: Option<Instant>,
    last_log_id: Option<LogId>,
    membership: Arc<StoredMembership>,
}

impl ElectionState {
    /// Reads the current state. `None`: Raft has stopped.
    async fn read(raft: &Raft) -> Option<Self> {
        // This may be one step old. Raft checks the vote itself against the real log.
        let last_log_id = raft.data_metrics().borrow_watched().last_log;
        let state = raft.with_raft_state(move |state| Self {
            vote: *state.vote_ref(),
            last_contact: state.vote_last_modified().map(|time| Instant::now() - time.elapsed()),
            last_log_id,
            membership: Arc::clone(state.membership_state.effective()),
        });
        state.await.ok()
    }

    fn is_leader(&self, node: u64) -> bool {
        self.vote.committed && self.vote.leader_id.node_id == node
    }

    /// Whether a leader was heard from within its lease. The lease is longer if `node` is a learner.
    fn has_leader(&self, node: u64) -> bool {
        let lease = if self.is_voter(node) { LEADER_LEASE } else { LEARNER_LEASE };
        self.vote.committed && self.last_contact.is_some_and(|time| time.elapsed() <= lease)
    }

    fn is_voter(&self, node: u64) -> bool {
        self.membership.voter_ids().any(|voter| voter == node)
    }

    /// Whether `nodes` has a majority of every configuration: two during a membership change, otherwise one.
    fn is_quorum(&self, nodes: &BTreeSet<u64>) -> bool {
        let configs = self.membership.get_joint_config();
        let agreeing = |config: &BTreeSet<u64>| config.iter().filter(|node| nodes.contains(node)).count();
        configs.iter().all(|config| 2 * agreeing(config) > config.len())
    }
}

pub(crate) struct ElectionTask {
    pub(crate) node: u64,
    pub(crate) raft: Raft,
    pub(crate) transport: TransportHandle,
    pub(crate) log: LogStore,
}

impl ElectionTask {
    /// Runs until Raft stops. Cancel safe.
    pub(crate) async fn run(self) {
        let mut pause = Duration::ZERO;
        let (mut last_heartbeat, mut stuck_until) = (Instant::now(), Instant::now());
        // The first wait for a leader begins when this task starts.
        let start = Instant::now();
        let mut wait_start = start;
        let (mut random_delay, mut vote) = (environment::random_duration(MAX_RANDOM_DELAY), None);
        let mut leader_log = LeaderLog::new(self.node);
        let mut changes = RoleChanges::new(&self.raft);
        loop {
            // A new vote, role or membership ends the pause.
            if let Ok(None) = tokio::time::timeout(pause, changes.next()).await {
                return;
            }
            pause = CHECK_INTERVAL;
            let Some(state) = ElectionState::read(&self.raft).await else { return };
            if vote.replace(state.vote) != Some(state.vote) {
                // A new delay after each vote, so that no node is last every time.
                random_delay = environment::random_duration(MAX_RANDOM_DELAY);
            }
            let has_full_disk = self.log.space().is_exhausted();
            if has_full_disk || self.log.is_stuck() {
                stuck_until = Instant::now() + STUCK_DISK_SILENCE;
            }
            self.update_silence(&state, stuck_until);
            let leader_contact = state.last_contact.filter(|_| !state.is_leader(self.node));
            self.transport.quorum_check.set_last_leader_contact(leader_contact);
            if state.is_leader(self.node) || state.has_leader(self.node) {
                leader_log.record_leader(state.vote.leader_id.node_id, state.vote.leader_id.term);
            }
            if state.is_leader(self.node) {
                if last_heartbeat.elapsed() >= HEARTBEAT_INTERVAL {
                    last_heartbeat = Instant::now();
                    if self.raft.trigger().heartbeat().await.is_err() {
                        return;
                    }
                }
                if state.membership.nodes().count() == 1 {
                    pause = IDLE_INTERVAL;
                } else if !self.transport.quorum_check.is_silent() {
                    pause = HEARTBEAT_INTERVAL.saturating_sub(last_heartbeat.elapsed());
                }
                continue;
            }
            let is_alone = state.membership.voter_ids().count() == 1;
            let has_voted = state.last_contact.is_some_and(|time| time > start);
            let election_timeout = election_timeout(is_alone, state.vote.committed, has_voted, random_delay);
            // With a stuck disk, this node refuses heartbeats, and could not store its vote.
            if !state.is_voter(self.node) || self.log.is_stuck() {
                pause = IDLE_INTERVAL;
                continue;
            }
            let waiting_since = state.last_contact.unwrap_or(wait_start).max(wait_start);
            let remaining = election_timeout.saturating_sub(waiting_since.elapsed());
            if !remaining.is_zero() {
                pause = remaining.clamp(CHECK_INTERVAL, IDLE_INTERVAL);
                continue;
            }
            leader_log.record_silence();
            // A leader with a full disk would confirm no write.
            if (is_alone || !has_full_disk) && self.wins_pre_vote(&state).await {
                tracing::info!(term = state.vote.leader_id.term + 1, "starting an election");
                if self.raft.trigger().elect(false).await.is_err() {
                    return;
                }
            }
            random_delay = environment::random_duration(MAX_RANDOM_DELAY);
            // After a refused pre-vote, retry soon: the leases of the other nodes may be about to end.
            wait_start = if state.vote.committed { Instant::now() - LEADER_LEASE } else { Instant::now() };
        }
    }

    /// Silences a leader that hears no quorum, so that another node is elected. Also silences a leader whose disk was
    /// stuck lately, unless it is the only voter. See [`super::check_quorum`].
    fn update_silence(&self, state: &ElectionState, stuck_until: Instant) {
        let (quorum_check, now) = (&self.transport.quorum_check, Instant::now());
        let voters = || state.membership.voter_ids();
        quorum_check.set_voters(voters());
        let reachable = voters().filter(|voter| *voter == self.node || quorum_check.has_replied(*voter, now));
        let lacks_quorum = !state.is_quorum(&reachable.collect());
        let has_stuck_disk = now < stuck_until && !state.is_quorum(&BTreeSet::from([self.node]));
        let (term, is_leader) = (state.vote.leader_id.term, state.is_leader(self.node));
        let has_changed = quorum_check.set_silent(is_leader && (lacks_quorum || has_stuck_disk), now);
        if !has_changed || !is_leader {
            return;
        }
        if lacks_quorum {
            tracing::warn!(
                term,
                "this node cannot lead any more, because it reaches no majority of the voters: `shoal status` shows \
                 which nodes are away"
            );
        } else if has_stuck_disk {
            tracing::warn!(
                term,
                "this node lets another one lead, because its disk is full or does not respond: check the disk"
            );
        } else {
            tracing::info!(term, "this node can lead again");
        }
    }

    /// Runs a pre-vote: whether a quorum would vote for this node.
    async fn wins_pre_vote(&self, state: &ElectionState) -> bool {
        let vote = Vote::new(state.vote.leader_id.term + 1, self.node);
        let request = VoteRequest::new(vote, state.last_log_id);
        let ballot = message::ballot_to_wire(&request);
        // During a membership change, a voter can be in both configurations.
        let voters: BTreeSet<_> = state.membership.voter_ids().filter(|voter| *voter != self.node).collect();
        let mut replies = FuturesUnordered::new();
        for voter in voters {
            let basic = state.membership.get_node(&voter);
            let Some(member) = basic.and_then(|basic| Member::from_raft(voter, basic)) else { continue };
            replies.push(async move {
                let reply = call(&self.transport, &member, RequestKind::PreVote(ballot), REPLY_TIMEOUT).await;
                matches!(reply, Ok(ReplyKind::PreVote(reply)) if reply.would_grant).then_some(voter)
            });
        }
        let mut supporters = BTreeSet::from([self.node]);
        while !state.is_quorum(&supporters) {
            let Some(supporter) = replies.next().await else { return false };
            supporters.extend(supporter);
        }
        true
    }
}

/// Returns how long a voter waits for a leader before it starts an election. `had_leader`: the node for which it voted
/// last became the leader. `has_voted`: it has voted since its start, perhaps in an election that still waits for its
/// disk.
fn election_timeout(is_alone: bool, had_leader: bool, has_voted: bool, random_delay: Duration) -> Duration {
    match (is_alone, had_leader) {
        // No other node can be the leader. So the only node of a cluster serves clients soon after a restart.
        (true, false) if !has_voted => Duration::ZERO,
        (false, true) => LEADER_LEASE + random_delay,
        _ => ELECTION_RETRY_DELAY + random_delay,
    }
}

/// Whether this node would vote for the sender of `ballot`.
pub(super) async fn would_grant(raft: &Raft, node: u64, ballot: &VoteRequest<TypeConfig>) -> bool {
    let Some(state) = ElectionState::read(raft).await else { return false };
    !state.is_leader(node) && !state.has_leader(node) && ballot.last_log_id >= state.last_log_id
}

/// Whether this node leads, or has heard from a leader within its lease.
pub(crate) async fn has_leader(raft: &Raft, node: u64) -> bool {
    ElectionState::read(raft).await.is_none_or(|state| state.is_leader(node) || state.has_leader(node))
}

/// Whether another node led or was elected in the last seconds. Each write of a client calls this, so it does not wait
/// for Raft's task.
pub(crate) fn was_led_lately(transport: &TransportHandle) -> bool {
    /// Five times as long as most elections take.
    const RECENT: Duration = Duration::from_secs(5);
    last_leader_contact(transport).is_some_and(|time| time.elapsed() <= RECENT)
}

/// Whether the node that Raft names as the leader has been silent for longer than the longest lease. A node that led
/// until a moment ago has recorded no contact yet. Does not wait for Raft's task.
pub(crate) fn is_leader_silent(transport: &TransportHandle) -> bool {
    last_leader_contact(transport).is_some_and(|time| time.elapsed() > LEARNER_LEASE)
}

fn last_leader_contact(transport: &TransportHandle) -> Option<Instant> {
    transport.quorum_check.last_leader_contact().max(transport.edge_contact.followed_at())
}

/// Starts an election because the leader of `vote` asks for it. `Err`: this node does not know it as the leader.
pub(super) async fn campaign(raft: &Raft, node: u64, vote: Vote) -> Result<(), &'static str> {
    let current = raft.metrics().borrow_watched().vote;
    if !vote.committed || current != vote {
        return Err("only the leader can transfer its leadership");
    }
    let started = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, node, None)).await;
    started.map_err(|_| "this node is stopping")?.map_err(|_| "another election has begun")
}

#[cfg(test)]
#[path = "election_test.rs"]
mod tests;
