//! Check quorum: silences a leader that hears no quorum, or whose disk hangs.
//!
//! If a leader's messages arrive but it gets no replies, no other node starts an election and nothing is committed. So
//! a leader that has not heard from a quorum for [`QUORUM_TIMEOUT`], or whose disk has not written the log for seconds,
//! sends each node only one message per [`PROBE_INTERVAL`]. That is longer than the other nodes wait before an
//! election. It stays leader until it hears of another one. Silence only leaves out messages, which any network may
//! lose, and no lease or vote depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::config::LEADER_LEASE;

/// Time after which a node without a reply no longer counts for the quorum. Eight heartbeats, and longer than any
/// round trip, since the next heartbeat waits for the reply to the last.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_millis(800);
/// Time between two messages of a silent leader to the same node. Long enough for the other nodes to elect a new leader
/// in between.
const PROBE_INTERVAL: Duration = LEADER_LEASE.saturating_mul(2);

/// Nodes that have replied lately, whether this node is silent as a leader, and when it last heard from another leader.
/// Clones share this state.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumCheck(Arc<Mutex<QuorumCheckState>>);

#[derive(Debug, Default)]
struct QuorumCheckState {
    /// Time of the last reply, by node.
    last_replies: BTreeMap<u64, Instant>,
    voters: BTreeSet<u64>,
    /// `Some` while this node is silent.
    silence: Option<Silence>,
    /// Time of the last message from another leader, or of the last vote that this node gave. `None` while it leads.
    last_leader_contact: Option<Instant>,
}

#[derive(Debug)]
struct Silence {
    start: Instant,
    /// Time of the last message since the start, by node.
    last_messages: BTreeMap<u64, Instant>,
}

impl QuorumCheck {
    pub(super) fn record_reply(&self, node: u64, now: Instant) {
        self.0.lock().last_replies.insert(node, now);
    }

    /// Whether `node` has replied within [`QUORUM_TIMEOUT`].
    pub(super) fn has_replied(&self, node: u64, now: Instant) -> bool {
        let last_reply = self.0.lock().last_replies.get(&node).copied();
        last_reply.is_some_and(|time| now.saturating_duration_since(time) < QUORUM_TIMEOUT)
    }

    pub(super) fn set_voters(&self, voters: impl Iterator<Item = u64>) {
        self.0.lock().voters = voters.collect();
    }

    pub(super) fn is_voter(&self, node: u64) -> bool {
        self.0.lock().voters.contains(&node)
    }

    /// Starts or ends the silence. Returns whether this is a change.
    pub(super) fn set_silent(&self, is_silent: bool, now: Instant) -> bool {
        let silence = &mut self.0.lock().silence;
        let is_change = is_silent != silence.is_some();
        if is_change {
            *silence = is_silent.then(|| Silence { start: now, last_messages: BTreeMap::new() });
        }
        is_change
    }

    pub(super) fn set_last_leader_contact(&self, time: Option<Instant>) {
        self.0.lock().last_leader_contact = time;
    }

    pub(super) fn last_leader_contact(&self) -> Option<Instant> {
        self.0.lock().last_leader_contact
    }

    pub(super) fn is_silent(&self) -> bool {
        self.0.lock().silence.is_some()
    }

    /// Whether this node may send `node` a message now. While it is silent, `true` also starts the next pause.
    pub(super) fn may_send(&self, node: u64, now: Instant) -> bool {
        let mut state = self.0.lock();
        let Some(Silence { start, last_messages }) = &mut state.silence else { return true };
        let last_message = *last_messages.get(&node).unwrap_or(start);
        let may_send = now.saturating_duration_since(last_message) >= PROBE_INTERVAL;
        if may_send {
            last_messages.insert(node, now);
        }
        may_send
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_leader_sends_each_one_request_and_only_after_the_others_could_elect() {
        let (quorum_check, mut now) = (QuorumCheck::default(), Instant::now());
        assert!(quorum_check.may_send(2, now) && quorum_check.may_send(2, now));
        assert!(quorum_check.set_silent(true, now));
        for _ in 0..2 {
            // Before an election, the others wait for the lease and a random delay.
            now += LEADER_LEASE * 3 / 2;
            assert!(!quorum_check.may_send(2, now) && !quorum_check.may_send(3, now));
            now += LEADER_LEASE / 2;
            assert!(quorum_check.may_send(2, now) && quorum_check.may_send(3, now));
            assert!(!quorum_check.may_send(2, now) && !quorum_check.may_send(3, now));
            assert!(!quorum_check.set_silent(true, now), "it is silent already");
        }
        assert!(quorum_check.set_silent(false, now));
        assert!(quorum_check.may_send(2, now) && quorum_check.may_send(2, now));
    }

    #[test]
    fn a_node_counts_until_the_timeout_after_its_reply() {
        let (quorum_check, now) = (QuorumCheck::default(), Instant::now());
        assert!(!quorum_check.has_replied(2, now));
        quorum_check.record_reply(2, now);
        assert!(quorum_check.has_replied(2, now + QUORUM_TIMEOUT / 2) && !quorum_check.has_replied(3, now));
        assert!(!quorum_check.has_replied(2, now + QUORUM_TIMEOUT));
    }
}
