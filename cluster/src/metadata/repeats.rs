//! Lets the leader execute a request only once, although its sender repeats it when no reply arrives.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use proto::wire::raft::Propose;
use tokio::time::Instant;

/// How long the id of a request is kept. A request is repeated within ten seconds, and the transport waits up to a
/// minute for the bytes of either.
const RETENTION: Duration = Duration::from_secs(120);

/// Ids of the requests that this node has accepted as the leader.
#[derive(Debug)]
pub(super) struct AcceptedRequests {
    /// Term at the start of this process. An earlier process may have led in that term, and the ids that it accepted
    /// are lost.
    first_term: u64,
    ids: Mutex<Ids>,
}

#[derive(Debug, Default)]
struct Ids {
    all: BTreeSet<u64>,
    by_age: VecDeque<(Instant, u64)>,
}

impl AcceptedRequests {
    pub(super) fn new(first_term: u64) -> Self {
        Self { first_term, ids: Mutex::default() }
    }

    /// Records the request. Returns false if it may have been accepted before.
    pub(super) fn accept(&self, request: &Propose, now: Instant) -> bool {
        // The relayed request of an edge has no id, and is never repeated.
        if request.id == 0 {
            return !request.is_repeat;
        }
        if request.is_repeat && request.term <= self.first_term {
            return false;
        }
        let mut ids = self.ids.lock();
        while let Some((_, id)) = ids.by_age.pop_front_if(|(accepted, _)| now > *accepted + RETENTION) {
            ids.all.remove(&id);
        }
        let is_new = ids.all.insert(request.id);
        if is_new {
            ids.by_age.push_back((now, request.id));
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(id: u64, term: u64, is_repeat: bool) -> Propose {
        Propose { id, term, is_repeat, ..Propose::default() }
    }

    #[test]
    fn of_a_request_and_its_repeat_only_the_first_to_arrive_is_accepted() {
        let (requests, now) = (AcceptedRequests::new(1), Instant::now());
        let accept = |id, is_repeat| requests.accept(&request(id, 2, is_repeat), now);
        assert_eq!([accept(7, false), accept(7, true)], [true, false]);
        assert_eq!([accept(8, true), accept(8, false)], [true, false]);
        assert_eq!([accept(0, false), accept(0, false), accept(0, true)], [true, true, false]);
    }

    #[test]
    fn a_leader_that_restarted_in_its_term_accepts_no_repeat() {
        let (requests, now) = (AcceptedRequests::new(3), Instant::now());
        assert!(!requests.accept(&request(7, 3, true), now));
        assert!(requests.accept(&request(8, 3, false), now));
        assert!(requests.accept(&request(9, 4, true), now));
    }

    #[test]
    fn old_ids_are_forgotten() {
        let (requests, now) = (AcceptedRequests::new(1), Instant::now());
        assert!(requests.accept(&request(7, 2, false), now));
        assert!(!requests.accept(&request(7, 2, true), now + RETENTION));
        assert!(requests.accept(&request(8, 2, false), now + 2 * RETENTION));
        assert_eq!(requests.ids.lock().all, BTreeSet::from([8]));
    }
}
