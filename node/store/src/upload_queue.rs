//! Limits how many uploads this node syncs, copies and commits at the same time. The others wait in order.
//!
//! Without a limit, a burst starves Raft of processor time and of syncs, and the time limits of all its uploads run out
//! together. Manifests and the requests of other nodes never wait here.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::error::{RegistryError, Result};

/// Largest upload that counts as small, in bytes. Small and large uploads wait in separate queues.
///
/// The copies of large ones can take minutes.
const MAX_SMALL_SIZE: u64 = 1 << 20;
/// Maximum number of uploads that a node finishes at the same time, in each queue. The others wait for their turn.
const MAX_FINISHING: usize = 32;
/// Maximum number of uploads that wait in each queue. Further ones get 429.
const MAX_WAITING: usize = 1024;
/// Longest wait in a queue in which no upload succeeds. Then the upload gets 429.
const MAX_STANDSTILL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct UploadQueues {
    /// The queue of small uploads, then that of large ones.
    queues: [Queue; 2],
    refused: AtomicU64,
}

struct Queue {
    finishing: Semaphore,
    waiting: Semaphore,
    succeeded_at: Mutex<Instant>,
}

impl Default for Queue {
    fn default() -> Self {
        let (finishing, waiting) = (Semaphore::new(MAX_FINISHING), Semaphore::new(MAX_WAITING));
        Self { finishing, waiting, succeeded_at: Mutex::new(Instant::now()) }
    }
}

impl UploadQueues {
    /// Runs `finish` for an upload of `size` bytes, when its turn has come.
    pub(super) async fn run<T>(&self, size: u64, finish: impl Future<Output = Result<T>>) -> Result<T> {
        let queue = &self.queues[usize::from(size > MAX_SMALL_SIZE)];
        let Some(_turn) = queue.wait().await else {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return Err(RegistryError::Overloaded);
        };
        finish.await.inspect(|_| *queue.succeeded_at.lock() = Instant::now())
    }

    pub fn finishing(&self) -> usize {
        self.queues.iter().map(|queue| MAX_FINISHING - queue.finishing.available_permits()).sum()
    }

    pub fn waiting(&self) -> usize {
        self.queues.iter().map(|queue| MAX_WAITING - queue.waiting.available_permits()).sum()
    }

    pub fn refused_total(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

impl Queue {
    async fn wait(&self) -> Option<SemaphorePermit<'_>> {
        let _place = self.waiting.try_acquire().ok()?;
        let (mut turn, mut moved_at) = (std::pin::pin!(self.finishing.acquire()), Instant::now());
        loop {
            match timeout_at(moved_at + MAX_STANDSTILL, &mut turn).await {
                Ok(turn) => return turn.ok(),
                Err(_) => moved_at = Some(*self.succeeded_at.lock()).filter(|at| *at > moved_at)?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::task::coop::unconstrained;
    use tokio::time::sleep;

    use super::*;

    /// Returns the second at which each upload ended, or `None` if it was refused.
    async fn burst(queues: &UploadQueues, sizes: &[u64], seconds: u64, succeeds: bool) -> Vec<Option<u64>> {
        let began = Instant::now();
        let upload = async |size: &u64| {
            let finish = async {
                sleep(Duration::from_secs(seconds)).await;
                if succeeds { Ok(()) } else { Err(RegistryError::Unexpected) }
            };
            let is_refused = matches!(queues.run(*size, finish).await, Err(RegistryError::Overloaded));
            (!is_refused).then(|| began.elapsed().as_secs())
        };
        unconstrained(join_all(sizes.iter().map(upload))).await
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_wait_in_order_as_long_as_others_succeed_and_the_queue_has_room() {
        let (queues, admitted) = (UploadQueues::default(), MAX_FINISHING + MAX_WAITING);
        let ended = burst(&queues, &vec![1; admitted + 1], 20, true).await;
        let turns = (0..admitted).map(|place| Some(20 * (1 + place / MAX_FINISHING) as u64));
        assert_eq!(ended, Vec::from_iter(turns.chain([None])));
        assert_eq!((queues.finishing(), queues.waiting(), queues.refused_total()), (0, 0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn failures_are_no_reason_to_wait_on() {
        let ended = burst(&UploadQueues::default(), &[1; 2 * MAX_FINISHING + 1], 20, false).await;
        assert_eq!(ended[2 * MAX_FINISHING - 1..], [Some(40), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_upload_does_not_wait_for_large_ones() {
        let sizes = [vec![MAX_SMALL_SIZE + 1; MAX_FINISHING + 1], vec![MAX_SMALL_SIZE]].concat();
        assert_eq!(
            burst(&UploadQueues::default(), &sizes, 5, true).await[MAX_FINISHING..],
            [Some(10), Some(5)]
        );
    }
}
