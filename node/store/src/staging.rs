//! Remembers uploads whose commit has begun, so that a repeated request can complete it: the first client may have
//! disconnected.

use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use parking_lot::Mutex;
use proto::upload::UploadId;

/// Number of remembered uploads. A repeated request for a forgotten upload fails, and its client pushes again.
const CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Deadlines in log time for the commits of uploads. Clones share them.
#[derive(Clone)]
pub struct StagingDeadlines(Arc<Mutex<LruCache<UploadId, u64>>>);

impl Default for StagingDeadlines {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(LruCache::sparse(CAPACITY))))
    }
}

impl StagingDeadlines {
    /// Returns the deadline of `upload`: that of the first request, which may have staged the file already, or else
    /// `deadline_ms`.
    pub(super) fn begin(&self, upload: UploadId, deadline_ms: u64) -> u64 {
        *self.0.lock().get_or_insert(upload, || deadline_ms)
    }

    /// Returns the deadline of an upload whose commit has begun and is not known to have ended.
    pub(super) fn get(&self, upload: UploadId) -> Option<u64> {
        self.0.lock().peek(&upload).copied()
    }

    pub(super) fn end(&self, upload: UploadId) {
        self.0.lock().pop(&upload);
    }
}

#[cfg(test)]
mod tests {
    use proto::identity::NodeId;

    use super::*;

    #[test]
    fn the_first_deadline_counts_until_the_commit_ends() {
        let deadlines = StagingDeadlines::default();
        let upload = UploadId::new(NodeId::new(1).expect("a valid id"), 1);
        assert_eq!((deadlines.begin(upload, 5), deadlines.begin(upload, 9)), (5, 5));
        assert_eq!(deadlines.get(upload), Some(5));
        deadlines.end(upload);
        assert_eq!(deadlines.get(upload), None);
    }
}
