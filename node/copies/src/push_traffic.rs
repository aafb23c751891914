//! Shares the links between the copies that pushes wait for and other traffic.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use macros::boxed;
use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};

/// Bytes of blobs in the open requests to one node. They share the connection of Raft, whose heartbeats must not wait.
const MAX_BYTES_IN_REQUESTS: usize = 256 << 10;
/// A copy that takes longer probably has a full link.
const SLOW_COPY_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct PushTraffic {
    bytes_in_requests: Mutex<HashMap<NodeId, Arc<Semaphore>>>,
    /// Has one receiver for each slow copy.
    slow_copies: watch::Sender<()>,
}

impl PushTraffic {
    /// Reserves `bytes` of a blob in a request to `node`. `None`: the open requests carry too many.
    pub(super) fn reserve(&self, node: NodeId, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new(MAX_BYTES_IN_REQUESTS));
        let room = Arc::clone(self.bytes_in_requests.lock().entry(node).or_insert_with(new));
        room.try_acquire_many_owned(bytes).ok()
    }

    /// Runs the fetch of a copy that a push waits for.
    pub(super) async fn fetch<T>(&self, fetch: impl Future<Output = T>) -> T {
        let mut fetch = std::pin::pin!(fetch);
        tokio::select! {
            biased;
            fetched = &mut fetch => return fetched,
            () = sleep(SLOW_COPY_TIME) => {}
        }
        let _slow = self.slow_copies.subscribe();
        fetch.await
    }

    /// Number of slow copies that this node is fetching for pushes.
    pub fn slow_copies(&self) -> usize {
        self.slow_copies.receiver_count()
    }

    /// Waits while there are slow copies, but not beyond `deadline`. Cancel safe.
    #[boxed]
    pub async fn make_way(&self, deadline: Instant) {
        _ = timeout_at(deadline, self.slow_copies.closed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_traffic_waits_only_for_slow_copies_and_not_for_ever() {
        for (copy_seconds, start_ms, end_ms) in [(5, 500, 500), (5, 2000, 5000), (90, 2000, 60_000)] {
            let (traffic, began) = (PushTraffic::default(), Instant::now());
            let other = async {
                sleep(Duration::from_millis(start_ms)).await;
                traffic.make_way(began + Duration::from_secs(60)).await;
                began.elapsed().as_millis()
            };
            let ((), ended) = tokio::join!(traffic.fetch(sleep(Duration::from_secs(copy_seconds))), other);
            assert_eq!(ended, end_ms);
        }
    }
}
