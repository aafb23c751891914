//! Remembers uploads whose commit has begun, so that a repeated request can complete it: the first client may have
//! disconnected.

use std::num::NonZeroUsize;
use std::sync::Arc;

use cluster_core::state::blob::Staging;
use lru::LruCache;
use parking_lot::Mutex;
use proto::upload::UploadId;

/// Number of remembered uploads. A repeated request for a forgotten upload fails, and its client pushes again.
const CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Deadlines in log time for the commits of uploads. Clones share them.
#[derive(Clone)]
pub struct StagingDeadlines(Arc<Mutex<LruCache<UploadId, Staging>>>);

impl Default for StagingDeadlines {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(LruCache::sparse(CAPACITY))))
    }
}

impl StagingDeadlines {
    /// Returns the deadline of `upload`: that of the first request, which may have staged the file already, or else
    /// `new`.
    pub(super) fn begin(&self, upload: UploadId, new: Staging) -> Staging {
        *self.0.lock().get_or_insert(upload, || new)
    }

    /// Returns the deadline of an upload whose commit has begun and is not known to have ended.
    pub(super) fn get(&self, upload: UploadId) -> Option<Staging> {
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
        let [first, second] = [5, 9].map(|deadline_ms| Staging { deadline_ms, known_rewind: 0 });
        assert_eq!((deadlines.begin(upload, first), deadlines.begin(upload, second)), (first, first));
        assert_eq!(deadlines.get(upload), Some(first));
        deadlines.end(upload);
        assert_eq!(deadlines.get(upload), None);
    }
}
