//! Decides when the eviction scans all files again, and how much space it must free. A scan takes time for each file of
//! the node, cached or not.

use std::time::Duration;

use blobs::VolumeSpace;

/// Longest time between two scans. Needed because layouts and records change too.
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(600);
/// Shortest time from one scan's start to the next, as a multiple of the scan's duration.
const IDLE_FACTOR: u32 = 10;
/// While new copies fit, a scan only updates the size of the cache. It then waits this time for each file of the node.
const INTERVAL_PER_FILE: Duration = Duration::from_millis(10);

/// The last scan, and what has happened since its start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SinceScan {
    pub(super) elapsed: Duration,
    pub(super) scan_duration: Duration,
    pub(super) scanned_files: u32,
    /// Size of the copies that were received since. Those that this node need not keep belong to the cache.
    pub(super) new_bytes: u64,
    /// Whether a write lacks space, or the set of prefetched blobs has changed.
    pub(super) is_urgent: bool,
}

impl SinceScan {
    /// Whether a scan may be due. If not, the free space need not be measured for [`Self::is_scan_due`].
    pub(super) fn may_scan_be_due(&self) -> bool {
        self.is_scan_due(0)
    }

    /// Whether to scan now. `room_bytes`: how much the cache may grow before a copy must be deleted.
    pub(super) fn is_scan_due(&self, room_bytes: u64) -> bool {
        let is_size_outdated = self.new_bytes > 0 && self.elapsed >= INTERVAL_PER_FILE * self.scanned_files;
        let may_be_too_large = self.new_bytes > room_bytes;
        (self.is_urgent || may_be_too_large || is_size_outdated || self.elapsed >= MAX_SCAN_INTERVAL)
            && self.elapsed >= self.scan_duration * IDLE_FACTOR
    }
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

    /// `seconds` after a scan of 50,000 files that took one second.
    fn since(seconds: u64, new_bytes: u64) -> SinceScan {
        let (elapsed, scan_duration) = (Duration::from_secs(seconds), Duration::from_secs(1));
        SinceScan { elapsed, scan_duration, scanned_files: 50_000, new_bytes, is_urgent: false }
    }

    #[test]
    fn new_copies_that_fit_wait_for_a_time_that_grows_with_the_files() {
        assert!(!since(499, 100).is_scan_due(100) && since(500, 100).is_scan_due(100));
        assert!(SinceScan { scanned_files: 1000, ..since(10, 100) }.is_scan_due(100));
    }

    #[test]
    fn new_copies_that_may_not_fit_and_urgent_changes_wait_only_for_the_idle_time() {
        assert!(!since(9, 101).is_scan_due(100) && since(10, 101).is_scan_due(100));
        let urgent = |seconds| SinceScan { is_urgent: true, ..since(seconds, 0) };
        assert!(!urgent(9).is_scan_due(100) && urgent(10).is_scan_due(100));
    }

    #[test]
    fn without_changes_a_scan_is_due_every_ten_minutes() {
        assert!(!since(599, 0).may_scan_be_due() && since(600, 0).is_scan_due(u64::MAX));
    }
}
