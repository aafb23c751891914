//! Tests the pipeline against a follower whose log is only a length.

use parking_lot::Mutex;
use proto::identity::NodeId;

use super::*;
use crate::raft::RollbackGuard;
use crate::raft::leader_contact::LeaderFault;
use crate::raft::message::{self, ReplyKind, RequestKind};
use crate::raft::transport::{Service, Transport, TransportError};
use crate::storage::{Directory, EncodedBatch, LogId, Vote};

#[derive(Clone, Default)]
struct Follower(Arc<Mutex<FollowerState>>);

#[derive(Default)]
struct FollowerState {
    last_index: u64,
    is_first_request_late: bool,
    requests: usize,
    in_flight: usize,
    max_in_flight: usize,
}

impl Transport for Follower {
    async fn call(
        &self,
        _: &Member,
        _: Service,
        bytes: Vec<u8>,
        _: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let Ok((RequestKind::Append(append), _)) = message::decode_request(&bytes) else {
            panic!("no append")
        };
        let request = message::append_from_wire(append).unwrap();
        let delay_ms = {
            let mut state = self.0.lock();
            state.requests += 1;
            state.in_flight += 1;
            state.max_in_flight = state.max_in_flight.max(state.in_flight);
            if std::mem::take(&mut state.is_first_request_late) { 200 } else { 40 + state.requests as u64 }
        };
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        let (mut state, previous) = (self.0.lock(), request.prev_log_id.unwrap());
        state.in_flight -= 1;
        let result = if previous.index > state.last_index {
            Err(AppendError::Conflict { log_id: previous, hint: None })
        } else {
            state.last_index = state.last_index.max(previous.index + request.entries.len() as u64);
            Ok(None)
        };
        Ok(message::encode_reply(ReplyKind::Append(message::appended_to_wire(&result)), 0, 0, false))
    }
}

fn connect() -> (tempfile::TempDir, Follower, TransportHandle) {
    let (dir, follower) = (tempfile::tempdir().unwrap(), Follower::default());
    let guard = RollbackGuard { incarnation: 0, state: Directory::open(dir.path(), 1 << 20).unwrap().state };
    (dir, follower.clone(), TransportHandle::new(Arc::new(follower), Arc::new(guard)))
}

fn request(index: u64, size: usize) -> Request {
    let vote = Vote::new_committed(1, 1);
    let payload = EntryPayload::Normal(EncodedBatch(vec![0; size].into()));
    let entries = vec![Entry { log_id: LogId::new(vote.leader_id, index), payload }];
    Request { vote, prev_log_id: Some(LogId::new(vote.leader_id, index - 1)), entries, leader_commit: None }
}

async fn replies(transport: &TransportHandle, requests: impl IntoIterator<Item = Request>) -> Vec<Reply> {
    let to = Member { node: NodeId::new(2).unwrap(), address: String::new() };
    replicate(transport.clone(), to, futures::stream::iter(Vec::from_iter(requests)).boxed()).collect().await
}

#[tokio::test(start_paused = true)]
async fn small_requests_are_in_flight_together_and_large_ones_alone() {
    for (size, expected) in [(10, MAX_IN_FLIGHT), (LARGE_BYTES as usize, 1)] {
        let (_dir, follower, transport) = connect();
        replies(&transport, (1..=30).map(|index| request(index, size))).await;
        let state = follower.0.lock();
        assert_eq!((state.last_index, state.requests, state.max_in_flight), (30, 30, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_overtake_are_repeated_and_raft_sees_no_conflict() {
    let (_dir, follower, transport) = connect();
    follower.0.lock().is_first_request_late = true;
    let replies = replies(&transport, (1..=30).map(|index| request(index, 10))).await;
    assert!(replies.into_iter().map(|reply| reply.unwrap().unwrap().unwrap().index).eq(1..=30));
    assert_eq!(follower.0.lock().requests, 30 + MAX_IN_FLIGHT - 1);
    assert!(transport.followers.with_lost_entries().is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_a_conflict_with_confirmed_entries_counts_as_a_loss() {
    let (_dir, follower, transport) = connect();
    assert!(is_conflict(&replies(&transport, [request(1, 10), request(5, 10)]).await[1]));
    assert!(transport.followers.with_lost_entries().is_empty());
    follower.0.lock().last_index = 0;
    assert!(replies(&transport, [request(2, 10)]).await[0].is_err());
    assert_eq!(transport.followers.with_lost_entries(), [2].into());
    transport.followers.forget_progress(2);
    assert!(is_conflict(&replies(&transport, [request(2, 10)]).await[0]));
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_stuck_disk_sends_nothing() {
    let (_dir, follower, transport) = connect();
    transport.leader_contact.lock().fault = Some(LeaderFault::StuckDisk);
    assert!(replies(&transport, [request(1, 10)]).await[0].is_err());
    assert_eq!(follower.0.lock().requests, 0);
}

#[tokio::test(start_paused = true)]
async fn a_commit_has_a_request_of_its_own_unless_an_entry_follows() {
    let commit = |index| Request { entries: Vec::new(), ..request(index, 0) };
    for (has_next_entry, expected) in [(false, 4), (true, 3)] {
        let (_dir, follower, transport) = connect();
        transport.has_next_entry.store(has_next_entry, Ordering::Relaxed);
        replies(&transport, [request(1, 10), commit(2), request(2, 10), commit(3)]).await;
        assert_eq!(follower.0.lock().requests, expected);
    }
}
