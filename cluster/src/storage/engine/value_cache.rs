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
    bytes: usize,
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
            let mut entries = self.0.write();
            if entries.bytes + bytes > MAX_BYTES {
                *entries = Entries::default();
            }
            entries.bytes += bytes;
            entries.values.insert(key.to_vec(), value.clone());
        }
        Ok(value)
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
    fn a_full_cache_makes_room_for_new_values() {
        let cache = ValueCache::default();
        let last = MAX_BYTES / ENTRY_OVERHEAD;
        (0..=last).for_each(|key| read(&cache, &key.to_be_bytes(), None));
        assert!(cache.0.read().bytes <= MAX_BYTES);
        assert_eq!(remembered(&cache, &0_usize.to_be_bytes()), Err(()));
        assert_eq!(remembered(&cache, &last.to_be_bytes()), Ok(None));
    }
}
