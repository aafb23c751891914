//! Sends pings while a call waits for its response, so that QUIC notices lost packets early.
//!
//! QUIC detects a lost packet at once when a later one is acknowledged. Without a later packet it waits for a timer
//! that doubles each time. Calls are small and rare, so there often is no later packet. Therefore a call that gets no
//! quick response is followed by pings, which are empty calls, like TCP's tail loss probes. The pings are limited: one
//! in [`PING_INTERVAL`] for each peer, and [`MAX_CONCURRENT_PINGS`] in total.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// Shortest time between two pings to one peer. Most calls get their response sooner if no packet is lost.
pub(crate) const PING_INTERVAL: Duration = Duration::from_millis(25);
/// Timeout of a ping.
pub(crate) const PING_TIMEOUT: Duration = PING_INTERVAL.saturating_mul(8);
/// Maximum number of pings in progress to all peers: as many as eight unresponsive peers need. If hundreds of peers
/// respond late, the cause is load, and more pings would add to it.
pub(crate) const MAX_CONCURRENT_PINGS: usize = 64;
/// Maximum number of pings for one call. A peer that is silent for longer is unreachable or still works on the call.
const MAX_PINGS_PER_CALL: usize = 40;

/// Time of the last ping to a peer.
#[derive(Default)]
pub(crate) struct PingPace(Mutex<Option<Instant>>);

impl PingPace {
    /// Calls `ping` if none was sent within `interval`. It returns whether it has sent one.
    pub(crate) fn ping_if_due(&self, interval: Duration, ping: impl FnOnce() -> bool) {
        let mut last = self.0.lock();
        if last.is_none_or(|last| last.elapsed() >= interval) && ping() {
            *last = Some(Instant::now());
        }
    }
}

/// Waits for `call`, and starts a ping whenever one is due. Cancel safe if `call` is.
pub(crate) async fn ping_while_waiting<T>(
    call: impl Future<Output = T>,
    pace: &PingPace,
    ping: impl Fn() -> bool,
) -> T {
    let mut call = pin!(call);
    for _ in 0..MAX_PINGS_PER_CALL {
        if let Ok(response) = timeout(PING_INTERVAL, call.as_mut()).await {
            return response;
        }
        pace.ping_if_due(PING_INTERVAL, &ping);
    }
    call.await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_to_one_peer_share_its_nudges_and_each_has_a_bound() {
        let (pace, nudges) = (PingPace::default(), Cell::new(0));
        let nudge = || {
            nudges.set(nudges.get() + 1);
            true
        };
        ping_while_waiting(async {}, &pace, nudge).await;
        assert_eq!(nudges.get(), 0, "a call with a quick response needs no ping");
        let longer = tokio::time::sleep(PING_INTERVAL * (MAX_PINGS_PER_CALL as u32 + 10));
        let calls = [0, 1, 2].map(|_| ping_while_waiting(std::future::pending::<()>(), &pace, nudge));
        tokio::select! {
            () = longer => {}
            _ = futures::future::join_all(calls) => {}
        }
        assert_eq!(nudges.get(), MAX_PINGS_PER_CALL);
    }
}
