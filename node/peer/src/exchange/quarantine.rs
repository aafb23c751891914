//! Excludes nodes that repeatedly sent wrong pieces, across all fetches. Within one fetch, the session already drops a
//! holder after its first wrong piece.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::time::Instant;

use crate::metrics::Counter;

/// Number of wrong pieces after which a node is excluded.
const MAX_WRONG_PIECES: u32 = 3;

/// How long a node is excluded, and how long a wrong piece is counted.
const QUARANTINE_TIME: Duration = Duration::from_secs(600);

/// Number of wrong pieces of each node, and the time of the last one.
#[derive(Default)]
pub(super) struct Quarantine {
    wrong: Mutex<BTreeMap<NodeId, (u32, Instant)>>,
    /// How often a quarantine was started.
    pub(super) started_total: Counter,
}

impl Quarantine {
    /// Counts a wrong piece from `node`. Returns true if this starts its quarantine.
    pub(super) fn record_wrong_piece(&self, node: NodeId, now: Instant) -> bool {
        let mut entries = self.wrong.lock();
        entries.retain(|_, (_, last)| now - *last < QUARANTINE_TIME);
        let (wrong, last) = entries.entry(node).or_insert((0, now));
        *wrong = wrong.saturating_add(1);
        *last = now;
        let is_start = *wrong == MAX_WRONG_PIECES;
        self.started_total.add(u64::from(is_start));
        is_start
    }

    /// Whether `node` is quarantined.
    pub(super) fn contains(&self, node: NodeId, now: Instant) -> bool {
        self.wrong.lock().get(&node).is_some_and(|entry| is_quarantined(entry, now))
    }

    /// Returns how many nodes are quarantined.
    pub(super) fn count_quarantined(&self, now: Instant) -> usize {
        self.wrong.lock().values().filter(|entry| is_quarantined(entry, now)).count()
    }
}

fn is_quarantined((wrong, last): &(u32, Instant), now: Instant) -> bool {
    *wrong >= MAX_WRONG_PIECES && now - *last < QUARANTINE_TIME
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_third_wrong_piece_begins_a_quarantine_that_ends() {
        let (quarantine, now) = (Quarantine::default(), Instant::now());
        let [node, other] = [1, 2].map(|node| NodeId::new(node).expect("not zero"));
        assert!(
            !quarantine.record_wrong_piece(node, now)
                && !quarantine.record_wrong_piece(node, now)
                && !quarantine.contains(node, now)
        );
        assert!(quarantine.record_wrong_piece(node, now) && quarantine.contains(node, now));
        assert!(!quarantine.contains(other, now));
        assert_eq!((quarantine.started_total.get(), quarantine.count_quarantined(now)), (1, 1));
        assert!(!quarantine.record_wrong_piece(node, now), "the start is reported once");
        let later = now + QUARANTINE_TIME;
        assert!(!quarantine.contains(node, later));
        assert_eq!((quarantine.started_total.get(), quarantine.count_quarantined(later)), (1, 0));
        assert!(!quarantine.record_wrong_piece(node, later), "old wrong pieces are no longer counted");
    }
}
