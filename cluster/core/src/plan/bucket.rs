//! Decisions about the bucket that is the home of blobs: the uploader of a blob, the objects and backups to delete, and
//! the disk space that its removal needs.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::identity::NodeId;

use super::placement::{PlacementNodes, position};
use crate::record::{BlobRecord, REPLICAS};
use crate::state::bucket::MAX_WRITE_MS;

/// Time for which an object must have been unused before it is deleted. Each backup that had begun at first has then
/// appeared, or never will.
pub const SWEEP_DELAY_MS: u64 = 2 * MAX_WRITE_MS;
/// Maximum number of unused objects that one sweep remembers. With their longest names, the list has 24 MiB.
const MAX_REMEMBERED: usize = 100_000;
const NEWEST_BACKUPS: usize = 12;
const DAILY_BACKUPS: usize = 7;

/// Why a node should leave uploads to others. The worst is last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hindrance {
    BucketFails,
    Away,
}

/// Returns the node that uploads a blob. That which received the push comes first: unlike the first home, it has a copy
/// from the start. If no node has one, a home looks whether the object is back.
pub fn uploader(
    digest: &Digest,
    record: &BlobRecord,
    placement: &PlacementNodes,
    hindered: &BTreeMap<NodeId, Hindrance>,
) -> Option<NodeId> {
    let rank =
        |node: &NodeId| (hindered.get(node), *node != record.generation.node(), position(digest, *node));
    record
        .copies
        .nodes()
        .min_by_key(rank)
        .or_else(|| placement.primary_homes(digest).into_iter().min_by_key(rank))
}

/// Names of objects, each with the log time since which all sweeps have found it unused.
pub type UnusedSince = BTreeMap<String, u64>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct SweepPlan {
    pub delete: Vec<String>,
    /// Input of the next sweep.
    pub remember: UnusedSince,
}

/// `unused` are the objects that neither a record at `now_ms` nor a backup that was listed afterwards names.
pub fn plan_sweep(unused: impl IntoIterator<Item = String>, earlier: &UnusedSince, now_ms: u64) -> SweepPlan {
    let (mut delete, mut waiting) = (Vec::new(), Vec::new());
    for name in unused {
        match earlier.get(&name).map_or(now_ms, |since_ms| now_ms.min(*since_ms)) {
            since_ms if now_ms - since_ms >= SWEEP_DELAY_MS => delete.push(name),
            since_ms => waiting.push((name, since_ms)),
        }
    }
    waiting.sort_by_key(|(_, since_ms)| *since_ms);
    SweepPlan { delete, remember: waiting.into_iter().take(MAX_REMEMBERED).collect() }
}

/// Returns the backups that are neither among the newest, nor the last of one of the days before. Names begin with their
/// day and a `T`. Days without a backup are skipped, so a jump of the time expires nothing. Backups with later names than
/// `new` got them from a wrong time, and count as the oldest.
pub fn expired_backups<'a>(mut names: Vec<&'a str>, new: &str) -> Vec<&'a str> {
    names.sort_unstable_by_key(|name| std::cmp::Reverse((*name <= new, *name)));
    let mut days = BTreeSet::new();
    let expired = names.into_iter().enumerate().filter(|(index, name)| {
        let is_daily = days.len() <= DAILY_BACKUPS && *name <= new && days.insert(name.split('T').next());
        !is_daily && *index >= NEWEST_BACKUPS
    });
    expired.map(|(_, name)| name).collect()
}

/// Returns about how many bytes each node has to keep in addition, if the bucket with `stored_bytes` is removed.
pub fn bytes_to_take_back(placement: &PlacementNodes, stored_bytes: u64) -> BTreeMap<NodeId, u64> {
    /// Zones and weights decide the share of a node, so it is measured with this many digests.
    const SAMPLES: u64 = 1024;
    let kept = placement.bucket.map_or(REPLICAS, |bucket| bucket.disk_copies) as usize;
    let mut bytes = BTreeMap::new();
    for sample in 0..SAMPLES {
        let digest = Digest::of(proto::digest::Algorithm::Sha256, &sample.to_be_bytes());
        for home in placement.primary_homes(&digest).into_iter().skip(kept) {
            *bytes.entry(home).or_default() += stored_bytes.div_ceil(SAMPLES);
        }
    }
    bytes
}

#[cfg(test)]
#[path = "bucket_test.rs"]
mod tests;
