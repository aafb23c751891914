//! Measures the link to one peer: its bytes, its round trip, and whether blobs fill it.

use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metrics::Counter;

/// Longest wait of a stream behind the others on a link to an edge. A megabyte takes two minutes at 64 kbit/s.
pub(crate) const MAX_BACKLOG_TIME: Duration = Duration::from_secs(300);
/// Shorter reads and writes are requests or acknowledgements, in bytes.
const MIN_CONTENT_SIZE: usize = 500;
/// A transfer that ends sooner has left no queue behind.
const MIN_BUSY_TIME: Duration = Duration::from_millis(500);
/// Longest pause within a transfer, as while TCP waits to repeat a packet.
const MAX_BUSY_PAUSE: Duration = Duration::from_secs(5);
/// Time for full queues and the packets that they drop. The measured round trip shows them only later.
const QUEUE_TIME: Duration = Duration::from_secs(10);
/// A handshake and a call take this many round trips.
const ROUND_TRIPS: u32 = 4;
/// A peer can delay its acknowledgements at will.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);

/// What is known about the link to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkState {
    /// Bytes of content that have arrived on all streams, including those that cannot be decrypted yet.
    pub received_bytes: u64,
    /// Time by which limits that suit a data centre are extended. Zero between full nodes.
    pub extra_time: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// Both directions, with encryption and packet headers.
    pub(crate) wire_bytes: Counter,
    /// See [`LinkState::received_bytes`].
    pub(crate) received_bytes: Counter,
    pub(crate) round_trip: Mutex<Duration>,
    /// Times of the first and the last bytes of the latest transfer.
    transfer: Mutex<Option<(Instant, Instant)>>,
}

impl Link {
    pub(crate) fn record_received(&self, bytes: usize) {
        if bytes >= MIN_CONTENT_SIZE {
            self.received_bytes.add(bytes as u64);
        }
        self.record_moved(bytes);
    }

    pub(crate) fn record_moved(&self, bytes: usize) {
        if bytes >= MIN_CONTENT_SIZE {
            let (now, mut transfer) = (Instant::now(), self.transfer.lock());
            let running = transfer.filter(|(_, last)| now - *last < MAX_BUSY_PAUSE);
            *transfer = Some((running.map_or(now, |(first, _)| first), now));
        }
    }

    /// Whether bytes of blobs have moved within `time`.
    pub(crate) fn has_moved_within(&self, time: Duration) -> bool {
        self.transfer.lock().is_some_and(|(_, last)| last.elapsed() < time)
    }

    /// Whether a long transfer is running.
    pub(crate) fn is_busy(&self) -> bool {
        self.transfer
            .lock()
            .is_some_and(|(first, last)| last - first >= MIN_BUSY_TIME && last.elapsed() < MAX_BUSY_PAUSE)
    }
}

/// See [`LinkState::extra_time`].
pub(crate) fn extra_time(round_trip: Duration, is_busy: bool) -> Duration {
    round_trip.min(MAX_ROUND_TRIP) * ROUND_TRIPS + if is_busy { QUEUE_TIME } else { Duration::ZERO }
}

/// Returns the bytes of the Ethernet and IP headers of a packet to this address.
pub(crate) fn header_bytes(to: IpAddr) -> u64 {
    if to.to_canonical().is_ipv4() { 14 + 20 } else { 14 + 40 }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_long_transfer_makes_a_link_busy() {
        let link = Link::default();
        for (pause_ms, bytes, is_busy) in [
            (0, 60_000, false),
            (900, 40, false),
            (100, 1400, true),
            (4000, 40, true),
            (1000, 40, false),
            (0, 1400, false),
        ] {
            advance(Duration::from_millis(pause_ms)).await;
            link.record_received(bytes);
            assert_eq!(link.is_busy(), is_busy, "{bytes} bytes after {pause_ms} ms");
        }
        assert_eq!(link.received_bytes.get(), 62_800);
    }
}
