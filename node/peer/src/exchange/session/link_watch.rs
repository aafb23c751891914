//! Follows the measurements of the link to one holder during a fetch.

use std::time::Duration;

use crate::link::LinkState;

/// Bytes that show that a holder is alive. They take an eighth of a second at 64 kbit/s.
const SIGN_OF_LIFE_BYTES: u64 = 1024;
/// Time for the first handshake over an uplink, whose rate is not known yet.
const UPLINK_SETUP_TIME: Duration = Duration::from_secs(2);

/// What one fetch has seen of the link to a holder.
#[derive(Default)]
pub(super) struct Liveness {
    pub(super) is_behind_uplink: bool,
    /// The largest so far: a link that is cut no longer looks slow.
    pub(super) extra_time: Duration,
    /// Time of the last sign of life.
    pub(super) heard_at: Option<Duration>,
    /// Bytes that the link had received then.
    received_bytes: Option<u64>,
}

impl Liveness {
    /// Returns whether the measurement is a sign of life.
    pub(super) fn update(&mut self, now: Duration, (link, is_behind_uplink): (LinkState, bool)) -> bool {
        let setup_time = if is_behind_uplink { UPLINK_SETUP_TIME } else { Duration::ZERO };
        (self.is_behind_uplink, self.extra_time) =
            (is_behind_uplink, self.extra_time.max(link.extra_time + setup_time));
        let is_alive = link.received_bytes
            >= *self.received_bytes.get_or_insert(link.received_bytes) + SIGN_OF_LIFE_BYTES;
        if is_alive {
            (self.heard_at, self.received_bytes) = (Some(now), Some(link.received_bytes));
        }
        is_alive
    }
}
