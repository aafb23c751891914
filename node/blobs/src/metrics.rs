//! Counters of this crate, independent of any metrics library.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Activity of the store since the process started.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Bytes of uploads written to files.
    pub written_bytes: Counter,
    /// Bytes of leaves from other nodes written to files.
    pub received_bytes: Counter,
    /// Bytes that an incoming copy had before its piece list arrived, and that the list confirmed.
    pub speculative_bytes: Counter,
    /// Incoming copies that were completed.
    pub copies_received: Counter,
    /// Leaves and piece lists from other nodes that failed their check.
    pub pieces_refused: Counter,
    /// Bytes returned by [`crate::Reader::read`].
    pub read_bytes: Counter,
    /// Bytes checked against piece lists.
    pub verified_bytes: Counter,
    /// Part of `verified_bytes` that had no fast checksum, and so was hashed.
    pub hashed_bytes: Counter,
    /// Bytes checked by [`crate::Scrub`].
    pub scrubbed_bytes: Counter,
    /// Copies removed by [`crate::BlobStore::evict`].
    pub evicted_copies: Counter,
    /// Bytes removed by [`crate::BlobStore::evict`].
    pub evicted_bytes: Counter,
    /// Bytes that [`crate::BlobStore::evict`] could remove, as its caller last counted them.
    pub cache_bytes: AtomicU64,
    /// Bytes of free space that were lacking when a copy did not fit. The eviction of cached copies resets the number.
    pub shortage_bytes: AtomicU64,
    /// Calls of fsync and fdatasync.
    pub fsyncs: Counter,
    /// Copies found missing or damaged.
    pub damaged_copies: Counter,
    pub uploads_started: Counter,
    /// Uploads that produced a staged copy.
    pub uploads_finished: Counter,
    /// Uploads removed because they received no bytes for too long.
    pub uploads_expired: Counter,
    /// Whether a failed fsync put the volume out of use.
    pub volume_failed: AtomicBool,
}

/// A number that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }
}
