//! Deletes the files of purged entries, outside of Raft's task.
//!
//! Raft sends and answers no heartbeat while it purges the log, and all nodes purge at about the same entry. On a busy
//! disk, a sync of the state and the deletion of some files take seconds, in which nothing could be committed. So a
//! purge only appends a record in memory, if the state is on disk already. The rest happens here.

use std::sync::atomic::Ordering;

use super::super::blocking::blocking;
use super::super::error::StorageError;
use super::super::raft_types::LogId;
use super::LogStore;

impl LogStore {
    /// Records that the state on disk has all entries up to `last`.
    pub(in crate::storage) fn record_durable_state(&self, last: Option<LogId>) {
        self.durable_state_end.fetch_max(last.map_or(0, |last| last.index + 1), Ordering::AcqRel);
    }

    /// Whether the state on disk certainly has the entry at `index`.
    pub(super) fn is_in_durable_state(&self, index: u64) -> bool {
        index < self.durable_state_end.load(Ordering::Acquire)
    }

    /// Deletes the files of purged entries soon after each purge. Runs until it is dropped.
    pub(crate) async fn delete_purged_files(&self) {
        loop {
            self.purges.notified().await;
            let log = self.clone();
            let deleted = blocking(self.path(), move || log.delete_purged_segments()).await;
            if let Err(error) = deleted {
                tracing::error!(%error, "could not delete old files of the log: check the disk");
                self.segments.stop_writing();
            }
        }
    }

    /// Deletes the segments that have only purged entries. Blocks.
    pub(super) fn delete_purged_segments(&self) -> Result<(), StorageError> {
        // Read before the table: entries that Raft appends meanwhile are in this segment or a later one.
        let last = self.segments.last_number();
        let oldest = self.table.lock().locations.front().map_or(last, |location| location.start.segment);
        // The record of the purge must be on disk before the entries are deleted.
        self.segments.sync()?;
        self.segments.remove_before(oldest)
    }
}
