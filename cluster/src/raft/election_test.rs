//! Tests of when a voter starts an election, and of the leader it heard from.

use super::*;
use crate::raft::RollbackGuard;
use crate::raft::transport::NoPeers;
use crate::storage::Directory;

#[tokio::test(start_paused = true)]
async fn a_node_that_replies_but_does_not_lead_is_no_recent_leader() {
    let dir = tempfile::tempdir().unwrap();
    let guard = RollbackGuard { incarnation: 0, state: Directory::open(dir.path(), 1 << 20).unwrap().state };
    let transport = TransportHandle::new(Arc::new(NoPeers), Arc::new(guard));
    transport.quorum_check.set_last_leader_contact(Some(Instant::now()));
    assert!(was_led_lately(&transport));
    tokio::time::advance(Duration::from_secs(6)).await;
    transport.quorum_check.record_reply(2, Instant::now());
    assert!(!was_led_lately(&transport));
}

#[test]
fn only_a_lone_voter_starts_its_first_election_at_once() {
    let timeout = |is_alone, had_leader| election_timeout(is_alone, had_leader, false, MAX_RANDOM_DELAY);
    assert_eq!(timeout(true, false), Duration::ZERO);
    assert!(timeout(false, true) > LEADER_LEASE);
    assert!(timeout(false, false) > ELECTION_RETRY_DELAY && timeout(true, true) > ELECTION_RETRY_DELAY);
    assert!(election_timeout(true, false, true, MAX_RANDOM_DELAY) > ELECTION_RETRY_DELAY);
}
