//! Finds out whether entries of another node contradict those of this one.
//!
//! Raft rules that out, unless a voter has forgotten what it confirmed. So openraft does not look: it takes every entry
//! up to the last committed one as equal to the leader's.

use std::cmp::Ordering;

use openraft::{EntryPayload, RaftLogReader as _};
use prost::Message as _;
use proto::wire::command::BatchTime;

use super::super::encoding::Storable as _;
use super::super::raft_types::LogId;
use super::super::type_config::Entry;
use super::LogStore;

impl LogStore {
    /// Id of the entry at `index`. `None`: the log does not have it.
    pub(crate) fn log_id(&self, index: u64) -> Option<LogId> {
        self.table.lock().location(index).map(|location| location.log_id)
    }

    /// Whether a log with the entry `other` certainly lacks an entry that is committed here. `applied`: the last entry
    /// of the state.
    pub(in crate::storage) fn contradicts(&self, applied: Option<LogId>, other: LogId) -> bool {
        let table = self.table.lock();
        let Some(committed) = table.head.committed.max(applied) else { return false };
        let id_at = |index| table.location(index).map(|location| location.log_id);
        // While a snapshot is installed, the log can still have entries that were never committed.
        let is_in_log = other.index < committed.index && id_at(committed.index) == Some(committed);
        let nearest = if is_in_log { id_at(other.index).or(table.head.purged) } else { None };
        !fit_one_log(nearest.unwrap_or(committed), other)
    }

    /// Returns the index of the first of these consecutive entries that this log has with the same id, but with another
    /// content. A leader that forgot its term and was elected in it again writes such entries.
    pub(crate) async fn first_rewritten(&self, entries: &[Entry]) -> Option<u64> {
        // Mostly none: entries overlap only if a request is repeated.
        for entry in entries.iter().filter(|entry| self.contains(entry.log_id)) {
            let index = entry.log_id.index;
            // Raft reports an unreadable log when it needs the entry.
            let own = self.clone().try_get_log_entries(index..=index).await.ok()?;
            if own.first().is_some_and(|own| own.log_id == entry.log_id && own.to_wire() != entry.to_wire()) {
                return Some(index);
            }
        }
        None
    }

    /// Returns the index and the time of the last entry with commands, up to `last`. `None`: this log lacks them.
    pub(crate) async fn last_batch_time(&self, last: LogId) -> Option<(u64, u64)> {
        if !self.contains(last) {
            return None;
        }
        // Only elections and changes of the members write other entries.
        for index in (0..=last.index).rev() {
            let entry = self.clone().try_get_log_entries(index..=index).await.ok()?.pop()?;
            if let EntryPayload::Normal(batch) = entry.payload {
                return Some((index, BatchTime::decode(&batch.0[..]).ok()?.time_ms));
            }
        }
        None
    }
}

/// Whether one log can have both entries. Terms never decrease along a log.
fn fit_one_log(one: LogId, other: LogId) -> bool {
    match one.index.cmp(&other.index) {
        Ordering::Less => one.leader_id <= other.leader_id,
        Ordering::Equal => one == other,
        Ordering::Greater => one.leader_id >= other.leader_id,
    }
}
