//! Records which nodes sent the recently fetched blobs, for operators. Limited in size, and lost at a restart.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;

use crate::exchange::session::PeerLocality;

/// Maximum number of blobs with an entry.
const BLOB_CAPACITY: NonZeroUsize = NonZeroUsize::new(1000).expect("not zero");

/// Part of a blob that one node sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub holder: NodeId,
    pub locality: PeerLocality,
    /// Bytes of correct leaves, or of the delta.
    pub bytes: u64,
    /// The base of the delta, and the bytes that were rebuilt. `None`: the node sent leaves.
    pub delta: Option<(Digest, u64)>,
}

/// The nodes that sent each blob. When full, evicts the blob whose last fetch is the oldest.
pub(super) struct Origins(Mutex<LruCache<Digest, Vec<Origin>>>);

impl Default for Origins {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(BLOB_CAPACITY)))
    }
}

impl Origins {
    /// Records the start of a fetch. `is_new`: the sink has no leaves of an earlier fetch.
    pub(super) fn begin(&self, digest: Digest, is_new: bool) {
        let mut blobs = self.0.lock();
        let origins = blobs.get_or_insert_mut(digest, Vec::new);
        if is_new {
            origins.clear();
        }
    }

    /// Adds bytes that `holder` sent, if the fetch is still recorded.
    pub(super) fn add(&self, digest: Digest, holder: NodeId, locality: PeerLocality, bytes: u64) {
        self.add_origin(digest, Origin { holder, locality, bytes, delta: None });
    }

    /// Like [`Origins::add`], also for a delta.
    pub(super) fn add_origin(&self, digest: Digest, new: Origin) {
        let mut blobs = self.0.lock();
        let Some(origins) = blobs.peek_mut(&digest) else { return };
        let source = |origin: &Origin| (origin.holder, origin.delta.map(|(base, _)| base));
        let Some(known) = origins.iter_mut().find(|origin| source(origin) == source(&new)) else {
            return origins.push(new);
        };
        known.bytes += new.bytes;
        known.delta = known.delta.zip(new.delta).map(|((base, before), (_, more))| (base, before + more));
    }

    /// Returns the senders of a blob; empty if it was not fetched recently.
    pub(super) fn of(&self, digest: &Digest) -> Vec<Origin> {
        self.0.lock().peek(digest).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    #[test]
    fn what_came_last_is_remembered_and_a_new_fetch_begins_at_nothing() {
        let digest = |number: usize| Digest::of(Algorithm::Sha256, &number.to_be_bytes());
        let [near, far] = [1, 2].map(|id| NodeId::new(id).expect("not zero"));
        let origins = Origins::default();
        let bytes =
            |number| origins.of(&digest(number)).iter().map(|origin| origin.bytes).collect::<Vec<_>>();
        for number in 0..=BLOB_CAPACITY.get() {
            origins.begin(digest(number), true);
            origins.add(digest(number), near, PeerLocality::Zone, 5);
        }
        assert_eq!((bytes(0), bytes(1), bytes(BLOB_CAPACITY.get())), (vec![], vec![5], vec![5]));
        origins.begin(digest(1), false);
        origins.add(digest(1), far, PeerLocality::OtherRegion, 7);
        origins.add(digest(1), near, PeerLocality::Zone, 1);
        assert_eq!(bytes(1), [6, 7]);
        origins.begin(digest(1), true);
        assert_eq!(bytes(1), [0; 0]);
    }
}
