//! Slots for responses with content, for nodes of one locality: limits how many run in parallel and how many wait.
//!
//! Receivers can pass on a leaf only when it is complete. Leaves that share a slow link all complete late, so only few
//! responses run there in parallel. A fast link needs many, or it would be idle between a response and the next
//! request.

use std::io;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// Target duration of the responses that run in parallel. Longer than a round trip through full queues.
const TARGET_DURATION: Duration = Duration::from_millis(500);
/// Number of parallel responses on the slowest link, and before its speed is known.
const MIN_RESPONSES: u32 = 4;
/// A response that takes longer gives its slot back and continues, so that slow or dead readers cannot occupy all
/// slots.
const MAX_SLOT_TIME: Duration = Duration::from_millis(1500);
/// Number of waiting requests for each running response. Kept small, because leaves of waiting requests already count
/// as sent, and would be sent twice while others were not sent at all.
const WAITING_PER_RESPONSE: usize = 2;

/// Computes how many responses may run in parallel.
#[derive(Debug)]
pub(in crate::exchange) struct ResponsePace {
    max: usize,
    /// Estimated duration of a response that does not share the link. The shortest recent value, because a reader may
    /// be slow for its own reasons.
    response_time: Duration,
}

impl ResponsePace {
    pub(in crate::exchange) fn new(max: usize) -> Self {
        Self { max, response_time: TARGET_DURATION / MIN_RESPONSES }
    }

    /// Records that a response of at least one leaf took `time` while `running` responses shared the link.
    pub(in crate::exchange) fn record_response(&mut self, time: Duration, running: usize) {
        let response_time = time / u32::try_from(running.max(1)).unwrap_or(u32::MAX);
        self.response_time =
            response_time.min(self.response_time + response_time / 8).max(Duration::from_millis(1));
    }

    /// Returns how many responses may run in parallel.
    pub(in crate::exchange) fn max_responses(&self) -> usize {
        let parallel = TARGET_DURATION.as_micros() / self.response_time.as_micros().max(1);
        usize::try_from(parallel).unwrap_or(usize::MAX).max(MIN_RESPONSES as usize).min(self.max)
    }

    /// Returns how many requests may wait.
    pub(in crate::exchange) fn max_waiting(&self) -> usize {
        WAITING_PER_RESPONSE * self.max_responses()
    }
}

/// Slots of one locality.
pub(super) struct ServeSlots {
    free: Semaphore,
    /// Slots for responses that exceeded [`MAX_SLOT_TIME`], because they still use memory.
    long: Semaphore,
    state: Mutex<State>,
}

struct State {
    pace: ResponsePace,
    /// Current number of slots, free or not. Each response moves it by at most one towards `pace.max_responses()`.
    all: usize,
    waiting: usize,
}

/// Permission to send a response. Dropping it lets the next one start.
pub(super) struct ServeSlot<'a> {
    slots: &'a ServeSlots,
    permit: SemaphorePermit<'a>,
    began: Instant,
    /// Responses that ran when this one started, including itself.
    running: usize,
}

/// Permission to wait for a slot.
pub(super) struct QueuePlace<'a>(&'a ServeSlots);

impl ServeSlots {
    /// `max` is the maximum number of slots. `long` is the number of extra slots for responses that have exceeded
    /// [`MAX_SLOT_TIME`].
    pub(super) fn new(max: usize, long: usize) -> Self {
        let pace = ResponsePace::new(max);
        let state = State { all: pace.max_responses(), pace, waiting: 0 };
        Self { free: Semaphore::new(state.all), long: Semaphore::new(long), state: Mutex::new(state) }
    }

    /// Whether at least `enough` responses run, or all slots are in use.
    pub(super) fn are_busy(&self, enough: usize) -> bool {
        let state = self.state.lock();
        self.running(&state) >= enough.min(state.all)
    }

    fn running(&self, state: &State) -> usize {
        state.all.saturating_sub(self.free.available_permits())
    }

    /// Returns a slot if one is free and no request waits.
    pub(super) fn try_acquire(&self) -> Option<ServeSlot<'_>> {
        self.free.try_acquire().ok().map(|permit| self.start_slot(permit))
    }

    /// Returns a place in the queue, or `None` if it is full. With `is_required`, the limit is ignored.
    pub(super) fn enqueue(&self, is_required: bool) -> Option<QueuePlace<'_>> {
        let mut state = self.state.lock();
        let is_free = is_required || state.waiting < state.pace.max_waiting();
        state.waiting += usize::from(is_free);
        drop(state);
        is_free.then(|| QueuePlace(self))
    }

    fn start_slot<'a>(&'a self, permit: SemaphorePermit<'a>) -> ServeSlot<'a> {
        let running = self.running(&self.state.lock());
        ServeSlot { slots: self, permit, began: Instant::now(), running }
    }
}

impl<'a> QueuePlace<'a> {
    /// Waits for a slot, first come, first served; `None` when the time is up. Cancel safe.
    pub(super) async fn wait(self, max_wait: Duration) -> Option<ServeSlot<'a>> {
        let slots = self.0;
        let permit = timeout(max_wait, slots.free.acquire()).await.ok()?.ok()?;
        Some(slots.start_slot(permit))
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.0.state.lock().waiting -= 1;
    }
}

impl ServeSlot<'_> {
    /// Runs a response in this slot. `has_leaf`: the response is long enough to measure the link's speed. Dropping the
    /// future releases the slot.
    pub(super) async fn run(
        self,
        has_leaf: bool,
        response: impl Future<Output = io::Result<()>>,
    ) -> io::Result<()> {
        let mut response = pin!(response);
        if let Ok(sent) = timeout(MAX_SLOT_TIME, &mut response).await {
            if sent.is_ok() && has_leaf {
                self.release();
            }
            return sent;
        }
        let long = self.slots.long.try_acquire();
        if long.is_err() {
            let sent = response.await;
            drop(self);
            return sent;
        }
        self.release();
        response.await
    }

    /// Releases the slot after a measurement, and adds or removes one slot if the new estimate says so.
    fn release(self) {
        let mut state = self.slots.state.lock();
        let running = self.slots.running(&state).min(self.running);
        state.pace.record_response(self.began.elapsed(), running);
        let target = state.pace.max_responses();
        if target < state.all {
            state.all -= 1;
            self.permit.forget();
        } else if target > state.all {
            state.all += 1;
            self.slots.free.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAF: Duration = Duration::from_millis(200);

    #[test]
    fn few_share_a_slow_link_and_many_a_fast_one() {
        let mut pace = ResponsePace::new(16);
        assert_eq!(pace.max_responses(), 4, "the link's speed is unknown");
        for _ in 0..100 {
            // All running responses share the link.
            let running = pace.max_responses();
            pace.record_response(LEAF * u32::try_from(running).expect("few"), running);
        }
        assert_eq!((pace.max_responses(), pace.max_waiting()), (4, 8));
        pace.record_response(Duration::from_millis(100), 2);
        assert_eq!(pace.max_responses(), 10, "one quick response shows the speed of the link");
        pace.record_response(10 * LEAF, 10);
        assert_eq!(pace.max_responses(), 6, "a slow response may be the reader's fault");
        assert_eq!(ResponsePace::new(1).max_responses(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn turns_follow_the_pace_one_by_one_and_those_who_wait_are_bounded() {
        let slots = ServeSlots::new(6, 1);
        for running in [4, 5, 6, 6] {
            let acquired: Vec<_> = std::iter::from_fn(|| slots.try_acquire()).collect();
            assert_eq!(acquired.len(), running);
            assert!(slots.are_busy(running) && slots.are_busy(100));
            tokio::time::advance(Duration::from_millis(10)).await;
            let mut acquired = acquired.into_iter();
            acquired.next().expect("one").release();
        }
        for _ in 0..100 {
            let acquired: Vec<_> = std::iter::from_fn(|| slots.try_acquire()).collect();
            tokio::time::advance(LEAF * u32::try_from(acquired.len()).expect("few")).await;
            acquired.into_iter().for_each(ServeSlot::release);
        }
        let acquired: Vec<_> = std::iter::from_fn(|| slots.try_acquire()).collect();
        let places: Vec<_> = std::iter::from_fn(|| slots.enqueue(false)).collect();
        assert_eq!((acquired.len(), places.len()), (4, 8));
        assert!(slots.enqueue(true).expect("a required response gets a place").wait(LEAF).await.is_none());
        drop((acquired, places));
        assert!(slots.try_acquire().is_some() && slots.enqueue(false).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn one_answer_that_hangs_goes_on_without_its_turn_and_the_next_keeps_its_own() {
        let slots = ServeSlots::new(2, 1);
        let hangs = || async {
            let slot = slots.try_acquire().expect("a turn");
            timeout(2 * MAX_SLOT_TIME, slot.run(true, std::future::pending())).await
        };
        let free = async {
            tokio::time::sleep(MAX_SLOT_TIME + LEAF).await;
            slots.try_acquire().into_iter().chain(slots.try_acquire()).count()
        };
        let (.., free) = tokio::join!(hangs(), hangs(), free);
        assert_eq!(free, 1);
        assert!(slots.try_acquire().is_some());
    }
}
