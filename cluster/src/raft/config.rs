//! The type of the Raft node, the timing of the group, and the settings for openraft.

use std::sync::Arc;
use std::time::Duration;

use openraft::SnapshotPolicy;

use crate::storage::{StateStore, TypeConfig};

/// The Raft node of this process.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateStore>;

/// Time between two heartbeats to voters.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(120);
/// A node that has heard from a leader within this time votes for no other node, and a leader that has not heard from
/// a quorum goes silent. Five heartbeats, since a busy machine may delay some. Not more, since it is also openraft's
/// longest election timeout: an election starts at most two leases after the last heartbeat.
pub(crate) const LEADER_LEASE: Duration = Duration::from_millis(600);
/// Shortest wait between the end of the lease and an election. openraft needs more than [`HEARTBEAT_INTERVAL`].
const MIN_ELECTION_TIMEOUT: Duration = Duration::from_millis(130);
/// Time between two heartbeats to learners, if there is nothing new. Also the time for which a request for
/// new entries stays open, unless the edge asks for another.
pub(super) const LEARNER_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Lease of a leader for learners: [`LEARNER_HEARTBEAT_INTERVAL`], [`REQUEST_TIMEOUT`] and a margin.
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
        heartbeat_interval: millis(HEARTBEAT_INTERVAL),
        election_timeout_min: millis(MIN_ELECTION_TIMEOUT),
        election_timeout_max: millis(LEADER_LEASE),
        // A node that was cut off must not return with a later term, which would unseat the leader.
        enable_pre_vote: Some(true),
        // A former leader would do so after its restart, since this election has no pre-vote.
        enable_leader_restore: Some(false),
        // A leader that is heard, but hears no quorum, pauses for long enough that the others elect a new one: two
        // leases, after a heartbeat that waited for the timeout of the one before.
        quorum_loss_probe_interval: Some(millis(2 * LEADER_LEASE + REQUEST_TIMEOUT + HEARTBEAT_INTERVAL)),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(entries_per_snapshot),
        max_in_snapshot_log_to_keep: entries_kept,
        // A log that keeps few entries is purged in smaller steps.
        purge_batch_size: MIN_PURGE_BATCH.min(entries_per_snapshot),
        max_payload_entries: 64,
        ..openraft::Config::default()
    })
}
