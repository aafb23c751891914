//! Table of the log entries in memory, with the vote and other values. Built from the records at the start, then
//! updated with each change. Without IO.

use std::collections::VecDeque;
use std::path::Path;

use openraft::EntryPayload;
use proto::wire::raft as wire;
use wire::log_record::Record as WireRecord;

use super::super::encoding::{Storable, optional_from_wire};
use super::super::error::StorageError;
use super::super::raft_types::{LogId, Vote};
use super::super::type_config::Entry;
use super::frame::SegmentOffset;
use super::recent_entries::RecentEntries;

/// Change of the log.
#[derive(Clone, Debug)]
pub(super) enum Record {
    /// All values at the start of a segment, without the entries.
    Head(LogHead),
    /// Id of the node that the log belongs to.
    Owner(u64),
    Vote(Vote),
    Entry(Entry),
    /// Deletes the entries after this one.
    Truncated(Option<LogId>),
    /// Deletes the entries up to this one.
    Purged(LogId),
    /// The entries up to this one are certainly committed.
    Committed(LogId),
}

impl Record {
    /// Approximate size in bytes: that of the commands.
    pub(super) fn size_hint(&self) -> usize {
        match self {
            Self::Entry(Entry { payload: EntryPayload::Normal(batch), .. }) => batch.0.len(),
            _ => 0,
        }
    }
}

/// Everything that the log stores apart from its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::storage) struct LogHead {
    pub(in crate::storage) owner: Option<u64>,
    pub(in crate::storage) vote: Option<Vote>,
    pub(in crate::storage) purged: Option<LogId>,
    /// Last entry that is known to be committed. At the start, the state is brought up to it, even without a quorum.
    pub(in crate::storage) committed: Option<LogId>,
    /// The last entry, or the last purged one if the log is empty.
    pub(in crate::storage) last: Option<LogId>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct EntryLocation {
    pub(super) log_id: LogId,
    pub(super) start: SegmentOffset,
    /// Size of the record, in bytes.
    pub(super) len: usize,
}

#[derive(Debug, Default)]
pub(super) struct EntryTable {
    pub(super) head: LogHead,
    /// One location per entry, in order.
    pub(super) locations: VecDeque<EntryLocation>,
    /// Index of the first entry. Without entries, index of the next entry.
    pub(super) first: u64,
    /// Total size of the records of all entries, in bytes.
    pub(super) bytes: u64,
    pub(super) recent_entries: RecentEntries,
}

impl EntryTable {
    /// Applies a record. `locate` returns the location of an entry. `false`: the record does not fit the earlier ones.
    #[must_use]
    pub(super) fn apply(&mut self, record: &Record, locate: impl FnOnce(LogId) -> EntryLocation) -> bool {
        match record {
            Record::Head(head) => {
                let is_first = self.head == LogHead::default();
                if is_first {
                    // The entries of deleted segments were purged, as later records show.
                    self.first = next_index(head.last);
                }
                let fits = is_first || LogHead { committed: head.committed, ..self.head } == *head;
                self.head = *head;
                return fits;
            }
            Record::Owner(owner) => self.head.owner = Some(*owner),
            Record::Vote(vote) => self.head.vote = Some(*vote),
            Record::Committed(log_id) => self.head.committed = Some(*log_id),
            Record::Entry(entry) => {
                if entry.log_id.index < next_index(self.head.purged) {
                    // Only openraft's test suite does this. Nobody reads such an entry.
                    return true;
                }
                if entry.log_id.index < next_index(self.head.last) {
                    return false;
                }
                if self.locations.is_empty() {
                    self.first = entry.log_id.index;
                }
                let location = locate(entry.log_id);
                self.bytes += location.len as u64;
                self.locations.push_back(location);
                self.recent_entries.push(entry.clone(), location.len);
                self.head.last = Some(entry.log_id);
            }
            Record::Truncated(last) => {
                while self.locations.back().is_some_and(|location| location.log_id.index >= next_index(*last))
                {
                    self.bytes -= self.locations.pop_back().map_or(0, |location| location.len as u64);
                }
                self.recent_entries.truncate(next_index(*last));
                self.first = self.first.min(next_index(*last));
                self.head.last = *last;
            }
            Record::Purged(log_id) => {
                while self.locations.front().is_some_and(|location| location.log_id.index <= log_id.index) {
                    self.bytes -= self.locations.pop_front().map_or(0, |location| location.len as u64);
                }
                self.recent_entries.purge(log_id.index + 1);
                self.head.purged = Some(*log_id);
                if self.head.last.is_none_or(|last| last.index < log_id.index) {
                    // `log_id` may have an earlier term than the entries that it replaces. These were never committed.
                    self.head.last = Some(*log_id);
                }
                self.first = self
                    .locations
                    .front()
                    .map_or(next_index(self.head.last), |location| location.log_id.index);
            }
        }
        true
    }

    /// Whether no entry is missing after the purged ones.
    pub(super) fn is_complete(&self) -> bool {
        self.first == next_index(self.head.purged)
            && self.first + self.locations.len() as u64 == next_index(self.head.last)
    }

    /// Locations of the entries from `from` until before `end`.
    pub(super) fn locations(&self, from: u64, end: u64) -> impl Iterator<Item = &EntryLocation> {
        let start = self.locations.partition_point(|location| location.log_id.index < from);
        self.locations.range(start..).take_while(move |location| location.log_id.index < end)
    }

    pub(super) fn location(&self, index: u64) -> Option<&EntryLocation> {
        self.locations(index, index.saturating_add(1)).next()
    }
}

fn next_index(last: Option<LogId>) -> u64 {
    last.map_or(0, |log_id| log_id.index + 1)
}

impl Record {
    /// `path` and `offset` appear in the error.
    pub(super) fn read(path: &Path, offset: u64, payload: &[u8]) -> Result<Self, StorageError> {
        Self::decode(path, format!("byte {offset}").as_bytes(), payload)
    }
}

impl Storable for Record {
    type Wire = wire::LogRecord;

    fn to_wire(&self) -> wire::LogRecord {
        let record = match self {
            Self::Head(head) => WireRecord::Head(wire::LogHead {
                owner: head.owner.unwrap_or_default(),
                vote: head.vote.as_ref().map(Storable::to_wire),
                purged: head.purged.as_ref().map(Storable::to_wire),
                committed: head.committed.as_ref().map(Storable::to_wire),
                last: head.last.as_ref().map(Storable::to_wire),
            }),
            Self::Owner(owner) => WireRecord::Owner(*owner),
            Self::Vote(vote) => WireRecord::Vote(vote.to_wire()),
            Self::Entry(entry) => WireRecord::Entry(entry.to_wire()),
            Self::Truncated(last) => {
                WireRecord::Cut(wire::LogCut { last: last.as_ref().map(Storable::to_wire) })
            }
            Self::Purged(log_id) => WireRecord::Purged(log_id.to_wire()),
            Self::Committed(log_id) => WireRecord::Committed(log_id.to_wire()),
        };
        wire::LogRecord { record: Some(record) }
    }

    fn from_wire(wire: wire::LogRecord) -> Option<Self> {
        Some(match wire.record? {
            WireRecord::Head(head) => Self::Head(LogHead {
                owner: Some(head.owner).filter(|owner| *owner != 0),
                vote: optional_from_wire(head.vote)?,
                purged: optional_from_wire(head.purged)?,
                committed: optional_from_wire(head.committed)?,
                last: optional_from_wire(head.last)?,
            }),
            WireRecord::Owner(owner) => Self::Owner(owner),
            WireRecord::Vote(vote) => Self::Vote(Vote::from_wire(vote)?),
            WireRecord::Entry(entry) => Self::Entry(Entry::from_wire(entry)?),
            WireRecord::Cut(cut) => Self::Truncated(optional_from_wire(cut.last)?),
            WireRecord::Purged(log_id) => Self::Purged(LogId::from_wire(log_id)?),
            WireRecord::Committed(log_id) => Self::Committed(LogId::from_wire(log_id)?),
        })
    }
}
