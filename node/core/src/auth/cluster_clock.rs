//! The cluster's time. Tokens are issued and expire by this time, so a token of one node is valid at all others, even
//! if their clocks differ.
//!
//! The leader's clock sets the time of log entries. Between two entries, the time advances with this node's monotonic
//! clock.

use std::time::Instant;

use parking_lot::Mutex;

use crate::telemetry::log;

#[derive(Debug, Default)]
pub struct ClusterClock {
    /// A log time in milliseconds since 1970, and when it was current.
    reference: Mutex<Option<(u64, Instant)>>,
}

impl ClusterClock {
    /// Records that the log time is `log_ms` now, in milliseconds since 1970.
    pub fn set(&self, log_ms: u64) {
        *self.reference.lock() = Some((log_ms, Instant::now()));
    }

    /// Returns milliseconds since 1970. Uses this node's clock until this process knows a current log time.
    pub fn now_ms(&self) -> u64 {
        let reference = *self.reference.lock();
        reference.map_or_else(log::now_ms, |(log_ms, since)| {
            log_ms.saturating_add(u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX))
        })
    }

    /// Returns by how many seconds the clock of this node is ahead of the cluster's time. Negative if it is behind.
    pub fn seconds_ahead(&self) -> i64 {
        let seconds = |ms: u64| i64::try_from(ms / 1000).unwrap_or(i64::MAX);
        seconds(log::now_ms()).saturating_sub(seconds(self.now_ms()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_decides_what_time_it_is() {
        let clock = ClusterClock::default();
        assert!(clock.seconds_ahead().abs() <= 1);
        let hour_ms = 3_600_000;
        clock.set(log::now_ms() + hour_ms);
        assert!(clock.now_ms() >= log::now_ms() + hour_ms / 2);
        assert!((-3601..=-3500).contains(&clock.seconds_ahead()), "{}", clock.seconds_ahead());
    }
}
