//! Chooses the homes of a blob by weighted rendezvous hashing, spread over zones first.
//!
//! For each blob, every node gets a pseudorandom number `u` between 0 and 1, and the score `-log(u) / weight`. The
//! nodes with the lowest scores win (Schindelhauer and Schomaker, "Weighted Distributed Hash Tables", SPAA 2005: the
//! logarithmic method). A score does not depend on other nodes. So a change of one node moves only the copies that it
//! gains or loses, and each node's share is proportional to its weight. All calculations use integers: floating-point
//! logarithms may differ in the last bit between machines, and then the homes would differ, too.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::identity::{NodeId, Region, Zone};

use crate::record::{BlobRecord, BucketRecord, NodeRecord, REPLICAS};
use crate::state::{self, StateResult};
use crate::view::View;

/// Number of a blob's homes in each region of [`PlacementNodes::other_regions`] whose registries link it. These copies
/// are near the clients of that region. With two, one may fail.
const REPLICAS_IN_OTHER_REGION: usize = 2;

/// Capacity assumed for a node that reports none.
const DEFAULT_CAPACITY: u64 = 1 << 40;
/// Bits after the binary point of a logarithm.
const FRACTION_BITS: u32 = 40;

/// Node that may become a home.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    pub region: Region,
    pub zone: Zone,
    /// The node's share of the blobs is proportional to it. 0 counts as 1.
    pub weight: u64,
}

/// Nodes that may store blobs, by region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementNodes {
    /// Nodes in the region of the cluster's default registry, or in all regions if that region has no such nodes. Every
    /// blob has homes among them.
    pub primary_region: Vec<Candidate>,
    /// Nodes in other regions. They are homes only of blobs that a registry of their region links, or that must survive
    /// the loss of a region.
    pub other_regions: BTreeMap<Region, Vec<Candidate>>,
    /// Takes the place of homes in the primary region, for the blobs that it has.
    pub bucket: Option<BucketRecord>,
}

/// The copies that a blob should have. Repair makes them, and eviction spares them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeededCopies {
    /// Nodes that must keep a copy: first those of [`PlacementNodes::primary_region`], best first.
    homes: Vec<NodeId>,
    /// Number of `homes` in the primary region.
    primary_homes: usize,
    /// Number of recorded copies in the primary region, also on nodes that are no homes.
    primary_copies: usize,
    relies_on_bucket: bool,
}

impl NeededCopies {
    pub fn homes(&self) -> &[NodeId] {
        &self.homes
    }

    pub(super) fn primary_homes(&self) -> &[NodeId] {
        &self.homes[..self.primary_homes]
    }

    /// Whether the primary region has too few copies, so that those on other nodes than the homes are needed too.
    pub(super) fn has_too_few(&self) -> bool {
        self.primary_copies < self.primary_homes.max(usize::from(!self.relies_on_bucket))
    }

    pub(super) fn has_primary_copy(&self) -> bool {
        self.primary_copies > 0 || self.relies_on_bucket
    }

    /// Whether the bucket has taken the place of homes. Copies on other nodes are then a cache, even recorded ones.
    pub(super) fn relies_on_bucket(&self) -> bool {
        self.relies_on_bucket
    }
}

impl PlacementNodes {
    /// Reads the current nodes from the state.
    ///
    /// # Errors
    /// The state could not be read.
    pub fn read<V: View>(view: &V) -> StateResult<Self, V> {
        let primary_homes = state::node::home_candidates(view)?;
        let mut other_regions: BTreeMap<Region, Vec<Candidate>> = BTreeMap::new();
        for (node, record) in state::node::homes_in_other_regions(view, &primary_homes)? {
            other_regions.entry(record.region.clone()).or_default().push(candidate(node, &record));
        }
        Ok(Self {
            primary_region: candidates(&primary_homes),
            other_regions,
            bucket: state::bucket::bucket(view)?,
        })
    }

    pub fn needed_copies(&self, digest: &Digest, record: &BlobRecord) -> NeededCopies {
        let mut homes = self.primary_homes(digest);
        let disk_copies = self.bucket.and_then(|bucket| bucket.disk_copies_for(&record.copies));
        if let Some(disk_copies) = disk_copies {
            // The region of the bucket is unknown, so it cannot be one of two.
            homes.truncate((disk_copies as usize).max(usize::from(record.region_loss_links > 0)));
        }
        let primary_homes = homes.len();
        homes.extend(self.homes_in_other_regions(digest, record));
        let holders = self.primary_region.iter().filter(|candidate| record.copies.is_on(candidate.node));
        NeededCopies {
            homes,
            primary_homes,
            primary_copies: holders.count(),
            relies_on_bucket: disk_copies.is_some(),
        }
    }

    /// Returns the homes among the nodes of `primary_region`, best first.
    pub fn primary_homes(&self, digest: &Digest) -> Vec<NodeId> {
        homes(digest, &self.primary_region, REPLICAS as usize)
    }

    /// Returns the homes in another region, best first. Empty if the region has no nodes.
    pub fn homes_in_region(&self, region: &Region, digest: &Digest) -> Vec<NodeId> {
        let candidates = self.other_regions.get(region).map(Vec::as_slice).unwrap_or_default();
        homes(digest, candidates, REPLICAS_IN_OTHER_REGION)
    }

    /// Returns the homes in all other regions whose registries link the blob, and the result of
    /// [`Self::second_region_home`].
    pub(super) fn homes_in_other_regions(&self, digest: &Digest, record: &BlobRecord) -> Vec<NodeId> {
        let linked = record.regions.keys().flat_map(|region| self.homes_in_region(region, digest));
        linked.chain(self.second_region_home(digest, record)).collect()
    }

    /// Returns the additional home that lets a blob survive the loss of a region. `None`: no repository requires that,
    /// its other homes are in two regions already, or there is no second region.
    pub fn second_region_home(&self, digest: &Digest, record: &BlobRecord) -> Option<NodeId> {
        if record.region_loss_links == 0 {
            return None;
        }
        let linked = record.regions.keys().flat_map(|region| self.homes_in_region(region, digest));
        let others: Vec<NodeId> = self.primary_homes(digest).into_iter().chain(linked).collect();
        let is_other = |candidate: &&Candidate| others.contains(&candidate.node);
        let region = &self.candidates().find(is_other)?.region;
        let outside = self.candidates().filter(|candidate| candidate.region != *region);
        let outside: Vec<Candidate> = outside.cloned().collect();
        if outside.iter().any(|candidate| others.contains(&candidate.node)) {
            return None;
        }
        homes(digest, &outside, 1).pop()
    }

    pub fn has_active_bucket(&self) -> bool {
        self.bucket.is_some_and(|bucket| bucket.is_active())
    }

    pub fn has_second_region(&self) -> bool {
        let mut regions = self.candidates().map(|candidate| &candidate.region);
        regions.next().is_some_and(|first| regions.any(|region| region != first))
    }

    /// Returns all nodes that may store blobs.
    fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.primary_region.iter().chain(self.other_regions.values().flatten())
    }

    /// Returns whether blobs are placed on the node. `false` for edges and for nodes that are drained or lost.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.candidates().any(|candidate| candidate.node == node)
    }
}

/// Converts the nodes of [`state::node::home_candidates`] to candidates. The weight is the capacity in whole GiB, so
/// that a volume whose size changes by a little moves nothing.
pub fn candidates(homes: &[(NodeId, NodeRecord)]) -> Vec<Candidate> {
    homes.iter().map(|(node, record)| candidate(*node, record)).collect()
}

pub fn candidate(node: NodeId, record: &NodeRecord) -> Candidate {
    let capacity = match record.weight_bytes() {
        0 => DEFAULT_CAPACITY,
        bytes => bytes,
    };
    let (region, zone) = (record.region.clone(), record.zone.clone());
    Candidate { node, region, zone, weight: (capacity >> 30).max(1) }
}

/// Returns the homes of a blob, best first: `replicas` nodes, or all if there are fewer. The homes are spread over the
/// zones as evenly as possible. The order of `candidates` does not matter, but each node may occur only once.
pub fn homes(digest: &Digest, candidates: &[Candidate], replicas: usize) -> Vec<NodeId> {
    let hash = hash_prefix(digest);
    let mut ranked: Vec<Ranked<'_>> = candidates.iter().map(|candidate| rank(hash, candidate)).collect();
    ranked.sort_unstable_by(Ranked::compare);
    let mut homes = Vec::with_capacity(replicas.min(ranked.len()));
    let mut zones: Vec<&Zone> = Vec::with_capacity(homes.capacity());
    while homes.len() < replicas && !ranked.is_empty() {
        let homes_in_zone = |zone: &Zone| zones.iter().filter(|other| **other == zone).count();
        // `min_by_key` returns the first minimum: the best score among the zones with the fewest homes.
        let best = ranked.iter().enumerate().min_by_key(|(_, ranked)| homes_in_zone(&ranked.candidate.zone));
        let Some((index, _)) = best else { break };
        let home = ranked.remove(index).candidate;
        zones.push(&home.zone);
        homes.push(home.node);
    }
    homes
}

struct Ranked<'a> {
    candidate: &'a Candidate,
    /// `-log2(u)` in fixed point.
    distance: u64,
}

impl Ranked<'_> {
    /// Compares `distance / weight` without dividing. The node id decides between equals.
    fn compare(&self, other: &Self) -> std::cmp::Ordering {
        let product = |a: &Self, b: &Self| u128::from(a.distance) * u128::from(b.candidate.weight.max(1));
        let order = product(self, other).cmp(&product(other, self));
        order.then_with(|| self.candidate.node.cmp(&other.candidate.node))
    }
}

/// Orders nodes for a blob, without regard to weights and zones. Any two nodes keep their order if others come or go.
pub(super) fn position(digest: &Digest, node: NodeId) -> u64 {
    mix(mix(node.get()) ^ hash_prefix(digest).0)
}

/// Returns the first 16 bytes of the hash. They are as well distributed as the whole hash.
fn hash_prefix(digest: &Digest) -> (u64, u64) {
    let word = |offset: usize| {
        let bytes = digest.hash().get(offset..offset + 8).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(0, u64::from_be_bytes)
    };
    (word(0), word(8))
}

fn rank(hash: (u64, u64), candidate: &Candidate) -> Ranked<'_> {
    let random = mix(mix(mix(candidate.node.get()) ^ hash.0) ^ hash.1);
    Ranked { candidate, distance: negative_log2(random) }
}

/// Mixes the bits of a number: a bijection in which every input bit changes half of the output bits (the finalizer of
/// splitmix64).
fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Returns `-log2((random + 1) / 2^64)`, which is 0 to 64, with [`FRACTION_BITS`] bits after the binary point, rounded
/// up.
fn negative_log2(random: u64) -> u64 {
    let number = u128::from(random) + 1;
    let exponent = number.ilog2();
    // The number as 1.x with 63 bits after the binary point. Squaring it doubles its logarithm, whose next bit tells
    // whether the square reached 2.
    let mut mantissa = if exponent <= 63 { number << (63 - exponent) } else { number >> (exponent - 63) };
    let mut fraction = 0u64;
    for _ in 0..FRACTION_BITS {
        mantissa = (mantissa * mantissa) >> 63;
        fraction <<= 1;
        if mantissa >> 64 != 0 {
            mantissa >>= 1;
            fraction |= 1;
        }
    }
    (64 << FRACTION_BITS) - ((u64::from(exponent) << FRACTION_BITS) | fraction)
}

#[cfg(test)]
#[path = "placement_test.rs"]
mod tests;
