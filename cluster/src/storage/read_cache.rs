//! Remembers the values that a batch of log entries has read.
//!
//! The commands of a batch mostly read the same values: each push reads its repository, its manifest and the quotas
//! several times. A map in memory is much faster than the storage engine, which also checks each value.
//!
//! The values cannot be out of date: the wrapped view never changes. The changes of the batch are in the `StagedView`
//! that wraps this cache, and it looks at them first.

use std::cell::RefCell;
use std::collections::HashMap;

use cluster_core::view::{View, Visit};

/// Bytes of keys and values after which no further ones are remembered.
const MAX_BYTES: usize = 4 << 20;

/// View that reads each value only once.
#[derive(Debug)]
pub(super) struct ReadCache<V> {
    view: V,
    values: RefCell<Values>,
}

#[derive(Debug, Default)]
struct Values {
    /// `None`: the key does not exist.
    by_key: HashMap<Vec<u8>, Option<Vec<u8>>>,
    bytes: usize,
}

impl<V> ReadCache<V> {
    pub(super) fn new(view: V) -> Self {
        Self { view, values: RefCell::default() }
    }
}

impl<V: View> View for ReadCache<V> {
    type Error = V::Error;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, V::Error> {
        if let Some(value) = self.values.borrow().by_key.get(key) {
            return Ok(value.clone());
        }
        let value = self.view.get(key)?;
        let mut values = self.values.borrow_mut();
        let bytes = values.bytes + key.len() + value.as_ref().map_or(0, Vec::len);
        if bytes <= MAX_BYTES {
            values.bytes = bytes;
            values.by_key.insert(key.to_vec(), value.clone());
        }
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), V::Error> {
        self.view.scan(from, to, visit)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::convert::Infallible;

    use cluster_core::view::{StagedView, ViewMut};

    use super::*;

    /// Has the value `[1; 100]` at each key but the empty one, and counts the reads.
    #[derive(Default)]
    struct CountingView(Cell<u32>);

    impl View for CountingView {
        type Error = Infallible;

        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
            self.0.set(self.0.get() + 1);
            Ok((!key.is_empty()).then(|| vec![1; 100]))
        }

        fn scan(&self, _: &[u8], _: &[u8], _: &mut Visit<'_>) -> Result<(), Infallible> {
            Ok(())
        }
    }

    #[test]
    fn each_value_is_read_once_and_memory_is_bounded() {
        let cache = ReadCache::new(CountingView::default());
        for _ in 0..3 {
            assert_eq!(cache.get(b"a"), Ok(Some(vec![1; 100])));
            assert_eq!(cache.get(b""), Ok(None));
        }
        assert_eq!(cache.view.0.get(), 2);
        let keys = (MAX_BYTES / 100) as u32 + 1;
        (0..keys).for_each(|key| assert!(cache.get(&key.to_be_bytes()).is_ok()));
        assert!(cache.values.borrow().bytes <= MAX_BYTES);
        assert_eq!(cache.get(&keys.to_be_bytes()), Ok(Some(vec![1; 100])), "it is read, but not remembered");
    }

    #[test]
    fn a_change_of_the_batch_replaces_a_remembered_value() {
        let mut staged = StagedView::new(ReadCache::new(CountingView::default()));
        assert_eq!(staged.get(b"a"), Ok(Some(vec![1; 100])));
        staged.delete(b"a".to_vec());
        assert_eq!(staged.get(b"a"), Ok(None));
        staged.put(b"a".to_vec(), vec![2]);
        assert_eq!(staged.get(b"a"), Ok(Some(vec![2])));
    }
}
