//! Measures how fast leaves arrive over one class of links, for all fetches together.

use std::time::Duration;

use tokio::time::Instant;

/// Fewer bytes say more about the round trip than about the rate.
const MIN_BYTES: u64 = 1 << 20;
/// After this many bytes, what was measured before counts half.
const HALF_LIFE_BYTES: u64 = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct LinkSpeed {
    bytes: u64,
    /// Time during which at least one of these bytes was awaited.
    busy: Duration,
    last_end: Option<Instant>,
}

impl LinkSpeed {
    /// Counts a leaf that was awaited from `start` until `end`, which is now.
    pub(super) fn add(&mut self, bytes: u64, start: Instant, end: Instant) {
        self.busy += end.saturating_duration_since(self.last_end.map_or(start, |last| last.max(start)));
        (self.bytes, self.last_end) = (self.bytes + bytes, Some(end));
        if self.bytes > 2 * HALF_LIFE_BYTES {
            (self.bytes, self.busy) = (self.bytes / 2, self.busy / 2);
        }
    }

    /// Bytes a second; `None` until enough have arrived.
    pub(super) fn rate(&self) -> Option<u64> {
        (self.bytes >= MIN_BYTES).then(|| (self.bytes as f64 / self.busy.as_secs_f64()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_leaves_share_their_time_and_pauses_do_not_count() {
        let (mut speed, start) = (LinkSpeed::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        speed.add(MIN_BYTES / 2, at(0), at(1));
        assert_eq!(speed.rate(), None);
        speed.add(MIN_BYTES / 2, at(0), at(1));
        speed.add(MIN_BYTES, at(100), at(101));
        assert_eq!(speed.rate(), Some(MIN_BYTES));
        (0..500).for_each(|second| speed.add(MIN_BYTES / 2, at(200 + 4 * second), at(204 + 4 * second)));
        assert!(speed.rate() < Some(MIN_BYTES / 7), "the link has become slower: {speed:?}");
    }
}
