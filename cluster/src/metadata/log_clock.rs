//! Chooses the times of log entries.
//!
//! Only an operator sets the log time back. If most clocks were ahead and are then corrected, the log time is ahead.
//! If the log time waited for the clock, all pushes would have the same time, and no job would become due. Instead it
//! advances at half speed until the clock has caught up.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct LogClock {
    /// A log time, and when it was current. `Some` while the log time is ahead of the clock.
    reference: Mutex<Option<(u64, Instant)>>,
    /// The last time on which a majority of the voters agreed, and when that was.
    pub(super) agreed: Mutex<Option<(u64, Instant)>>,
}

impl LogClock {
    /// Returns the time of an entry that follows the log time `log_ms`, while the wall clock says `now_ms`. Both are in
    /// milliseconds since 1970.
    pub(super) fn next_ms(&self, now_ms: u64, log_ms: u64) -> u64 {
        let mut reference = self.reference.lock();
        if now_ms >= log_ms {
            *reference = None;
            return now_ms;
        }
        if let Some((start_ms, start)) = *reference {
            let time_ms = start_ms.saturating_add(half_ms(start.elapsed()));
            if time_ms >= log_ms {
                return time_ms;
            }
        }
        // The clock went back just now, or another leader has written later entries.
        *reference = Some((log_ms, Instant::now()));
        log_ms
    }
}

fn half_ms(passed: Duration) -> u64 {
    u64::try_from(passed.as_millis() / 2).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_log_time_goes_on_until_the_clock_has_caught_up() {
        let (clock, log_ms) = (LogClock::default(), 1_000_000);
        assert_eq!(clock.next_ms(log_ms + 5, log_ms), log_ms + 5);
        assert_eq!(clock.next_ms(0, log_ms), log_ms);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(clock.next_ms(60_000, log_ms), log_ms + 30_000);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(clock.next_ms(120_000, log_ms + 30_000), log_ms + 60_000);
        // Another node has led meanwhile.
        assert_eq!(clock.next_ms(120_000, log_ms + 90_000), log_ms + 90_000);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(clock.next_ms(2_000_000, log_ms + 90_000), 2_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn frequent_entries_do_not_speed_up_the_log_time() {
        let (clock, mut log_ms) = (LogClock::default(), 1_000_000);
        for _ in 0..=1000 {
            log_ms = clock.next_ms(0, log_ms);
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!(log_ms, 1_000_500);
    }
}
