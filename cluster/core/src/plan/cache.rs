//! Chooses which cached copies a node deletes: those unused for the longest time go first, until the cache fits its
//! limit.
//!
//! A copy belongs to the cache if the blob's record names its generation but not this node, this node is not a home of
//! the blob, and the blob has enough copies without it. Other copies are never evicted, whatever the limit: the janitor
//! removes uncommitted uploads, and repair handles copies that this node must keep. Copies pinned by a prefetch rule
//! count towards the limit. They are evicted last, and only to make room for a push.
//!
//! Of a blob in the bucket, a recorded copy belongs to the cache too, once the remaining homes have theirs. The node must
//! release it before it deletes the file.

use derive_more::Display;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;

use super::placement::{PlacementNodes, position};
use crate::record::BlobRecord;

/// A cache above its limit shrinks to 98 % of the limit, which is 1/50 less. Otherwise each new copy would need another
/// eviction, which reads all cached copies' records.
const SLACK_DIVISOR: u64 = 50;

/// Complete copy of a blob on this node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalCopy {
    pub digest: Digest,
    pub generation: UploadId,
    pub bytes: u64,
    /// Time of the last read or write. Only compared with that of other copies.
    pub last_use_ms: u64,
    /// `None`: the blob has no record, so this copy may belong to an upload that is not committed yet.
    pub record: Option<BlobRecord>,
    /// Whether a prefetch rule keeps the copy on this node. It is then evicted only to make room for a push.
    pub is_pinned: bool,
    /// Whether the bucket has the blob by its record, but may not give it back now.
    pub is_bucket_in_doubt: bool,
}

impl LocalCopy {
    /// Returns the result of [`keep_reason`] for this copy on `node`.
    pub fn keep_reason(&self, node: NodeId, placement: &PlacementNodes) -> Option<Reason> {
        keep_reason(node, placement, &self.digest, self.generation, self.record.as_ref())
    }

    /// Returns the node that keeps its copy while the bucket is in doubt. All nodes choose the same one. The record does
    /// not show that a file is gone, so the others ask that node before they evict.
    pub fn keeper(&self) -> Option<NodeId> {
        let holders = self.record.as_ref().filter(|_| self.is_bucket_in_doubt)?.copies.nodes();
        holders.min_by_key(|holder| position(&self.digest, *holder))
    }
}

#[derive(Clone, Debug)]
pub struct EvictionInput<'a> {
    /// Node that holds the copies.
    pub node: NodeId,
    pub placement: &'a PlacementNodes,
    /// Complete copies on the node's disk, including all cached ones.
    pub copies: &'a [LocalCopy],
    /// Maximum size of the cache.
    pub limit_bytes: u64,
    /// Bytes to free for pushes, even if the cache is below its limit.
    pub needed_bytes: u64,
}

/// Why a copy is kept or, in the last two cases, evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Reason {
    /// No record names the copy's generation.
    #[display("the copy may still be committed")]
    Staged,
    #[display("the blob's record names this copy")]
    Recorded,
    #[display("this node is a home of the blob")]
    Home,
    #[display("the blob has too few copies")]
    TooFewCopies,
    #[display("the bucket does not have the blob yet")]
    WaitsForBucket,
    #[display("the cache exceeds its limit")]
    OverLimit,
    #[display("the disk is nearly full")]
    DiskFull,
}

/// Copies to evict, and the size of the cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Indexes into [`EvictionInput::copies`] with the reasons, in the order of eviction.
    pub evictions: Vec<(usize, Reason)>,
    /// Size of the cache before the eviction.
    pub cache_bytes: u64,
    pub evicted_bytes: u64,
}

/// Returns why a copy must be kept, or `None` if it belongs to the cache.
pub fn keep_reason(
    node: NodeId,
    placement: &PlacementNodes,
    digest: &Digest,
    generation: UploadId,
    record: Option<&BlobRecord>,
) -> Option<Reason> {
    let Some(record) = record.filter(|record| record.generation == generation) else {
        return Some(if placement.has_active_bucket() { Reason::WaitsForBucket } else { Reason::Staged });
    };
    let is_recorded = record.copies.is_on(node);
    if is_recorded && !placement.has_active_bucket() {
        return Some(Reason::Recorded);
    }
    let needed = placement.needed_copies(digest, record);
    let is_home = needed.homes().contains(&node);
    if (is_recorded || is_home) && placement.has_active_bucket() && !needed.relies_on_bucket() {
        return Some(Reason::WaitsForBucket);
    }
    if is_home {
        return Some(Reason::Home);
    }
    let stands_in = is_recorded && needed.homes().iter().any(|home| !record.copies.is_on(*home));
    (stands_in || needed.has_too_few()).then_some(Reason::TooFewCopies)
}

/// Returns the limit of a cache for which the operator has set none: a tenth of the volume. The cache of a bucket grows
/// until a fifth of the volume is free.
pub fn default_limit(volume_bytes: u64, free_bytes: u64, cache_bytes: u64, is_of_bucket: bool) -> u64 {
    let spare_bytes = cache_bytes.saturating_add(free_bytes).saturating_sub(volume_bytes / 5);
    (volume_bytes / 10).max(if is_of_bucket { spare_bytes } else { 0 })
}

/// Chooses the copies to evict.
pub fn plan_eviction(input: &EvictionInput<'_>) -> Plan {
    let is_cached = |(_, copy): &(usize, &LocalCopy)| copy.keep_reason(input.node, input.placement).is_none();
    let mut cached: Vec<(usize, &LocalCopy)> = input.copies.iter().enumerate().filter(is_cached).collect();
    cached.sort_by_key(|(index, copy)| (copy.is_pinned, copy.last_use_ms, *index));
    let cache_bytes = cached.iter().fold(0u64, |sum, (_, copy)| sum.saturating_add(copy.bytes));
    let mut plan = Plan { cache_bytes, ..Plan::default() };
    let slack_bytes = if cache_bytes > input.limit_bytes { input.limit_bytes / SLACK_DIVISOR } else { 0 };
    let target_bytes = input.limit_bytes - slack_bytes;
    for (index, copy) in cached {
        if copy.is_bucket_in_doubt && copy.keeper().is_none_or(|keeper| keeper == input.node) {
            continue;
        }
        let reason =
            if !copy.is_pinned && !copy.is_bucket_in_doubt && cache_bytes - plan.evicted_bytes > target_bytes
            {
                Reason::OverLimit
            } else if plan.evicted_bytes < input.needed_bytes {
                Reason::DiskFull
            } else {
                continue;
            };
        plan.evictions.push((index, reason));
        plan.evicted_bytes += copy.bytes;
    }
    plan
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use proto::digest::Algorithm;

    use super::super::placement::Candidate;
    use super::*;
    use crate::record::Copies;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn copy(number: u32, copies: &[u64], is_staged: bool, bytes: u64, last_use_ms: u64) -> LocalCopy {
        let generation = UploadId::new(node(1), 7);
        LocalCopy {
            digest: Digest::of(Algorithm::Sha256, &number.to_be_bytes()),
            generation: if is_staged { UploadId::new(node(1), 8) } else { generation },
            bytes,
            last_use_ms,
            record: Some(BlobRecord {
                size: bytes,
                generation,
                pieces_root: [3; 32],
                links: 1,
                lease_until_ms: 0,
                created_ms: 0,
                copies: Copies::on(copies.iter().map(|id| node(*id))),
                regions: BTreeMap::new(),
                region_loss_links: 0,
            }),
            is_pinned: false,
            is_bucket_in_doubt: false,
        }
    }

    fn candidate(id: u64) -> Candidate {
        Candidate { node: node(id), region: "home".parse().unwrap(), zone: "a".parse().unwrap(), weight: 1 }
    }

    fn placement() -> PlacementNodes {
        PlacementNodes { primary_region: (1..=5).map(candidate).collect(), ..PlacementNodes::default() }
    }

    proptest! {
        #[test]
        fn the_copies_unused_for_the_longest_time_are_evicted_and_no_more_than_necessary(
            files in prop::collection::vec(
                (prop::collection::btree_set(1_u64..=5, 0..5), prop::bool::weighted(0.1), 0_u64..100, 0_u64..50), 0..60),
            limit_bytes in 0_u64..2000, needed_bytes in prop_oneof![Just(0_u64), 0_u64..1000],
        ) {
            let placement = placement();
            let file = |(number, (copies, is_staged, bytes, used_ms)): (usize, &(std::collections::BTreeSet<u64>, bool, u64, u64))| {
                copy(number as u32, &copies.iter().copied().collect::<Vec<_>>(), *is_staged, *bytes, *used_ms)
            };
            let copies: Vec<LocalCopy> = files.iter().enumerate().map(file).collect();
            let input = EvictionInput { node: node(5), placement: &placement, copies: &copies, limit_bytes, needed_bytes };
            let plan = plan_eviction(&input);
            let evicted: Vec<usize> = plan.evictions.iter().map(|(index, _)| *index).collect();
            let mut remaining_bytes = 0;
            for (index, copy) in copies.iter().enumerate() {
                let record = copy.record.as_ref().unwrap();
                let homes = placement.primary_homes(&copy.digest);
                let is_needed = record.generation != copy.generation || record.copies.is_on(node(5))
                    || homes.contains(&node(5)) || record.copies.nodes().count() < 3;
                prop_assert!(!(is_needed && evicted.contains(&index)), "a needed copy was evicted");
                if !is_needed && !evicted.contains(&index) {
                    remaining_bytes += copy.bytes;
                    prop_assert!(evicted.iter().all(|index| copies[*index].last_use_ms <= copy.last_use_ms));
                }
            }
            prop_assert_eq!(plan.cache_bytes, remaining_bytes + plan.evicted_bytes);
            prop_assert!(remaining_bytes <= limit_bytes);
            prop_assert!(plan.evicted_bytes >= needed_bytes.min(plan.cache_bytes));
            // The last eviction was necessary.
            if let Some(last) = evicted.last() {
                let before = plan.evicted_bytes - copies[*last].bytes;
                let is_too_large = plan.cache_bytes > limit_bytes && (plan.cache_bytes - before) * 100 > limit_bytes * 98;
                prop_assert!(is_too_large || before < needed_bytes);
            }
            prop_assert_eq!(plan_eviction(&input), plan);
        }
    }

    #[test]
    fn a_copy_without_a_record_is_staged_and_stays() {
        let without_record = LocalCopy { record: None, ..copy(1, &[1, 2, 3], false, 10, 0) };
        let placement = placement();
        assert_eq!(without_record.keep_reason(node(9), &placement), Some(Reason::Staged));
        let cached = copy(1, &[1, 2, 3], false, 10, 0);
        assert_eq!(cached.keep_reason(node(9), &placement), None);
        let few = copy(1, &[1, 2], false, 10, 0);
        assert_eq!(few.keep_reason(node(9), &placement), Some(Reason::TooFewCopies));
    }

    #[test]
    fn a_cache_above_its_limit_shrinks_to_98_percent_of_it() {
        let copies: Vec<_> = (0..101).map(|number| copy(number, &[1, 2, 3], false, 10, 0)).collect();
        let placement = placement();
        let evicted_bytes = |limit_bytes| {
            let input = EvictionInput {
                node: node(9),
                placement: &placement,
                copies: &copies,
                limit_bytes,
                needed_bytes: 0,
            };
            plan_eviction(&input).evicted_bytes
        };
        assert_eq!((evicted_bytes(1010), evicted_bytes(1000)), (0, 30));
    }

    #[test]
    fn pinned_copies_are_evicted_last_and_only_for_pushes() {
        let cached = |number, is_pinned| {
            let copy = copy(number, &[1, 2, 3], false, 10, number.into());
            LocalCopy { is_pinned, ..copy }
        };
        let copies = [cached(1, true), cached(2, true), cached(3, false), cached(4, false)];
        let placement = placement();
        let evictions = |limit_bytes, needed_bytes| {
            let input = EvictionInput {
                node: node(9),
                placement: &placement,
                copies: &copies,
                limit_bytes,
                needed_bytes,
            };
            plan_eviction(&input).evictions
        };
        assert_eq!(evictions(30, 0), [(2, Reason::OverLimit)]);
        assert_eq!(evictions(0, 0), [(2, Reason::OverLimit), (3, Reason::OverLimit)]);
        let for_pushes = [(2, Reason::OverLimit), (3, Reason::OverLimit), (0, Reason::DiskFull)];
        assert_eq!(evictions(0, 25), for_pushes);
    }

    #[test]
    fn a_copy_stays_where_registries_of_the_region_need_it() {
        let mut placement = placement();
        placement.other_regions.insert("us".parse().unwrap(), vec![candidate(9)]);
        let mut copy = copy(1, &[1, 2, 3], false, 10, 0);
        assert_eq!(copy.keep_reason(node(9), &placement), None);
        copy.record.as_mut().unwrap().regions.insert("us".parse().unwrap(), 1);
        assert_eq!(copy.keep_reason(node(9), &placement), Some(Reason::Home));
    }
}
