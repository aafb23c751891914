//! This machine's clock. It can be wrong, so decisions read [`ClusterClock`](crate::cluster_clock::ClusterClock).

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns seconds since 1970.
pub fn unix_seconds() -> u64 {
    now_ms() / 1000
}

/// Returns milliseconds since 1970.
pub fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}
