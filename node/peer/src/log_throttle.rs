//! Writes one log line for many equal events, so that peers and clients cannot fill the log.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Shortest time between two log lines of the same kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Counts events and says when to log them.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<(Option<Instant>, u64)>);

impl LogThrottle {
    pub const fn new() -> Self {
        Self(Mutex::new((None, 0)))
    }

    /// Counts one event. Returns the number of events since the last log line if a new line is due.
    pub fn count(&self, now: Instant) -> Option<u64> {
        let mut state = self.0.lock();
        let (logged_at, events) = &mut *state;
        *events = events.saturating_add(1);
        let is_due = logged_at.is_none_or(|logged_at| now - logged_at >= LOG_INTERVAL);
        is_due.then(|| {
            *logged_at = Some(now);
            std::mem::take(events)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_is_told_and_later_ones_together() {
        let (throttle, now) = (LogThrottle::default(), Instant::now());
        assert_eq!(throttle.count(now), Some(1));
        for _ in 0..41 {
            assert_eq!(throttle.count(now + LOG_INTERVAL / 2), None);
        }
        assert_eq!(throttle.count(now + LOG_INTERVAL), Some(42));
        assert_eq!(throttle.count(now + LOG_INTERVAL), None);
    }
}
