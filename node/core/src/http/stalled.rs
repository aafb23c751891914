//! Ends responses that clients have stopped reading, once there are too many of them.
//!
//! Clients may pause: `crane export … | tar -x` waits for a disk. But each stalled response takes memory and an open
//! file. So only [`MAX_STALLED`] responses may be stalled for longer than [`STALL_TIMEOUT`]. A stalled stream of HTTP/2
//! counts like a stalled connection.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

/// Pause after which a download counts as stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of stalled downloads at a node. Beyond it, stalled downloads end early.
///
/// Each holds up to about 1.5 MiB of memory.
const MAX_STALLED: usize = 128;
/// Longest pause of a client during a download. Then the download ends.
///
/// A deleted blob takes disk space until all its readers have ended.
const MAX_STALL_TIME: Duration = Duration::from_secs(3600);

/// Number of stalled responses on all connections.
#[derive(Clone, Debug, Default)]
pub(super) struct StalledResponses(Arc<AtomicUsize>);

/// Measures for how long a response has made no progress.
#[derive(Debug)]
pub(super) struct StallTimer {
    stalled: StalledResponses,
    is_counted: bool,
    since: Instant,
    next_check: Pin<Box<Sleep>>,
}

impl StallTimer {
    pub(super) fn new(stalled: &StalledResponses) -> Self {
        let next_check = Box::pin(tokio::time::sleep(STALL_TIMEOUT));
        Self { stalled: stalled.clone(), is_counted: false, since: Instant::now(), next_check }
    }

    /// Ready when the response must end. Call it again whenever the task wakes.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.next_check.as_mut().poll(cx).is_ready() {
            if !std::mem::replace(&mut self.is_counted, true) {
                self.stalled.0.fetch_add(1, Ordering::Relaxed);
            }
            if self.stalled.0.load(Ordering::Relaxed) > MAX_STALLED || self.since.elapsed() >= MAX_STALL_TIME
            {
                return Poll::Ready(());
            }
            self.next_check.as_mut().reset(Instant::now() + STALL_TIMEOUT);
        }
        Poll::Pending
    }

    /// Begins to measure again, after progress.
    fn restart(&mut self) {
        if std::mem::take(&mut self.is_counted) {
            self.stalled.0.fetch_sub(1, Ordering::Relaxed);
        }
        self.since = Instant::now();
        self.next_check.as_mut().reset(self.since + STALL_TIMEOUT);
    }
}

impl Drop for StallTimer {
    fn drop(&mut self) {
        if self.is_counted {
            self.stalled.0.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Runs the requests of an HTTP/2 connection, each in its own task. Dropping the future of a request resets its stream.
#[derive(Clone)]
pub(super) struct StreamExecutor(pub(super) StalledResponses);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StreamExecutor {
    fn execute(&self, request: F) {
        let mut timer = StallTimer::new(&self.0);
        tokio::spawn(async move {
            let mut request = pin!(request);
            poll_fn(|cx| {
                if request.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(());
                }
                // If the timer did not wake this task, the request made progress: its client has read or sent bytes.
                if !timer.next_check.is_elapsed() {
                    timer.restart();
                }
                timer.poll_end(cx)
            })
            .await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::select_all;
    use hyper::rt::Executor as _;
    use tokio::sync::oneshot;
    use tokio::time::{sleep, timeout};

    #[tokio::test(start_paused = true)]
    async fn a_response_may_stall_while_few_others_do() {
        let stalled = StalledResponses::default();
        let mut timers: Vec<_> = (0..MAX_STALLED).map(|_| StallTimer::new(&stalled)).collect();
        let mut last = StallTimer::new(&stalled);
        let ends = select_all(timers.iter_mut().map(|timer| poll_fn(|cx| timer.poll_end(cx))));
        assert!(timeout(STALL_TIMEOUT * 2, ends).await.is_err(), "there is room for {MAX_STALLED}");
        poll_fn(|cx| last.poll_end(cx)).await;
        drop(last);
        assert_eq!(stalled.0.load(Ordering::Relaxed), MAX_STALLED);
        poll_fn(|cx| timers[0].poll_end(cx)).await;
        assert!(timers[0].since.elapsed() >= MAX_STALL_TIME);
        drop(timers);
        assert_eq!(stalled.0.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn an_http2_request_ends_only_if_it_stalls() {
        let stalled = StalledResponses::default();
        // The limit of stalled responses is reached already.
        stalled.0.store(MAX_STALLED, Ordering::Relaxed);
        let executor = StreamExecutor(stalled.clone());
        let (slow_end, slow) = oneshot::channel();
        executor.execute(async move {
            for _ in 0..10 {
                sleep(STALL_TIMEOUT / 2).await;
            }
            let _ = slow_end.send(());
        });
        let (silent_end, silent) = oneshot::channel::<()>();
        executor.execute(async move {
            let _held = silent_end;
            std::future::pending().await
        });
        let began = Instant::now();
        assert!(silent.await.is_err(), "the stalled request must be dropped");
        assert!((STALL_TIMEOUT..STALL_TIMEOUT * 2).contains(&began.elapsed()));
        slow.await.expect("a request that makes progress must finish");
        assert_eq!(stalled.0.load(Ordering::Relaxed), MAX_STALLED);
    }
}
