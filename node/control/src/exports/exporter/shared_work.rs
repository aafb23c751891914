//! Makes sure that a layer is sent only once if several images that share it are exported at the same time.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Results of work that is done once for all images that need it. A cell is kept while an image holds it.
pub(super) struct SharedWork<K, V>(Mutex<HashMap<K, Arc<OnceCell<V>>>>);

impl<K, V> Default for SharedWork<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V> SharedWork<K, V> {
    /// Returns the cell of `key`. The caller that initializes it does the work, and the others wait. If the work fails or
    /// is cancelled, another caller tries.
    pub(super) fn cell(&self, key: K) -> Arc<OnceCell<V>> {
        Arc::clone(self.0.lock().entry(key).or_default())
    }

    /// Removes the cells that no image holds any more.
    pub(super) fn remove_unused(&self) {
        self.0.lock().retain(|_, cell| Arc::strong_count(cell) > 1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[tokio::test]
    async fn work_is_done_once_while_an_image_holds_it() {
        let (work, count) = (SharedWork::default(), AtomicU32::new(0));
        let send = async || {
            let cell = work.cell("layer");
            let sent = cell.get_or_try_init(|| async {
                tokio::task::yield_now().await;
                // The first attempt fails.
                count.fetch_add(1, Relaxed).checked_sub(1).ok_or(())
            });
            let sent = sent.await.copied();
            (cell, sent)
        };
        let (first, second, third) = tokio::join!(send(), send(), send());
        assert_eq!([first.1, second.1, third.1], [Err(()), Ok(0), Ok(0)]);
        work.remove_unused();
        assert_eq!(send().await.1, Ok(0), "images still hold the result");
        drop((first, second, third));
        work.remove_unused();
        assert_eq!(send().await.1, Ok(1));
    }
}
