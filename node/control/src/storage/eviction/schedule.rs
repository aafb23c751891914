//! Decides when the eviction lists all files again, when it deletes copies, and how much space it must free.

use std::time::Duration;

use blobs::VolumeSpace;

/// Longest time between two runs of a task. Needed because records change, and other jobs delete files too.
const MAX_INTERVAL: Duration = Duration::from_secs(600);
/// Shortest time from one run's start to the next, as a multiple of the run's duration.
const IDLE_FACTOR: u32 = 10;

/// Whether to repeat a task that took `duration` and began `elapsed` ago. `has_changed`: its result may be outdated.
pub(super) fn is_due(elapsed: Duration, duration: Duration, has_changed: bool) -> bool {
    (has_changed || elapsed >= MAX_INTERVAL) && elapsed >= duration * IDLE_FACTOR
}

/// Returns the bytes to free for pushes. `shortage`: the bytes that a waiting write lacks. A write that would not fit
/// even into an empty cache must not cost any cached copy.
pub(super) fn needed_bytes(space: &VolumeSpace, shortage: u64, cache_bytes: u64) -> u64 {
    let shortage = if shortage <= cache_bytes { shortage } else { 0 };
    space.headroom().saturating_sub(space.free).max(shortage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_cannot_fit_frees_nothing() {
        let space = VolumeSpace { size: 2000, free: 1000 };
        assert_eq!((needed_bytes(&space, 300, 300), needed_bytes(&space, 301, 300)), (300, 0));
        assert_eq!(needed_bytes(&VolumeSpace { free: 40, ..space }, 301, 300), 60);
    }

    #[test]
    fn a_task_is_repeated_after_a_change_or_ten_minutes_but_takes_at_most_a_tenth_of_the_time() {
        let is_due_after = |elapsed, duration, has_changed| {
            is_due(Duration::from_secs(elapsed), Duration::from_secs(duration), has_changed)
        };
        assert!(!is_due_after(9, 1, true) && is_due_after(10, 1, true));
        assert!(!is_due_after(599, 1, false) && is_due_after(600, 1, false));
        assert!(!is_due_after(999, 100, false));
    }
}
