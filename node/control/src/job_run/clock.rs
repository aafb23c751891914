//! Clocks for jobs.

use std::time::{Duration, Instant};

use cluster_core::state::rewind::MIN_REWIND_MS;
use runtime::wall_clock::now_ms;

/// Wall clock that jumps ahead by a minute at most, so that setting the clock of a machine cannot make anything expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyClock {
    started: Instant,
    started_ms: u64,
}

impl SteadyClock {
    /// Starts with the current time of the wall clock.
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), started_ms: now_ms() }
    }

    /// Returns milliseconds since 1970: the wall clock, limited to the start time plus the time that has passed since
    /// then.
    pub(crate) fn now_ms(&self) -> u64 {
        self.at(now_ms(), self.started.elapsed())
    }

    fn at(&self, wall_ms: u64, elapsed: Duration) -> u64 {
        /// Tolerance for normal corrections of the wall clock, in milliseconds.
        const TOLERANCE_MS: u64 = 60 * 1000;
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        wall_ms.min(self.started_ms.saturating_add(elapsed_ms).saturating_add(TOLERANCE_MS))
    }
}

/// Returns when work is due that was planned at `planned_ms` for `next_ms`. A plan from the future, which a wrong clock
/// has made, is due at once.
pub(crate) fn due_ms(planned_ms: u64, next_ms: u64, now_ms: u64) -> u64 {
    if planned_ms > now_ms.saturating_add(MIN_REWIND_MS) { now_ms } else { next_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_ahead_does_not_count() {
        let clock = SteadyClock { started: Instant::now(), started_ms: 1_000_000 };
        let hour = Duration::from_secs(3600);
        assert_eq!(clock.at(4_600_000, hour), 4_600_000);
        assert_eq!(clock.at(500_000, hour), 500_000, "the clock may go back");
        assert_eq!(clock.at(400 * 24 * 3_600_000, hour), 4_660_000);
    }
}
