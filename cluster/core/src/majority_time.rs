//! Decides by which time a leader dates a log entry. While a majority of the voters has right clocks, no entry is dated
//! more than [`MAX_DIFFERENCE_MS`] ahead.

/// Largest difference between the clocks of two nodes that agree, in milliseconds. `shoal status` names a full node
/// whose clock differs by more from most others.
pub const MAX_DIFFERENCE_MS: u64 = 30_000;

/// The clocks of the voters, as a leader knows them. All times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Clocks<'a> {
    pub own_ms: u64,
    /// Clocks of the other voters that have replied just now.
    pub others_ms: &'a [u64],
    /// Number of all voters, the leader included.
    pub voters: usize,
    /// The last time on which a majority agreed, advanced by the monotonic clock.
    pub steady_ms: u64,
}

/// Time for an entry, by its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryTime {
    /// The leader's clock, with which a majority agrees.
    Own(u64),
    /// The time of a majority that contradicts the leader, which should hand over.
    Majority(u64),
    /// The clocks differ, and too few have replied to tell which is right. The time goes on without a jump.
    Steady(u64),
}

impl EntryTime {
    pub fn ms(self) -> u64 {
        let (Self::Own(ms) | Self::Majority(ms) | Self::Steady(ms)) = self;
        ms
    }
}

pub fn entry_time(clocks: Clocks<'_>) -> EntryTime {
    let Clocks { own_ms, others_ms, voters, steady_ms } = clocks;
    let mut all: Vec<u64> = others_ms.iter().copied().chain([own_ms]).collect();
    all.sort_unstable();
    let majority = voters.max(all.len()) / 2 + 1;
    let Some(spare) = all.len().checked_sub(majority) else {
        return EntryTime::Steady(steady_ms.min(own_ms));
    };
    // Every majority has a right clock, so the true time lies between these two.
    let (earliest, latest) = (all[spare], all[majority - 1]);
    if own_ms.abs_diff(earliest).max(own_ms.abs_diff(latest)) <= MAX_DIFFERENCE_MS {
        return EntryTime::Own(own_ms);
    }
    let time_ms = steady_ms.clamp(earliest, latest);
    if own_ms.abs_diff(own_ms.clamp(earliest, latest)) > MAX_DIFFERENCE_MS {
        EntryTime::Majority(time_ms)
    } else {
        EntryTime::Steady(time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::EntryTime::{Majority, Own, Steady};
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const YEAR: u64 = 365 * 86_400_000;
    const AHEAD: u64 = NOW + YEAR;
    const BEHIND: u64 = NOW - YEAR;
    const STEADY: u64 = NOW - 100;

    #[test]
    fn the_time_follows_the_majority() {
        let cases: [(u64, &[u64], usize, EntryTime); 13] = [
            (AHEAD, &[], 1, Own(AHEAD)),
            (NOW + 30_000, &[NOW, NOW], 3, Own(NOW + 30_000)),
            (NOW + 30_001, &[NOW, NOW], 3, Majority(NOW)),
            (BEHIND, &[NOW, NOW], 3, Majority(NOW)),
            (NOW, &[NOW, AHEAD], 3, Own(NOW)),
            (AHEAD, &[AHEAD, AHEAD], 3, Own(AHEAD)),
            (AHEAD, &[AHEAD], 3, Own(AHEAD)),
            (AHEAD, &[AHEAD, NOW, NOW, NOW], 5, Majority(NOW)),
            (AHEAD, &[AHEAD, NOW], 5, Steady(NOW)),
            (AHEAD, &[NOW], 3, Steady(NOW)),
            (BEHIND, &[NOW], 2, Steady(STEADY)),
            (NOW, &[BEHIND], 3, Steady(STEADY)),
            (AHEAD, &[], 3, Steady(STEADY)),
        ];
        for (own_ms, others_ms, voters, wanted) in cases {
            let clocks = Clocks { own_ms, others_ms, voters, steady_ms: STEADY };
            assert_eq!(entry_time(clocks), wanted, "{clocks:?}");
        }
    }
}
