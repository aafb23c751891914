//! Measures how fast a holder sends leaves.

use std::time::Duration;

use crate::exchange::piece_layout::LEAF_SIZE;

/// Length of a period in which the rate is measured.
const MEASUREMENT_TIME: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct MeasuredRate {
    /// Bytes a second; `None` before the first period ends.
    rate: Option<u64>,
    /// Start of the current period, and the bytes received since.
    period_start: Duration,
    period_bytes: u64,
}

impl MeasuredRate {
    /// Returns the rate in bytes a second; `None` before the first period ends.
    pub(super) fn get(&self) -> Option<u64> {
        self.rate
    }

    /// Counts received bytes.
    pub(super) fn add(&mut self, bytes: u64, now: Duration) {
        self.period_bytes += bytes;
        let age = now.saturating_sub(self.period_start);
        if age < MEASUREMENT_TIME {
            return;
        }
        let measured = self.period_bytes * 1000 / u64::try_from(age.as_millis()).unwrap_or(u64::MAX).max(1);
        // After a pause, the old rate is a better estimate than an average that includes the pause.
        let has_paused = age >= 2 * MEASUREMENT_TIME;
        self.rate = Some(match self.rate {
            Some(rate) if has_paused => rate,
            Some(rate) => u64::midpoint(rate, measured),
            None if has_paused => LEAF_SIZE,
            None => measured,
        });
        (self.period_start, self.period_bytes) = (now, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_does_not_lower_the_rate() {
        let mut rate = MeasuredRate::default();
        rate.add(400, MEASUREMENT_TIME / 2);
        assert_eq!(rate.get(), None);
        rate.add(600, MEASUREMENT_TIME);
        assert_eq!(rate.get(), Some(2000));
        rate.add(500, 2 * MEASUREMENT_TIME);
        assert_eq!(rate.get(), Some(1500));
        rate.add(1, 9 * MEASUREMENT_TIME);
        assert_eq!(rate.get(), Some(1500));
    }
}
