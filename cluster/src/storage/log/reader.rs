//! Reads log entries, to send them to followers and to apply them to the state.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use futures::Stream;
use openraft::{OptionalSend, RaftLogReader};

use super::super::blocking::blocking;
use super::super::error::StorageError;
use super::super::raft_types::{LogId, Vote};
use super::super::type_config::{Entry, TypeConfig};
use super::LogStore;
use super::entry_table::{EntryLocation, Record};

/// Maximum bytes of entries in one message to a follower, unless the first entry has more.
const MAX_READ_BYTES: u64 = 4 << 20;

impl LogStore {
    /// Returns the end of the longest range that starts at `start`, ends at `end` at the latest, and has at most
    /// `max_bytes`. The range has at least one entry.
    pub(crate) fn batch_end(&self, start: u64, end: u64, max_bytes: u64) -> u64 {
        let table = self.table.lock();
        let mut bytes = 0;
        let fitting = table.locations(start, end).take_while(|location| {
            bytes += location.len as u64;
            bytes <= max_bytes
        });
        end.min(start + (fitting.count() as u64).max(1))
    }

    /// Whether the entry with this id is in the log, or is the last purged entry.
    pub(crate) fn contains(&self, log_id: LogId) -> bool {
        let table = self.table.lock();
        table.location(log_id.index).map(|location| location.log_id).or(table.head.purged) == Some(log_id)
    }

    /// Reads the entries at these locations.
    async fn read(&self, locations: Vec<EntryLocation>) -> Result<Vec<Entry>, StorageError> {
        let log = self.clone();
        let read = move || {
            let mut entries = Vec::with_capacity(locations.len());
            for EntryLocation { log_id, start, len, .. } in locations {
                let is_present = || {
                    log.table.lock().location(log_id.index).is_some_and(|location| location.start == start)
                };
                let payload = match log.segments.read(start, len) {
                    // The entry was purged or deleted in the meantime.
                    Err(_) if !is_present() => break,
                    payload => payload?,
                };
                match Record::read(&log.path(), start.offset, &payload)? {
                    Record::Entry(entry) => entries.push(entry),
                    _ => return Err(StorageError::DamagedAt { path: log.path(), offset: start.offset }),
                }
            }
            Ok(entries)
        };
        blocking(self.path(), read).await
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (from, end) = bounds(&range);
        let locations: Vec<_> = {
            let table = self.table.lock();
            if let Some(entries) = table.recent_entries.get(from, end) {
                return Ok(entries);
            }
            table.locations(from, end).copied().collect()
        };
        self.read(locations).await.map_err(io::Error::other)
    }

    /// Reads the entries that are applied next. openraft counts the whole range as applied, so a missing entry must stop it.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend {
        let (from, end) = bounds(&range);
        let committed_end = end.min(self.head().committed.map_or(0, |last| last.index + 1));
        futures::stream::iter(match self.try_get_log_entries(range).await {
            Ok(entries) if from + (entries.len() as u64) < committed_end => {
                vec![Err(io::Error::other(format!(
                    "the log lacks committed entries from {from} to {}: keep a copy of this node's data directory, and \
                 replace the node",
                    committed_end - 1
                )))]
            }
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let limited = self.batch_end(start, end, MAX_READ_BYTES);
        self.try_get_log_entries(start..limited).await
    }
}

/// Returns the first index of the range, and the one after its last.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (from, end)
}
