//! Remembers which of the node's copies belong to the cache. A node may have millions of other files, and listing them
//! takes longer than a write waits for space.

use std::collections::{BTreeMap, VecDeque};

use cluster_core::plan::cache::Reason;
use proto::digest::Digest;
use proto::upload::UploadId;

/// Number of undecided copies that are checked again at a time. While a node is down, the whole cache may be undecided.
const CHECKS_PER_ROUND: usize = 64;
/// That number for the copies that wait for the bucket, as each pushed copy does.
const LEAVING_CHECKS_PER_ROUND: usize = 512;

/// Digest and generation.
pub(super) type CopyKey = (Digest, UploadId);

#[derive(Debug, Default)]
pub(super) struct CacheIndex {
    /// Size of each cached copy in bytes.
    cached: BTreeMap<CopyKey, u64>,
    /// Sum of the sizes in `cached`.
    bytes: u64,
    /// Copies that must stay for now, but may belong to the cache soon, with their sizes.
    undecided: VecDeque<(CopyKey, u64)>,
    /// Copies that wait for the bucket, and the sum of their sizes.
    leaving: VecDeque<(CopyKey, u64)>,
    leaving_bytes: u64,
}

impl CacheIndex {
    /// Records a copy of `size` bytes. `keep_reason`: why it must not be evicted, if there is a reason.
    pub(super) fn insert(&mut self, key: CopyKey, size: u64, keep_reason: Option<Reason>) {
        self.remove(&key);
        match keep_reason {
            None => {
                self.cached.insert(key, size);
                self.bytes += size;
            }
            Some(Reason::TooFewCopies) => self.undecided.push_back((key, size)),
            Some(Reason::WaitsForBucket) => {
                self.leaving.push_back((key, size));
                self.leaving_bytes += size;
            }
            Some(_) => {}
        }
    }

    /// Removes a copy from the cached ones.
    pub(super) fn remove(&mut self, key: &CopyKey) {
        self.bytes -= self.cached.remove(key).unwrap_or(0);
    }

    /// Removes and returns the undecided copies that have waited longest for a check.
    pub(super) fn take_undecided(&mut self) -> Vec<(CopyKey, u64)> {
        let leaving = self.leaving.drain(..self.leaving.len().min(LEAVING_CHECKS_PER_ROUND));
        let leaving = leaving.inspect(|(_, size)| self.leaving_bytes -= size);
        self.undecided.drain(..self.undecided.len().min(CHECKS_PER_ROUND)).chain(leaving).collect()
    }

    pub(super) fn leaving_bytes(&self) -> u64 {
        self.leaving_bytes
    }

    pub(super) fn cached_copies(&self) -> Vec<CopyKey> {
        self.cached.keys().copied().collect()
    }

    /// Returns the size of the cache.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;
    use proto::identity::NodeId;

    use super::*;

    fn key(number: usize) -> CopyKey {
        let node = NodeId::new(1).expect("a valid id");
        (Digest::of(Algorithm::Sha256, &number.to_be_bytes()), UploadId::new(node, 1))
    }

    #[test]
    fn a_copy_counts_once_and_only_while_it_may_be_evicted() {
        let mut index = CacheIndex::default();
        index.insert(key(1), 10, None);
        index.insert(key(1), 10, None);
        index.insert(key(2), 200, None);
        index.insert(key(3), 3000, Some(Reason::Home));
        assert_eq!(index.bytes(), 210);
        index.insert(key(2), 200, Some(Reason::Recorded));
        assert_eq!((index.bytes(), index.cached_copies()), (10, vec![key(1)]));
        index.remove(&key(1));
        assert_eq!((index.bytes(), index.take_undecided()), (0, Vec::new()));
    }

    #[test]
    fn undecided_copies_are_checked_in_turn() {
        let mut index = CacheIndex::default();
        (0..=CHECKS_PER_ROUND).for_each(|number| index.insert(key(number), 1, Some(Reason::TooFewCopies)));
        let first_round = index.take_undecided();
        assert_eq!((first_round.len(), index.bytes()), (CHECKS_PER_ROUND, 0));
        index.insert(key(0), 1, Some(Reason::TooFewCopies));
        assert_eq!(index.take_undecided(), [(key(CHECKS_PER_ROUND), 1), (key(0), 1)]);
    }
}
