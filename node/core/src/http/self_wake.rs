//! Polls a connection again at once if it woke itself.
//!
//! hyper passes each part of a request's body to the service through a channel. Both run in one task, so the task wakes
//! itself for each part. tokio then queues the task and wakes another thread to share the work, which costs about as
//! much as reading the part.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Maximum number of polls in a row. Then other tasks may run.
const MAX_POLLS: usize = 8;

/// Polls one future.
#[derive(Default)]
pub(super) struct SelfWakePoller(Arc<State>);

#[derive(Default)]
struct State {
    /// Whether the future was woken since its last poll began.
    is_woken: AtomicBool,
    /// The runtime's waker; none while the future is being polled.
    task: AtomicWaker,
}

impl Wake for State {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.task.wake();
    }
}

impl SelfWakePoller {
    /// Calls `poll` until it is ready or waits for something outside the task.
    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let State { is_woken, task } = &*self.0;
        let waker = Waker::from(Arc::clone(&self.0));
        task.take();
        for _ in 0..MAX_POLLS {
            // Unlike a store, a swap lets `poll` see the writes that another thread made before it woke the future.
            is_woken.swap(false, Ordering::SeqCst);
            if let Poll::Ready(output) = poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }
            task.register(cx.waker());
            // Checked after the registration, because another thread may have woken the future before it.
            if !is_woken.load(Ordering::SeqCst) {
                return Poll::Pending;
            }
            task.take();
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct CountingWaker(AtomicUsize);

    impl Wake for CountingWaker {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Polls a future that wakes itself `wakes` times. Returns how often it was polled and the runtime was woken.
    fn poll_waking(wakes: usize) -> (usize, usize) {
        let (runtime, mut polls) = (Arc::new(CountingWaker::default()), 0);
        let waker = Waker::from(Arc::clone(&runtime));
        let polled = SelfWakePoller::default().poll(&mut Context::from_waker(&waker), |cx| {
            polls += 1;
            if polls <= wakes {
                cx.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        });
        assert!(polled.is_pending());
        (polls, runtime.0.load(Ordering::SeqCst))
    }

    #[test]
    fn a_future_that_wakes_itself_is_polled_again_without_the_runtime() {
        assert_eq!(poll_waking(0), (1, 0));
        assert_eq!(poll_waking(3), (4, 0));
        assert_eq!(poll_waking(100), (MAX_POLLS, 1), "other tasks get their turn");
    }

    #[test]
    fn a_wake_up_from_outside_reaches_the_runtime() {
        let runtime = Arc::new(CountingWaker::default());
        let waker = Waker::from(Arc::clone(&runtime));
        let (poller, mut stored) = (SelfWakePoller::default(), None);
        for round in 1..4 {
            let polled = poller.poll(&mut Context::from_waker(&waker), |cx| {
                stored = Some(cx.waker().clone());
                Poll::<()>::Pending
            });
            assert!(polled.is_pending());
            stored.take().expect("polled").wake();
            assert_eq!(runtime.0.load(Ordering::SeqCst), round);
        }
    }
}
