//! Content of the state for an edge that may see only some repositories.
//!
//! Such an edge gets no log entries, since these name all repositories. It gets its part of the state, then the changes
//! to that part. Both are snapshots for Raft. In a snapshot with changes, the key [`BASE_POSITION`] names the state
//! that they apply to, and the prefix [`DELETED_PREFIX`] marks a deleted key.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use cluster_core::state::filtered::FilteredState;
use cluster_core::view::{Pair, View, Visit};
use parking_lot::Mutex;

use super::encoding::Storable;
use super::engine::{Change, Reader};
use super::error::StorageError;
use super::position::{APPLIED, MEMBERSHIP};
use super::raft_types::LogId;

/// Key of the position of the state that the changes apply to.
pub(super) const BASE_POSITION: &[u8] = b"\0since";
/// Prefix of each deleted key.
const DELETED_PREFIX: &[u8] = b"\0gone";

/// Maximum memory for the keys that changed last, in bytes. Enough for some thousand pushes.
const MAX_BYTES: usize = 8 << 20;
/// As [`MAX_BYTES`], until an edge requests changes from this node. Most nodes never get such a request. An edge that
/// follows this node requests each change at once.
const MAX_BYTES_UNUSED: usize = 2 << 20;
/// Memory for a key beside its own bytes.
const KEY_OVERHEAD_BYTES: usize = 48;

/// Keys that the last entries changed. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct ChangedKeys(Arc<Mutex<ChangeHistory>>);

#[derive(Debug, Default)]
struct ChangeHistory {
    /// Entry after which all changed keys are known.
    since: Option<LogId>,
    /// Changed keys, each group with the last entry that changed them.
    groups: VecDeque<(LogId, Vec<Vec<u8>>)>,
    bytes: usize,
    /// Whether an edge has requested changes.
    is_used: bool,
}

impl ChangedKeys {
    /// `applied`: the last entry of the current state.
    pub(super) fn new(applied: Option<LogId>) -> Self {
        Self(Arc::new(Mutex::new(ChangeHistory { since: applied, ..ChangeHistory::default() })))
    }

    /// Records the keys that entries up to `last` change. Called before the state has the changes, so that a reader
    /// never sees a change that is not recorded.
    pub(super) fn record<'k>(&self, last: LogId, keys: impl Iterator<Item = &'k Vec<u8>>) {
        let keys: Vec<_> = keys.cloned().collect();
        let mut history = self.0.lock();
        history.bytes += bytes(&keys);
        history.groups.push_back((last, keys));
        let max_bytes = if history.is_used { MAX_BYTES } else { MAX_BYTES_UNUSED };
        while history.bytes > max_bytes
            && let Some((last, keys)) = history.groups.pop_front()
        {
            history.since = Some(last);
            history.bytes -= bytes(&keys);
        }
    }

    /// Starts again after the state was replaced. `applied`: its last entry.
    pub(super) fn reset(&self, applied: Option<LogId>) {
        *self.0.lock() = ChangeHistory { since: applied, ..ChangeHistory::default() };
    }

    /// Returns all keys that changed after the entry `after`, and perhaps some others. `None`: they are no longer
    /// known.
    fn changed_after(&self, after: LogId) -> Option<BTreeSet<Vec<u8>>> {
        let mut history = self.0.lock();
        history.is_used = true;
        let later = history.groups.iter().filter(|(last, _)| *last > after);
        (history.since <= Some(after)).then(|| later.flat_map(|(_, keys)| keys).cloned().collect())
    }
}

fn bytes(keys: &[Vec<u8>]) -> usize {
    keys.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum()
}

/// Calls `visit` for each pair that an edge needs. `after`: the last entry that the edge has applied.
pub(super) fn scan(
    filter: FilteredState<'_>,
    reader: &Reader,
    changed_keys: &ChangedKeys,
    after: Option<LogId>,
    visit: &mut Visit<'_>,
) -> Result<(), StorageError> {
    // Read after the view was opened, so the keys of all changes in the view are included.
    let changed = after.and_then(|after| Some((after, changed_keys.changed_after(after)?)));
    let mut head_pairs = vec![(APPLIED, reader.get(APPLIED)?), (MEMBERSHIP, reader.get(MEMBERSHIP)?)];
    head_pairs.extend(changed.as_ref().map(|(after, _)| (BASE_POSITION, Some(after.encode()))));
    for (key, value) in head_pairs {
        if value.is_some_and(|value| visit(key, &value).is_break()) {
            return Ok(());
        }
    }
    let unusable = |error| StorageError::Unusable { source: Box::new(error) };
    let Some((_, keys)) = changed else { return filter.scan(reader, visit).map_err(unusable) };
    filter
        .changes(reader, keys.iter().map(Vec::as_slice), &mut |key, value| match value {
            Some(value) => visit(key, value),
            None => visit(&[DELETED_PREFIX, key].concat(), &[]),
        })
        .map_err(unusable)
}

/// Converts a pair of a snapshot into a change of the state. `None`: the pair is no part of the state.
pub(super) fn to_change((key, value): Pair) -> Option<Change> {
    if key == BASE_POSITION {
        return None;
    }
    Some(match key.strip_prefix(DELETED_PREFIX) {
        Some(deleted) => (deleted.to_vec(), None),
        None => (key, Some(value)),
    })
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::storage::raft_types::LeaderId;

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1, node_id: 1 }, index)
    }

    #[test]
    fn few_keys_are_kept_until_an_edge_needs_them() {
        let keys = ChangedKeys::new(Some(log_id(0)));
        // Each key counts as 1 KiB.
        let record = |indices: std::ops::RangeInclusive<u64>| {
            for index in indices {
                keys.record(log_id(index), [vec![0; 1024 - KEY_OVERHEAD_BYTES]].iter());
            }
        };
        let (few, many) = ((MAX_BYTES_UNUSED >> 10) as u64, (MAX_BYTES >> 10) as u64);
        record(1..=few);
        assert_eq!(keys.0.lock().since, Some(log_id(0)));
        record(few + 1..=few + 1);
        assert_eq!(keys.0.lock().since, Some(log_id(1)));
        assert!(keys.changed_after(log_id(0)).is_none() && keys.changed_after(log_id(1)).is_some());
        record(few + 2..=many + 2);
        let history = keys.0.lock();
        assert_eq!((history.since, history.bytes), (Some(log_id(2)), MAX_BYTES));
    }
}
