//! Limits the rate of bytes in one direction, for one locality. Stores no bytes, and holds no lock while it waits.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::session::MIN_PROGRESS;
use crate::metrics::Counter;

/// Size of the bucket, as a time: after a pause, the bytes of this much time may be sent at once.
const BURST: Duration = Duration::from_millis(100);

/// Bytes that are sent or read at once on a connection with a rate limit.
const CHUNK_SIZE: usize = MIN_PROGRESS as usize;

/// A token bucket, stored as the time at which it is full again (generic cell rate algorithm, ITU-T I.371).
pub(super) struct TokenBucket {
    /// Bytes a second; 0: unlimited.
    rate: AtomicU64,
    spent_until: Mutex<Option<Instant>>,
    /// How often a caller had to wait.
    pub(super) waits: Counter,
}

impl TokenBucket {
    /// `rate` is in bytes a second; `None`: unlimited.
    pub(super) fn new(rate: Option<NonZeroU64>) -> Self {
        let rate = AtomicU64::new(rate.map_or(0, NonZeroU64::get));
        Self { rate, spent_until: Mutex::new(None), waits: Counter::default() }
    }

    pub(super) fn set(&self, rate: Option<NonZeroU64>) {
        self.rate.store(rate.map_or(0, NonZeroU64::get), Ordering::Relaxed);
    }

    pub(super) fn rate(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.rate.load(Ordering::Relaxed))
    }

    /// Returns how many bytes to send or read at once; `None` without a rate limit.
    pub(super) fn chunk_size(&self) -> Option<usize> {
        self.rate().map(|_| CHUNK_SIZE)
    }

    /// Waits until `bytes` may be sent. Callers are served in order. If the future is dropped, the bytes still count as
    /// sent.
    pub(super) async fn take(&self, bytes: u64) {
        let Some(rate) = self.rate() else { return };
        let now = Instant::now();
        let due = self.reserve(bytes, rate, now);
        if due > now {
            self.waits.add(1);
            tokio::time::sleep_until(due).await;
        }
    }

    /// Reserves `bytes` and returns the time at which they may be sent.
    fn reserve(&self, bytes: u64, rate: NonZeroU64, now: Instant) -> Instant {
        let mut spent_until = self.spent_until.lock();
        let begin = spent_until.map_or(now, |until| until.max(now));
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(rate.get());
        let end = begin + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        *spent_until = Some(end);
        end.checked_sub(BURST).map_or(now, |due| due.max(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_leave_at_the_rate_however_many_wait() {
        let bucket = std::sync::Arc::new(TokenBucket::new(NonZeroU64::new(1_000_000)));
        let began = Instant::now();
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..10 {
            let bucket = bucket.clone();
            tasks.spawn(async move {
                for _ in 0..50 {
                    bucket.take(10_000).await;
                }
            });
        }
        tasks.join_all().await;
        let took = began.elapsed();
        assert!(took >= Duration::from_secs(5) - BURST && took < Duration::from_secs(6), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_rest_saves_up_one_burst_only_and_no_rate_means_no_wait() {
        let bucket = TokenBucket::new(NonZeroU64::new(1_000_000));
        tokio::time::advance(Duration::from_secs(60)).await;
        let began = Instant::now();
        bucket.take(100_000).await;
        assert_eq!((began.elapsed(), bucket.waits.get()), (Duration::ZERO, 0));
        bucket.take(900_000).await;
        assert_eq!((began.elapsed(), bucket.waits.get()), (Duration::from_millis(900), 1));
        bucket.set(None);
        bucket.take(u64::MAX).await;
        assert_eq!(began.elapsed(), Duration::from_millis(900));
    }
}
