//! Remembers the values that were read from one view of the file.
//!
//! Requests and commands mostly read the same values: the caller's account, the repository, the quotas. A map in memory
//! is much faster than the storage engine, which also checks each value. The values cannot be out of date, because a
//! view never changes: after a transaction, readers get a new view with an empty cache.

use std::collections::HashMap;

use parking_lot::RwLock;

/// Memory for all entries, in bytes. A full cache is emptied.
const MAX_BYTES: usize = 1 << 20;
/// Memory for one entry, in bytes. Larger values are read each time.
const MAX_ENTRY_BYTES: usize = 16 << 10;
/// Memory of an entry without its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 96;

/// `None`: the key does not exist.
type Value = Option<Vec<u8>>;

#[derive(Default)]
pub(super) struct ValueCache(RwLock<Entries>);

#[derive(Default)]
struct Entries {
    values: HashMap<Vec<u8>, Value>,
    /// End of a range without keys, by its start. Most registries have no gates, imports or webhooks to find.
    empty_ranges: HashMap<Vec<u8>, Vec<u8>>,
    bytes: usize,
}

impl Entries {
    fn with_room(&mut self, bytes: usize) -> &mut Self {
        if self.bytes + bytes > MAX_BYTES {
            *self = Self::default();
        }
        self.bytes += bytes;
        self
    }
}

impl ValueCache {
    /// Returns the value of `key`, and calls `read` if it is not remembered. Errors are not remembered.
    pub(super) fn get_or_read<E>(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Value, E>,
    ) -> Result<Value, E> {
        if let Some(value) = self.0.read().values.get(key) {
            return Ok(value.clone());
        }
        let value = read()?;
        let bytes = ENTRY_OVERHEAD + key.len() + value.as_ref().map_or(0, Vec::len);
        if bytes <= MAX_ENTRY_BYTES {
            self.0.write().with_room(bytes).values.insert(key.to_vec(), value.clone());
        }
        Ok(value)
    }

    /// Whether it is known that there is no key from `from` until before `to`.
    pub(super) fn is_empty(&self, from: &[u8], to: &[u8]) -> bool {
        self.0.read().empty_ranges.get(from).is_some_and(|end| to <= end.as_slice())
    }

    pub(super) fn record_empty(&self, from: &[u8], to: &[u8]) {
        let bytes = ENTRY_OVERHEAD + from.len() + to.len();
        self.0.write().with_room(bytes).empty_ranges.insert(from.to_vec(), to.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the remembered value of `key`, or an error.
    fn remembered(cache: &ValueCache, key: &[u8]) -> Result<Value, ()> {
        cache.get_or_read(key, || Err(()))
    }

    fn read(cache: &ValueCache, key: &[u8], value: Value) {
        assert_eq!(cache.get_or_read(key, || Ok::<_, ()>(value.clone())), Ok(value));
    }

    #[test]
    fn values_and_missing_keys_are_remembered_but_errors_and_large_values_are_not() {
        let cache = ValueCache::default();
        assert_eq!(remembered(&cache, b"a"), Err(()));
        read(&cache, b"a", Some(vec![1]));
        read(&cache, b"missing", None);
        read(&cache, b"large", Some(vec![1; MAX_ENTRY_BYTES]));
        assert_eq!(remembered(&cache, b"a"), Ok(Some(vec![1])));
        assert_eq!(remembered(&cache, b"missing"), Ok(None));
        assert_eq!(remembered(&cache, b"large"), Err(()));
    }

    #[test]
    fn an_empty_range_says_nothing_about_a_longer_one() {
        let cache = ValueCache::default();
        cache.record_empty(b"b", b"d");
        assert!(cache.is_empty(b"b", b"d") && !cache.is_empty(b"b", b"e") && !cache.is_empty(b"a", b"d"));
    }

    #[test]
    fn a_full_cache_makes_room_for_new_values() {
        let cache = ValueCache::default();
        let last = MAX_BYTES / ENTRY_OVERHEAD;
        (0..=last).for_each(|key| read(&cache, &key.to_be_bytes(), None));
        assert!(cache.0.read().bytes <= MAX_BYTES);
        assert_eq!(remembered(&cache, &0_usize.to_be_bytes()), Err(()));
        assert_eq!(remembered(&cache, &last.to_be_bytes()), Ok(None));
    }
}
