//! The cluster's time. Logins are issued and expire by this time, so a token of one node is valid at all others, even
//! if their clocks differ.
//!
//! The clocks of most voters set the time of log entries. Between two entries, the time advances with this node's
//! monotonic clock. A node that cannot ask the cluster also follows its wall clock, if that shows a later time.

use std::time::Instant;

use parking_lot::Mutex;

use crate::wall_clock;

/// The wall clock has jumped if it has gained or lost more than this, in milliseconds.
const MAX_DRIFT_MS: u64 = 20_000;

pub struct ClusterClock {
    reference: Mutex<Reference>,
    /// Returns the time of the last applied entry. After a jump of all clocks, the reference follows it a second later.
    log_time: Box<dyn Fn() -> u64 + Send + Sync>,
}

/// A log time, with the readings of both clocks when it was current. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
struct Reference {
    log_ms: u64,
    wall_ms: u64,
    at: Instant,
    follows_wall_clock: bool,
}

impl Reference {
    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn time_ms(&self, elapsed_ms: u64, wall_ms: u64) -> u64 {
        let by_wall_ms = if self.follows_wall_clock { wall_ms.saturating_sub(self.wall_ms) } else { 0 };
        self.log_ms.saturating_add(elapsed_ms.max(by_wall_ms))
    }
}

impl ClusterClock {
    /// Starts with the later of this node's clock and the log time, which may be old.
    pub fn new(log_time: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let log_ms = log_time();
        let reference = Reference { log_ms, wall_ms: log_ms, at: Instant::now(), follows_wall_clock: true };
        Self { reference: Mutex::new(reference), log_time: Box::new(log_time) }
    }

    /// Records that the log time is `log_ms` now.
    pub fn set(&self, log_ms: u64) {
        *self.reference.lock() = Reference {
            log_ms,
            wall_ms: wall_clock::now_ms(),
            at: Instant::now(),
            follows_wall_clock: false,
        };
    }

    /// Lets jumps of the wall clock count until the next [`Self::set`].
    pub fn follow_wall_clock(&self) {
        self.reference.lock().follows_wall_clock = true;
    }

    /// Whether the wall clock was set, or the machine has slept, since the last [`Self::set`].
    pub fn has_jumped(&self) -> bool {
        let reference = *self.reference.lock();
        reference.wall_ms.saturating_add(reference.elapsed_ms()).abs_diff(wall_clock::now_ms()) > MAX_DRIFT_MS
    }

    /// Returns milliseconds since 1970, and never less than the log time.
    pub fn now_ms(&self) -> u64 {
        let reference = *self.reference.lock();
        reference.time_ms(reference.elapsed_ms(), wall_clock::now_ms()).max((self.log_time)())
    }

    /// Returns by how many seconds the clock of this node is ahead of the cluster's time. Negative if it is behind.
    pub fn seconds_ahead(&self) -> i64 {
        let now_ms = self.now_ms();
        (wall_clock::now_ms().cast_signed() - now_ms.cast_signed()) / 1000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn the_cluster_decides_what_time_it_is() {
        let clock = ClusterClock::new(|| wall_clock::now_ms() - HOUR_MS);
        assert!(clock.seconds_ahead().abs() <= 1 && clock.has_jumped());
        clock.set(wall_clock::now_ms() + HOUR_MS);
        assert!(clock.now_ms() >= wall_clock::now_ms() + HOUR_MS / 2);
        assert!((-3601..=-3500).contains(&clock.seconds_ahead()), "{}", clock.seconds_ahead());
    }

    #[test]
    fn the_time_is_never_before_the_last_entry() {
        let clock = ClusterClock::new(|| 9 * HOUR_MS);
        clock.set(HOUR_MS);
        assert_eq!(clock.now_ms(), 9 * HOUR_MS);
    }

    #[test]
    fn a_wall_clock_counts_only_without_the_cluster_and_only_forwards() {
        let linked = Reference { log_ms: 1000, wall_ms: 5000, at: Instant::now(), follows_wall_clock: false };
        let cut_off = Reference { follows_wall_clock: true, ..linked };
        assert_eq!(
            [linked.time_ms(10, 9000), cut_off.time_ms(10, 9000), cut_off.time_ms(10, 0)],
            [1010, 5000, 1010]
        );
    }
}
