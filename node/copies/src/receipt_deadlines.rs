//! Remembers until when the receipts of this node can be committed, so that its janitor keeps their files.
//!
//! The janitor's own count is too short if the log time was set back during an upload, which a cluster below
//! [`cluster_core::format_level::KNOWN_REWINDS`] may still commit. Memory is enough, since a restart makes all receipts
//! invalid.

use std::collections::HashMap;

use blobs::BlobCopy;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::upload::UploadId;

/// The deadline of each receipt, in log time. The janitor prunes them every minute.
#[derive(Default)]
pub struct ReceiptDeadlines(Mutex<HashMap<(Digest, UploadId), u64>>);

impl ReceiptDeadlines {
    pub(super) fn note(&self, copy: &BlobCopy, deadline_ms: u64) {
        self.0.lock().insert((copy.digest, copy.generation), deadline_ms);
    }

    /// Whether a commit at log time `now_ms` could still name this file.
    pub fn is_open(&self, digest: Digest, generation: UploadId, now_ms: u64) -> bool {
        self.0.lock().get(&(digest, generation)).is_some_and(|deadline_ms| now_ms <= *deadline_ms)
    }

    /// Forgets the deadlines that have passed, and those of blobs that have been committed.
    pub fn prune(&self, now_ms: u64, is_committed: impl Fn(&Digest) -> bool) {
        // Uploads do not wait for the look-ups.
        let mut ended = self.0.lock().clone();
        ended.retain(|(digest, _), deadline_ms| now_ms > *deadline_ms || is_committed(digest));
        self.0.lock().retain(|file, deadline_ms| ended.get(file) != Some(deadline_ms));
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;
    use proto::identity::NodeId;

    use super::*;

    #[test]
    fn a_deadline_is_kept_until_it_has_passed_or_the_blob_is_committed() {
        let (digest, generation) =
            (Digest::of(Algorithm::Sha256, b""), UploadId::new(NodeId::new(1).unwrap(), 1));
        for (now_ms, is_committed, is_kept) in
            [(0, false, true), (9, false, true), (10, false, false), (0, true, false)]
        {
            let deadlines = ReceiptDeadlines::default();
            deadlines.note(&BlobCopy { digest, generation, size: 0, pieces_root: [0; 32] }, 9);
            assert_eq!(deadlines.is_open(digest, generation, now_ms), now_ms <= 9);
            deadlines.prune(now_ms, |_| is_committed);
            assert_eq!(deadlines.is_open(digest, generation, 0), is_kept);
        }
    }
}
