//! Estimates how many blobs would be lost with a region, because all their copies are there. A bucket is taken to
//! survive.

use std::collections::BTreeMap;

use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, Region};

use crate::record::BlobRecord;
use crate::state::Page;

/// Number of blobs in the sample from which the totals are estimated. With fewer blobs, the totals are exact.
pub const SAMPLE_SIZE: usize = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostBlobs {
    pub blobs: u64,
    /// Total size, counting one copy of each blob.
    pub bytes: u64,
}

/// Returns for each region the blobs that have copies only there. `sample` is the first page of
/// [`crate::state::blob::blobs`], and `regions` has the nodes whose copies count.
pub fn lost_blobs(
    sample: &Page<(Digest, BlobRecord)>,
    regions: &BTreeMap<NodeId, Region>,
) -> BTreeMap<Region, LostBlobs> {
    let mut lost: BTreeMap<Region, LostBlobs> = BTreeMap::new();
    for (_, record) in
        sample.items.iter().filter(|(_, record)| record.links > 0 && !record.copies.is_in_bucket())
    {
        let mut holders = record.copies.nodes().filter_map(|node| regions.get(&node));
        let Some(region) = holders.next() else { continue };
        if holders.all(|other| other == region) {
            let total = lost.entry(region.clone()).or_default();
            total.blobs += 1;
            total.bytes = total.bytes.saturating_add(record.size);
        }
    }
    if let Some((last, _)) = sample.items.last().filter(|_| sample.more) {
        for total in lost.values_mut() {
            *total = LostBlobs { blobs: scale_up(total.blobs, last), bytes: scale_up(total.bytes, last) };
        }
    }
    lost
}

/// Extrapolates `number` from the blobs up to `last` to all blobs. Hashes are evenly distributed, so `last` shows which
/// share of the blobs was read.
fn scale_up(number: u64, last: &Digest) -> u64 {
    // All SHA-256 digests come before the others, which are rare.
    if last.algorithm() != Algorithm::Sha256 {
        return number;
    }
    let position =
        last.hash().iter().take(8).fold(0u128, |position, byte| (position << 8) | u128::from(*byte));
    u64::try_from((u128::from(number) << 64) / (position + 1)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proto::upload::UploadId;

    use super::*;
    use crate::record::Copies;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// Returns blobs of 10 bytes in the order of their digests. Every fourth one has a copy in both regions.
    fn blobs(count: u32) -> Vec<(Digest, BlobRecord)> {
        let blob = |number: u32| {
            let record = BlobRecord {
                size: 10,
                generation: UploadId::new(node(1), 7),
                pieces_root: [3; 32],
                links: 1,
                lease_until_ms: 0,
                created_ms: 0,
                copies: Copies::on([node(1), node(if number.is_multiple_of(4) { 3 } else { 2 })]),
                regions: BTreeMap::new(),
                region_loss_links: 0,
            };
            (Digest::of(Algorithm::Sha256, &number.to_be_bytes()), record)
        };
        let mut blobs: Vec<_> = (0..count).map(blob).collect();
        blobs.sort_by_key(|(digest, _)| *digest);
        blobs
    }

    fn lost_with_eu(items: Vec<(Digest, BlobRecord)>, more: bool) -> LostBlobs {
        let regions = [(1, "eu"), (2, "eu"), (3, "us")];
        let regions = BTreeMap::from(regions.map(|(id, region)| (node(id), region.parse().unwrap())));
        let lost = lost_blobs(&Page { items, more }, &regions);
        assert_eq!(lost.len(), 1, "no blob is only in us");
        lost[&"eu".parse::<Region>().unwrap()]
    }

    #[test]
    fn blobs_with_copies_elsewhere_are_not_lost() {
        assert_eq!(lost_with_eu(blobs(8), false), LostBlobs { blobs: 6, bytes: 60 });
    }

    #[test]
    fn a_tenth_of_the_blobs_shows_the_whole_number() {
        let mut sample = blobs(20_000);
        sample.truncate(2000);
        let lost = lost_with_eu(sample, true);
        assert!((13_500..16_500).contains(&lost.blobs), "15000 are expected: {lost:?}");
        assert!((135_000..165_000).contains(&lost.bytes), "{lost:?}");
    }
}
