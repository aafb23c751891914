//! Keeps the totals of the state in memory, and up to date with each write.
//!
//! The first request counts them in the whole state. Writes do not wait for that: their differences are collected
//! meanwhile.

use std::sync::Arc;

use cluster_core::state::totals::{Subtotals, Totals};
use parking_lot::Mutex;

/// Totals of the state, counted on first use. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct KeptTotals {
    phase: Arc<Mutex<Phase>>,
    /// Held during a count, so that other requests wait for its result.
    counting: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Uncounted,
    /// Has the differences of the writes since the count began.
    Counting(Vec<AtIndex>),
    Counted(AtIndex),
}

/// Subtotals of a state or of a write, with the index of its last log entry.
#[derive(Debug)]
pub(super) struct AtIndex {
    pub(super) index: u64,
    pub(super) subtotals: Subtotals,
}

impl AtIndex {
    fn add(&mut self, write: Self) {
        // The count may have seen the write already.
        if write.index > self.index {
            self.index = write.index;
            self.subtotals.add(write.subtotals);
        }
    }
}

impl KeptTotals {
    /// Adds the difference of a write. Call this after the write.
    pub(super) fn record(&self, write: AtIndex) {
        match &mut *self.phase.lock() {
            Phase::Uncounted => {}
            Phase::Counting(writes) => writes.push(write),
            Phase::Counted(state) => state.add(write),
        }
    }

    /// Forgets the totals. Call this after a snapshot has replaced the state.
    pub(super) fn reset(&self) {
        *self.phase.lock() = Phase::Uncounted;
    }

    /// Returns the totals. If they are unknown, calls `count`, which must open a new view of the state.
    pub(super) fn get<E>(&self, count: impl FnOnce() -> Result<AtIndex, E>) -> Result<Totals, E> {
        let _counting = self.counting.lock();
        match &mut *self.phase.lock() {
            Phase::Counted(state) => return Ok(state.subtotals.totals()),
            phase => *phase = Phase::Counting(Vec::new()),
        }
        let counted = count();
        let mut phase = self.phase.lock();
        let Phase::Counting(writes) = std::mem::take(&mut *phase) else {
            // A snapshot replaced the state during the count, so the result is not kept.
            return Ok(counted?.subtotals.totals());
        };
        let mut state = counted?;
        writes.into_iter().for_each(|write| state.add(write));
        let totals = state.subtotals.totals();
        *phase = Phase::Counted(state);
        Ok(totals)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::view::{MemoryView, ViewMut as _};

    use super::*;

    /// Returns subtotals of this many blobs with too few copies.
    fn blobs(index: u64, count: u8) -> AtIndex {
        let mut view = MemoryView::default();
        (0..count).for_each(|number| view.put(vec![b'u', number], Vec::new()));
        AtIndex { index, subtotals: Subtotals::of_state(&view).unwrap() }
    }

    fn total(kept: &KeptTotals, count: impl FnOnce() -> Result<AtIndex, ()>) -> Result<u64, ()> {
        kept.get(count).map(|totals| totals.blobs_with_too_few_copies)
    }

    #[test]
    fn each_write_is_added_once_and_the_state_is_counted_once() {
        let kept = KeptTotals::default();
        kept.record(blobs(1, 1));
        let count = || {
            kept.record(blobs(2, 2));
            kept.record(blobs(3, 4));
            Ok(blobs(2, 1 + 2))
        };
        assert_eq!(total(&kept, count), Ok(7));
        kept.record(blobs(3, 4));
        kept.record(blobs(4, 8));
        assert_eq!(total(&kept, || Err(())), Ok(15));
    }

    #[test]
    fn the_state_is_counted_again_after_a_snapshot_or_a_failure() {
        let kept = KeptTotals::default();
        assert_eq!(total(&kept, || Err(())), Err(()));
        let replaced_meanwhile = || {
            kept.reset();
            Ok(blobs(1, 1))
        };
        assert_eq!(total(&kept, replaced_meanwhile), Ok(1));
        assert_eq!(total(&kept, || Ok(blobs(5, 2))), Ok(2));
        kept.reset();
        assert_eq!(total(&kept, || Ok(blobs(9, 3))), Ok(3));
    }
}
