//! Tracks how this node uses blobs of the bucket, so that eviction takes the right copies. Lost at a restart.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use parking_lot::Mutex;
use proto::digest::Digest;

/// Maximum number of remembered downloads. Each takes about 130 bytes.
const CAPACITY: NonZeroUsize = NonZeroUsize::new(50_000).expect("not zero");

#[derive(Clone, Copy, Debug, Default)]
pub struct Download {
    /// Bytes that came from the bucket.
    pub bytes: u64,
    /// Whether only a job has wanted the blob. It is evicted first, so that a scan of all images leaves the cache as it is.
    pub is_for_job: bool,
}

pub struct BlobUses {
    holds: Arc<Mutex<HashMap<Digest, usize>>>,
    downloads: Mutex<LruCache<Digest, Download>>,
}

impl Default for BlobUses {
    fn default() -> Self {
        Self { holds: Arc::default(), downloads: Mutex::new(LruCache::sparse(CAPACITY)) }
    }
}

/// While it exists, the node keeps its copy unless the disk is full, and asks no other node to begin its download.
pub struct Hold(Arc<Mutex<HashMap<Digest, usize>>>, Digest);

impl Drop for Hold {
    fn drop(&mut self) {
        let mut holds = self.0.lock();
        if let Some(count @ 2..) = holds.remove(&self.1) {
            holds.insert(self.1, count - 1);
        }
    }
}

impl BlobUses {
    pub fn hold(&self, digest: Digest) -> Hold {
        *self.holds.lock().entry(digest).or_default() += 1;
        Hold(self.holds.clone(), digest)
    }

    pub fn is_held(&self, digest: &Digest) -> bool {
        self.holds.lock().contains_key(digest)
    }

    pub fn download(&self, digest: &Digest) -> Download {
        self.downloads.lock().peek(digest).copied().unwrap_or_default()
    }

    pub(crate) fn update(&self, digest: Digest, change: impl FnOnce(&mut Download)) {
        change(self.downloads.lock().get_or_insert_mut(digest, Download::default));
    }

    pub fn wanted_by_client(&self, digest: &Digest) {
        if let Some(download) = self.downloads.lock().peek_mut(digest) {
            download.is_for_job = false;
        }
    }

    pub fn evicted(&self, digest: &Digest) {
        self.downloads.lock().pop(digest);
    }
}
