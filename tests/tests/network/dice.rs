//! Random numbers from a seed, which is printed. The same seed gives the same faults in the same order, but the clients
//! still run at their own speed.

use std::time::Duration;

use tests::journal::random;

use crate::network::report;

/// Random number generator (xorshift).
pub(crate) struct Dice(u64);

impl Dice {
    /// Uses the seed in `SHOAL_TEST_SEED`, or a new one.
    pub(crate) fn new(row: &str) -> Self {
        let given = std::env::var("SHOAL_TEST_SEED").ok().and_then(|text| text.parse().ok());
        let seed = given.unwrap_or_else(|| u64::from(std::process::id()) << 20 ^ random() >> 24);
        report(row, &format!("SHOAL_TEST_SEED={seed}"));
        // xorshift never leaves zero, so the state must not be zero.
        Self(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    /// Returns a number below `sides`.
    pub(crate) fn roll(&mut self, sides: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as usize % sides.max(1)
    }

    /// Returns a time from `least` to `most`.
    pub(crate) fn time(&mut self, least: Duration, most: Duration) -> Duration {
        let span = most.saturating_sub(least).as_micros() as usize;
        least + Duration::from_micros(self.roll(span) as u64)
    }

    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for at in (1..items.len()).rev() {
            items.swap(at, self.roll(at + 1));
        }
    }
}
