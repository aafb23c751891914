//! Newest log entries, in memory: mostly those that followers and the state need next. Without IO.

use std::collections::VecDeque;

use super::super::type_config::Entry;

/// Maximum bytes of the kept records, unless the newest alone has more.
const MAX_BYTES: usize = 4 << 20;

/// All entries from a certain index on, in order.
#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
}

impl RecentEntries {
    /// Adds an entry whose record has `len` bytes.
    pub(super) fn push(&mut self, entry: Entry, len: usize) {
        self.entries.push_back((entry, len));
        self.bytes += len;
        while self.bytes > MAX_BYTES && self.entries.len() > 1 {
            self.bytes -= self.entries.pop_front().map_or(0, |(_, len)| len);
        }
    }

    /// Removes the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        while self.entries.back().is_some_and(|(entry, _)| entry.log_id.index >= index) {
            self.bytes -= self.entries.pop_back().map_or(0, |(_, len)| len);
        }
    }

    /// Removes the entries before `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while self.entries.front().is_some_and(|(entry, _)| entry.log_id.index < index) {
            self.bytes -= self.entries.pop_front().map_or(0, |(_, len)| len);
        }
    }

    /// Returns the entries from `from` until before `end`. `None`: some of them are no longer in memory.
    pub(super) fn get(&self, from: u64, end: u64) -> Option<Vec<Entry>> {
        let first = self.entries.front()?.0.log_id.index;
        if from < first {
            return None;
        }
        let start = self.entries.partition_point(|(entry, _)| entry.log_id.index < from);
        let entries = self.entries.range(start..).map(|(entry, _)| entry);
        Some(entries.take_while(|entry| entry.log_id.index < end).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::storage::raft_types::{LeaderId, LogId};

    fn entry(index: u64) -> Entry {
        Entry { log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, index), payload: EntryPayload::Blank }
    }

    fn indices(recent: &RecentEntries, from: u64, end: u64) -> Option<Vec<u64>> {
        recent.get(from, end).map(|entries| entries.iter().map(|entry| entry.log_id.index).collect())
    }

    #[test]
    fn the_newest_entries_are_kept() {
        let mut recent = RecentEntries::default();
        assert_eq!(indices(&recent, 0, 1), None);
        (5..10).for_each(|index| recent.push(entry(index), 10));
        assert_eq!(indices(&recent, 4, 7), None);
        assert_eq!(indices(&recent, 5, 7), Some(vec![5, 6]));
        assert_eq!(indices(&recent, 8, u64::MAX), Some(vec![8, 9]));
        recent.truncate(9);
        recent.purge(6);
        assert_eq!(indices(&recent, 6, 20), Some(vec![6, 7, 8]));
        assert_eq!(recent.bytes, 30);
        recent.push(entry(9), MAX_BYTES);
        assert_eq!(indices(&recent, 9, 20), Some(vec![9]));
        assert_eq!(indices(&recent, 8, 20), None);
        recent.truncate(0);
        assert_eq!((recent.bytes, indices(&recent, 0, 1)), (0, None));
    }
}
