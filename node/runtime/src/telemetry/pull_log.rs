//! Writes pulls to an audit log of their own, so that they displace no changes. Repeats are left out.

use std::hash::{BuildHasher, Hash, RandomState};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lru::LruCache;
use parking_lot::Mutex;
use proto::admin::audit::AuditEntry;

use super::audit::AuditLog;

pub(super) const REPEAT_INTERVAL: Duration = Duration::from_secs(3600);
/// With more different pulls in that time, some are written twice.
const MAX_REMEMBERED: NonZeroUsize = NonZeroUsize::new(100_000).unwrap();

pub struct PullLog {
    log: Arc<AuditLog>,
    /// Its key is secret, so that nobody can hide one pull behind another.
    hasher: RandomState,
    written: Mutex<LruCache<u64, Instant>>,
}

impl PullLog {
    pub fn new(log: Arc<AuditLog>) -> Self {
        Self { log, hasher: RandomState::new(), written: Mutex::new(LruCache::sparse(MAX_REMEMBERED)) }
    }

    /// Writes the entry, unless one with this key was written in the last hour.
    pub fn record(&self, key: impl Hash, entry: impl FnOnce() -> AuditEntry) {
        let (key, now) = (self.hasher.hash_one(key), Instant::now());
        let mut written = self.written.lock();
        if written.peek(&key).is_none_or(|at| now - *at >= REPEAT_INTERVAL) {
            written.put(key, now);
            drop(written);
            self.log.record(&entry());
        }
    }
}
