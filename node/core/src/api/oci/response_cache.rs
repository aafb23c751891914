//! Keeps responses that hold only for one applied log index, in bounded memory.

use std::collections::HashMap;
use std::sync::Arc;

use auth::Identity;
use axum::http::HeaderMap;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::images::EarlierRead;

/// Memory for all entries, in bytes. A full cache is emptied.
const MAX_BYTES: usize = 4 << 20;
/// Memory of an entry without its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 96;

#[derive(Default)]
pub struct RepeatedReads(pub(super) ResponseCache<KeptResponse>);

pub(super) struct KeptResponse {
    pub(super) read: EarlierRead,
    pub(super) identity: Identity,
    pub(super) headers: HeaderMap,
    pub(super) content: Bytes,
}

pub(super) struct ResponseCache<V>(Mutex<Entries<V>>);

struct Entries<V> {
    index: u64,
    /// `None`: the key was only seen.
    values: HashMap<Vec<u8>, Option<Arc<V>>>,
    bytes: usize,
}

impl<V> Default for ResponseCache<V> {
    fn default() -> Self {
        Self(Mutex::new(Entries { index: 0, values: HashMap::new(), bytes: 0 }))
    }
}

impl<V> ResponseCache<V> {
    /// `Some(None)`: the key was inserted without a value.
    pub(super) fn get(&self, index: u64, key: &[u8]) -> Option<Option<Arc<V>>> {
        let entries = self.0.lock();
        (entries.index == index).then(|| entries.values.get(key).cloned())?
    }

    /// `size`: memory of the value, in bytes.
    pub(super) fn insert(&self, index: u64, key: Vec<u8>, value: Option<V>, size: usize) {
        let (mut entries, bytes) = (self.0.lock(), ENTRY_OVERHEAD + key.len() + size);
        if index < entries.index {
            return;
        }
        if index > entries.index || entries.bytes + bytes > MAX_BYTES {
            *entries = Entries { index, values: HashMap::new(), bytes: 0 };
        }
        entries.bytes += bytes;
        entries.values.insert(key, value.map(Arc::new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_only_at_its_index() {
        let cache = ResponseCache::default();
        cache.insert(1, b"a".into(), Some(1), 0);
        assert_eq!((cache.get(1, b"a"), cache.get(2, b"a")), (Some(Some(1.into())), None));
        cache.insert(2, b"b".into(), None, 0);
        cache.insert(1, b"a".into(), Some(1), 0);
        assert_eq!((cache.get(2, b"a"), cache.get(2, b"b")), (None, Some(None)));
    }

    #[test]
    fn a_full_cache_makes_room() {
        let cache = ResponseCache::default();
        (0..100).for_each(|key| cache.insert(1, vec![key], Some(()), MAX_BYTES / 10));
        assert!(cache.0.lock().values.len() < 10 && cache.get(1, &[99]).is_some());
    }
}
