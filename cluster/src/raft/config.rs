//! The type of the Raft node, the timing of the group, and the settings for openraft.

use std::sync::Arc;
use std::time::Duration;

use openraft::SnapshotPolicy;

use crate::storage::{StateStore, TypeConfig};

/// The Raft node of this process.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateStore>;

/// Time between two heartbeats to voters.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// A node that has heard from a leader within this time votes for no other node. Six heartbeats, since a busy machine
/// or a slow disk may delay some. Not more, since a new leader must be elected well within 2 s.
pub(super) const LEADER_LEASE: Duration = Duration::from_millis(600);
/// Time between two heartbeats to learners, if there is nothing new. Also the time for which a request for
/// new entries stays open, unless the edge asks for another.
pub(super) const LEARNER_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Lease of a leader for learners: [`LEARNER_HEARTBEAT_INTERVAL`], [`REQUEST_TIMEOUT`] and a margin. Not longer, since
/// a new voter uses it until it learns of its vote, and would delay an election.
pub(super) const LEARNER_LEASE: Duration = Duration::from_millis(1700);
/// Longest time for a Raft request: a round trip between continents, and a sync of a slow disk.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Smallest number of entries that are purged at once.
const MIN_PURGE_BATCH: u64 = 256;

/// openraft's settings for the group. The arguments are those of `MetadataConfig`.
pub(crate) fn openraft_config(entries_per_snapshot: u64, entries_kept: u64) -> Arc<openraft::Config> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Arc::new(openraft::Config {
        cluster_name: "shoal".to_owned(),
        // Only for openraft's warnings about late replies. The heartbeats come from `election`.
        heartbeat_interval: millis(REQUEST_TIMEOUT),
        // openraft only uses the maximum, as the lease. `election` decides when to start an election.
        election_timeout_min: millis(LEADER_LEASE) - 1,
        election_timeout_max: millis(LEADER_LEASE),
        enable_elect: false,
        enable_heartbeat: false,
        // A node that returns with an older disk must not crash its leader: it gets the missing entries again.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(entries_per_snapshot),
        max_in_snapshot_log_to_keep: entries_kept,
        // A log that keeps few entries is purged in smaller steps.
        purge_batch_size: MIN_PURGE_BATCH.min(entries_per_snapshot),
        max_payload_entries: 64,
        ..openraft::Config::default()
    })
}
