//! Decides whether this node asks for a layer as a delta, from which bases, and whom it asks.

use blobs::BlobCopy;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use peer::exchange::{DeltaPlan, ExpectedContent, HolderCandidate, PeerLocality, meeting_points};
use proto::deltas::MIN_LAYER_SIZE;
use proto::digest::Digest;
use proto::identity::NodeId;

use crate::deltas::find_bases;
use crate::exchange::Holders;

/// Number of holders that are asked in turn.
const MAX_SENDERS: usize = 2;

/// A delta that this node would ask for.
pub struct DeltaChoice {
    /// In the order in which they are asked. All nodes have the same order, so that one sender computes the delta.
    pub senders: Vec<HolderCandidate>,
    /// The most likely first.
    pub bases: Vec<BlobCopy>,
    far: PeerLocality,
}

impl Holders {
    /// Returns the delta that a fetch of `blob` would ask for now.
    #[boxed]
    pub async fn choose_delta(&self, blob: &BlobCopy) -> Option<DeltaChoice> {
        if !(MIN_LAYER_SIZE..=delta::MAX_BLOB_SIZE).contains(&blob.size) {
            return None;
        }
        let mut holders = self.recorded_holders(&blob.digest);
        if holders.is_empty() && self.bucket.has(blob) {
            holders.extend(self.downloaders(&blob.digest).first());
        }
        let far = self.far_locality(holders.iter().map(|node| self.locality(*node)).min()?)?;
        let bases = find_bases(&self.metadata, &self.deltas.blobs, blob.digest, None).await;
        let with_base = self.recorded_holders(&bases.first()?.digest);
        let candidate = |node| HolderCandidate {
            node,
            locality: self.locality(node),
            expected: ExpectedContent::Complete,
        };
        let mut senders: Vec<_> =
            meeting_points(&blob.digest, &holders, holders.len()).into_iter().map(candidate).collect();
        senders.sort_by_key(|sender| (sender.locality, !with_base.contains(&sender.node)));
        senders.truncate(MAX_SENDERS);
        Some(DeltaChoice { senders, bases, far })
    }

    /// Whether this node would ask for a delta of `layer`, once `holder` has stored it in `repository`.
    #[boxed]
    pub async fn expects_delta(&self, repository: &RepositoryId, layer: Digest, holder: NodeId) -> bool {
        self.far_locality(self.locality(holder)).is_some()
            && !find_bases(&self.metadata, &self.deltas.blobs, layer, Some(repository.clone()))
                .await
                .is_empty()
    }

    pub(super) async fn delta_plan(&self, blob: &BlobCopy, is_resumed: bool) -> Option<DeltaPlan> {
        let DeltaChoice { senders, bases, far } = self.choose_delta(blob).await?;
        let mut readers = Vec::new();
        for base in &bases {
            readers.extend(self.deltas.blobs.open_cached(base).await.ok().flatten());
        }
        let bases: Vec<Digest> = readers.iter().map(|reader| reader.copy().digest).collect();
        let has_base = !bases.is_empty();
        has_base.then(|| DeltaPlan {
            senders,
            bases,
            far,
            rebuilder: self.deltas.rebuilder(*blob, readers, is_resumed),
        })
    }

    /// Returns the other nodes that the record of a blob names.
    pub(super) fn recorded_holders(&self, digest: &Digest) -> Vec<NodeId> {
        let record =
            self.metadata.read_local().ok().and_then(|reader| state::blob::blob(&reader, digest).ok()?);
        record.iter().flat_map(|record| record.copies.senders_to(self.address_book.this_node())).collect()
    }

    /// Whether this node would ask for a delta over links of this kind.
    pub fn wants_delta(&self, link: PeerLocality) -> bool {
        let is_wide_area = link == PeerLocality::OtherRegion;
        let rate = self.server.bandwidth_limits().expected_rate(link);
        (is_wide_area || self.is_edge())
            && self.deltas.mode.wants_delta(rate, is_wide_area && self.deltas.has_budget)
    }

    /// Returns the distance from which a delta is better than leaves, for a blob whose nearest holder is at `nearest`.
    fn far_locality(&self, nearest: PeerLocality) -> Option<PeerLocality> {
        // The other sites of an edge's region are often behind links like its own.
        let far =
            if self.wants_delta(PeerLocality::Region) { nearest.min(PeerLocality::Region) } else { nearest };
        self.wants_delta(nearest).then_some(far)
    }
}
