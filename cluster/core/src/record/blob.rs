//! The record of a blob, and what it says about the blob's copies.

use std::collections::{BTreeMap, BTreeSet};

use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::identity::{NodeId, Region};
use proto::upload::UploadId;

use crate::codec::{WireError, WireField};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobRecord {
    /// In bytes.
    pub size: u64,
    /// Upload from which all confirmed copies come.
    pub generation: UploadId,
    /// Root of the hash tree over the blob's pieces.
    pub pieces_root: [u8; 32],
    /// Number of repositories that link the blob, and of the records in the trash that *hold* it without a link.
    pub links: u64,
    /// The blob is not dropped before this time.
    pub lease_until_ms: u64,
    /// Commit time of the generation.
    pub created_ms: u64,
    pub copies: Copies,
    /// Number of links by the region of the linking registry, except the region of the cluster's default registry. The
    /// blob has homes in these regions, too.
    pub regions: BTreeMap<Region, u64>,
    /// Number of links with [`super::LinkRecord::survives_region_loss`]. With one or more, the blob has homes in two
    /// regions.
    pub region_loss_links: u64,
}

impl BlobRecord {
    /// Returns what identifies the copies of this blob.
    pub fn to_copy(&self, digest: Digest) -> BlobCopy {
        let Self { size, generation, pieces_root, .. } = *self;
        BlobCopy { digest, size, generation, pieces_root }
    }

    /// Returns whether the blob can be dropped: no repository links it, and its lease is over.
    pub fn is_unused(&self, now_ms: u64) -> bool {
        self.links == 0 && self.lease_until_ms < now_ms
    }

    /// Returns whether a repository links the blob, but no copy is known to be left.
    pub fn is_lost(&self) -> bool {
        self.links > 0 && self.copies.are_all_lost()
    }
}

/// The confirmed, synced copies of a blob. Some may no longer count, see [`crate::state::copies`].
///
/// Two questions also depend on the cluster's nodes: [`crate::state::copies::is_safe`] and
/// [`crate::plan::placement::PlacementNodes::needed_copies`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// Sorted, without duplicates.
    nodes: Vec<NodeId>,
    is_in_bucket: bool,
}

impl Copies {
    pub fn on(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Self { nodes: BTreeSet::from_iter(nodes).into_iter().collect(), is_in_bucket: false }
    }

    pub(crate) fn with(&self, added: impl IntoIterator<Item = NodeId>) -> Self {
        Self::on(self.nodes().chain(added)).with_bucket(self.is_in_bucket)
    }

    pub(crate) fn without(&self, removed: &[NodeId]) -> Self {
        Self::on(self.nodes().filter(|node| !removed.contains(node))).with_bucket(self.is_in_bucket)
    }

    pub(crate) fn with_bucket(self, is_in_bucket: bool) -> Self {
        Self { is_in_bucket, ..self }
    }

    /// Whether the blob can be read from the bucket. [`super::BucketRecord::disk_copies_for`] says whether that counts.
    pub fn is_in_bucket(&self) -> bool {
        self.is_in_bucket
    }

    /// Whether no copy is known to be left anywhere.
    pub fn are_all_lost(&self) -> bool {
        self.nodes.is_empty() && !self.is_in_bucket
    }

    /// Whether the cluster knows of a copy on the disk of `node`. Those fetched for clients are not recorded.
    pub fn is_on(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Whether `receiver` can get the blob from anywhere but its own disk.
    pub fn has_source_for(&self, receiver: NodeId) -> bool {
        self.is_in_bucket || self.senders_to(receiver).next().is_some()
    }

    /// Returns the nodes that `receiver` can ask for the blob. They may be down.
    pub fn senders_to(&self, receiver: NodeId) -> impl Iterator<Item = NodeId> {
        self.nodes().filter(move |node| *node != receiver)
    }

    /// Returns the nodes in order, for indexes and reports. Decisions use the other methods.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().copied()
    }
}

impl WireField<(Vec<u64>, bool)> for Copies {
    fn to_wire(&self) -> (Vec<u64>, bool) {
        (self.nodes.to_wire(), self.is_in_bucket)
    }

    fn from_wire((nodes, is_in_bucket): (Vec<u64>, bool), name: &'static str) -> Result<Self, WireError> {
        Ok(Self { nodes: WireField::from_wire(nodes, name)?, is_in_bucket })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_no_source_for_itself() {
        let [first, second] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let last = Copies::on([first]);
        assert!(!last.are_all_lost() && !last.has_source_for(first) && last.has_source_for(second));
        assert_eq!(Vec::from_iter(Copies::on([second, first, second]).senders_to(first)), [second]);
    }
}
