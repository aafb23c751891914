//! Limits the parallel responses over the uplink of an edge, for all fetches together.
//!
//! A leaf is of use only when it is complete, and each new request waits behind the running ones. So a slow line gets
//! just enough of them to stay full.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

const MIN_RESPONSES: usize = 2;
const INITIAL_RESPONSES: usize = 4;
const MAX_RESPONSES: usize = 96;
/// A quicker response adds a slot, and one that takes twice as long removes its own. Several round trips by satellite.
const TARGET_TIME: Duration = Duration::from_secs(4);

pub(super) struct Uplink {
    free: Semaphore,
    slots: AtomicUsize,
}

impl Default for Uplink {
    fn default() -> Self {
        Self { free: Semaphore::new(INITIAL_RESPONSES), slots: AtomicUsize::new(INITIAL_RESPONSES) }
    }
}

impl Uplink {
    /// Also true until the first responses have shown otherwise.
    pub(super) fn is_slow(&self) -> bool {
        self.slots.load(Relaxed) < 2 * INITIAL_RESPONSES
    }

    /// Waits for a slot, first come, first served. Cancel safe.
    pub(super) async fn acquire(&self) -> Option<SemaphorePermit<'_>> {
        self.free.acquire().await.ok()
    }

    /// Releases the slot of a complete response.
    pub(super) fn release(&self, slot: SemaphorePermit<'_>, took: Duration) {
        let change = |step: isize| {
            let changed = |slots: usize| {
                slots.checked_add_signed(step).filter(|new| (MIN_RESPONSES..=MAX_RESPONSES).contains(new))
            };
            self.slots.try_update(Relaxed, Relaxed, changed).is_ok()
        };
        if took < TARGET_TIME && change(1) {
            self.free.add_permits(1);
        } else if took > 2 * TARGET_TIME && change(-1) {
            slot.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_slots_follow_the_speed_of_the_line() {
        let uplink = Uplink::default();
        for (seconds, expected) in [(6, INITIAL_RESPONSES), (1, MAX_RESPONSES), (30, MIN_RESPONSES)] {
            for _ in 0..200 {
                uplink.release(uplink.acquire().await.expect("a slot"), Duration::from_secs(seconds));
            }
            assert_eq!(uplink.free.available_permits(), expected);
        }
    }
}
