//! Facts that only a node itself can observe, and that it reports to the other nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto::deltas::DeltaSavings;
use proto::digest::Digest;
use proto::disk_usage::DiskUsage;
use proto::identity::NodeId;
use proto::reachability::Reachability;

/// Maximum number of fetches in a report.
pub const MAX_FETCHES: usize = 20;
pub const MAX_STUCK_TAGS: usize = 5;
/// Maximum number of nodes in each list of a [`NetworkReport`] that another node sends.
pub const MAX_PROBED_NODES: usize = 1024;
/// Time over which the growth of a disk's content is measured: a day.
const HISTORY_MS: u64 = 24 * 60 * 60 * 1000;
/// Time between two kept measurements.
const SAMPLE_INTERVAL_MS: u64 = 10 * 60 * 1000;
/// Shortest time from which a rate is computed. After a start, a single large push says nothing about the day.
const MIN_HISTORY_MS: u64 = 60 * 60 * 1000;

/// Report of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    pub disk: Option<DiskReport>,
    /// `None`: the node has no certificate file, or it cannot be parsed.
    pub certificate: Option<CertificateReport>,
    /// Why a node that gets its certificates by itself has got no new one.
    pub certificate_failure: Option<String>,
    /// Time by which the clock of the node is ahead of the cluster's time; negative: behind.
    pub clock_seconds_ahead: Option<i64>,
    /// Blobs that the node receives from other nodes, at most [`MAX_FETCHES`].
    pub fetches: Vec<RunningFetch>,
    pub deltas: DeltaSavings,
    pub network: NetworkReport,
    /// The limit of open files, if the node has recently reached it or come close.
    pub exhausted_file_limit: Option<u64>,
    /// See [`crate::state_check::Comparison::DiffersFromLeader`].
    pub differs_from_leader: bool,
    /// See [`crate::readiness::NodeFacts::can_store`].
    pub cannot_store: bool,
    /// See [`crate::readiness::NodeFacts::can_append`].
    pub cannot_append: bool,
    /// Why the node cannot use the cluster's bucket.
    pub bucket_failure: Option<String>,
    /// Whether that is because the bucket has no room.
    pub is_bucket_full: bool,
    /// The cache in which a fetch has lately found no room, and why its images stay.
    pub crowded_cache: Option<String>,
    /// Registries and names of at most [`MAX_STUCK_TAGS`] tags that are [stuck](crate::plan::cool_down::is_stuck). Only
    /// the leader looks for them.
    pub stuck_tags: Vec<(String, String)>,
    /// At most [`MAX_REFUSED_LOGINS`].
    pub refused_logins: Vec<RefusedLogin>,
}

pub const MAX_REFUSED_LOGINS: usize = 20;

/// Login of a cache or a provider that its server has lately refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedLogin {
    pub is_provider: bool,
    /// Registry of the cache, or account of the provider.
    pub owner: String,
    pub name: String,
    pub reason: String,
}

/// Results of the probes that a node sends to full nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkReport {
    /// Nodes that responded to the last probe, over any transport.
    pub reached: BTreeSet<NodeId>,
    /// Nodes for which several probes in a row have failed, including those that do not run.
    pub faults: BTreeMap<NodeId, Reachability>,
}

/// Volume with the blobs of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskReport {
    /// Bytes that uploads can still use, including the space of cached copies.
    pub free_bytes: u64,
    /// Time at which the disk will be full if it keeps filling as during the last day, in milliseconds since 1970.
    /// `None`: never, or not known yet.
    pub full_ms: Option<u64>,
    /// `None`: the release of the node does not report it.
    pub usage: Option<DiskUsage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateReport {
    /// Milliseconds since 1970.
    pub expires_ms: u64,
    /// The file has only the certificate of the node, and the node does not trust its issuer as a root.
    pub lacks_issuer: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningFetch {
    pub digest: Digest,
    pub size_bytes: u64,
    pub received_bytes: u64,
    /// Nodes that have sent a part of the blob.
    pub from: Vec<NodeId>,
}

/// Free space of a disk during the last day.
#[derive(Debug, Default)]
pub struct DiskHistory {
    /// Times in milliseconds with the bytes that were free then, oldest first.
    samples: VecDeque<(u64, u64)>,
}

impl DiskHistory {
    /// Adds a measurement. Returns the milliseconds until nothing is free, at the rate of the last day. `None`: the
    /// free space does not shrink, or the history is too short.
    ///
    /// `now_ms` must come from a monotonic clock.
    pub fn time_until_full_ms(&mut self, now_ms: u64, free_bytes: u64) -> Option<u64> {
        let age_ms = |sample: Option<&(u64, u64)>| sample.map(|(time_ms, _)| now_ms.saturating_sub(*time_ms));
        if age_ms(self.samples.back()).is_none_or(|age_ms| age_ms >= SAMPLE_INTERVAL_MS) {
            self.samples.push_back((now_ms, free_bytes));
        }
        while age_ms(self.samples.front()).is_some_and(|age_ms| age_ms > HISTORY_MS) {
            self.samples.pop_front();
        }
        let (first_ms, first_free_bytes) = *self.samples.front()?;
        let (passed_ms, used_bytes) =
            (now_ms.checked_sub(first_ms)?, first_free_bytes.checked_sub(free_bytes)?);
        if passed_ms < MIN_HISTORY_MS || used_bytes == 0 {
            return None;
        }
        u64::try_from(u128::from(free_bytes) * u128::from(passed_ms) / u128::from(used_bytes)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 60 * 60 * 1000;

    #[test]
    fn the_time_until_a_disk_is_full_follows_from_the_last_day() {
        let mut history = DiskHistory::default();
        assert_eq!(history.time_until_full_ms(0, 1000), None);
        assert_eq!(history.time_until_full_ms(HOUR_MS / 2, 900), None, "half an hour is too short");
        assert_eq!(history.time_until_full_ms(HOUR_MS, 900), Some(9 * HOUR_MS));
        assert_eq!(history.time_until_full_ms(2 * HOUR_MS, 500), Some(2 * HOUR_MS));
        assert_eq!(history.time_until_full_ms(3 * HOUR_MS, 0), Some(0));
        // A collection has freed more than was used.
        assert_eq!(history.time_until_full_ms(4 * HOUR_MS, 2000), None);
        for hour in 5..=28 {
            history.time_until_full_ms(hour * HOUR_MS, 2000);
        }
        assert_eq!(
            history.time_until_full_ms(29 * HOUR_MS, 1000),
            Some(24 * HOUR_MS),
            "older ones are dropped"
        );
        assert!(history.samples.len() < 150);
    }
}
