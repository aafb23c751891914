//! Remembers which home downloads a blob: the first that has offered it. Its own client then needs no second node.
//!
//! A claim is only a hint. If it is lost, two nodes download; if it is stale, its node is asked to begin again.

use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;
use tokio::time::Instant;

/// Time between the offers of a node that downloads.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
const CLAIM_TIME: Duration = Duration::from_secs(2);
const CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");

pub(crate) struct Claims(Mutex<LruCache<Digest, (NodeId, Instant)>>);

impl Default for Claims {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(CAPACITY)))
    }
}

impl Claims {
    /// Returns the node that downloads the blob.
    pub(crate) fn offer(&self, digest: Digest, node: NodeId, now: Instant) -> NodeId {
        let mut claims = self.0.lock();
        match claims.peek(&digest) {
            Some(&(other, until)) if other != node && now < until => other,
            _ => {
                claims.put(digest, (node, now + CLAIM_TIME));
                node
            }
        }
    }

    /// Ends the claim of a node that now waits for this one. Otherwise each would wait for the other.
    pub(crate) fn withdraw(&self, digest: &Digest, node: NodeId) {
        let mut claims = self.0.lock();
        if claims.peek(digest).is_some_and(|(holder, _)| *holder == node) {
            claims.pop(digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::*;

    #[test]
    fn the_first_offer_wins_for_as_long_as_it_is_repeated() {
        let (claims, start) = (Claims::default(), Instant::now());
        let offer = |blob: &[u8], node, second| {
            let (digest, node) = (Digest::of(Algorithm::Sha256, blob), NodeId::new(node).expect("an id"));
            claims.offer(digest, node, start + Duration::from_secs(second)).get()
        };
        assert_eq!([offer(b"a", 1, 0), offer(b"a", 2, 1), offer(b"b", 2, 1)], [1, 1, 2]);
        assert_eq!(
            [offer(b"a", 1, 1), offer(b"a", 2, 2), offer(b"a", 2, 3), offer(b"a", 1, 3)],
            [1, 1, 2, 2]
        );
        for (node, winner) in [(1, 2), (2, 3)] {
            claims.withdraw(&Digest::of(Algorithm::Sha256, b"a"), NodeId::new(node).expect("an id"));
            assert_eq!(offer(b"a", 3, 3), winner);
        }
    }
}
