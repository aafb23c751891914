//! Orders the nodes for a blob. Every node computes the same order, a different one for each blob (rendezvous hashing).

use proto::digest::Digest;
use proto::identity::NodeId;

use crate::exchange::random::mix;

/// Order of the nodes for one blob.
#[derive(Clone, Copy)]
pub(super) struct Ranking(u64);

impl Ranking {
    pub(super) fn of(digest: &Digest) -> Self {
        Self(digest.hash().iter().fold(0, |name, byte| mix(name ^ u64::from(*byte))))
    }

    /// Returns the first `count` of `nodes`, in order.
    pub(super) fn first(self, mut nodes: Vec<NodeId>, count: usize) -> Vec<NodeId> {
        nodes.sort_unstable_by_key(|node| (mix(self.0 ^ mix(node.get())), *node));
        nodes.dedup();
        nodes.truncate(count);
        nodes
    }
}

/// Chooses `count` nodes of a region as meeting points for a blob. All nodes that fetch it ask these, and so learn of
/// each other.
pub fn meeting_points(digest: &Digest, region: &[NodeId], count: usize) -> Vec<NodeId> {
    Ranking::of(digest).first(region.to_vec(), count)
}
