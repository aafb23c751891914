//! Changes that are not in the file yet.
//!
//! Each transaction of redb copies all pages on the way to its keys, and most log entries change the same pages. So
//! the changes of many entries are collected here, and written in one transaction.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::Change;

/// Size of the changes at which the buffer is full, in bytes. It is small, because a write copies the map if a reader
/// uses it, and the write that fills the buffer waits for the transaction.
pub(super) const MAX_BYTES: usize = 256 << 10;
/// Memory of a change without its key and value, in bytes.
const CHANGE_OVERHEAD: usize = 96;

/// New values by key. `None`: the key was deleted. Clones share the bytes of keys and values.
#[derive(Clone, Default)]
pub(super) struct WriteBuffer {
    changes: BTreeMap<Bytes, Option<Bytes>>,
    bytes: usize,
}

impl WriteBuffer {
    pub(super) fn insert(&mut self, (key, value): Change) {
        let key_bytes = CHANGE_OVERHEAD + key.len();
        self.bytes += key_bytes + value.as_ref().map_or(0, Vec::len);
        if let Some(replaced) = self.changes.insert(key.into(), value.map(Bytes::from)) {
            self.bytes -= key_bytes + replaced.map_or(0, |value| value.len());
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// `None`: the key has not changed. `Some(None)`: it was deleted.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.changes.get(key).map(Option::as_deref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.changes.iter().map(|(key, value)| (&key[..], value.as_deref()))
    }

    /// Changes from `from` until before `to`. An inverted range is empty.
    pub(super) fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&[u8], Option<&[u8]>)> + use<'_> {
        let changes = self.changes.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to.max(from))));
        changes.map(|(key, value)| (&key[..], value.as_deref()))
    }
}
