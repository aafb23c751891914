//! Facts from which the problems of a cluster follow.

use proto::admin::bucket::BucketSummary;
use proto::admin::edges::EdgeInfo;
use proto::backup::AbandonedBackup;
use proto::identity::{HostPort, NodeId};
use proto::prefetch::ImageSelector;

use super::robot::ExpiringRobot;
use super::scanning::ScanningFacts;
use crate::node_report::NodeReport;
use crate::record::{NodeKind, NodeState};
use crate::state::incomplete_blobs::IncompleteBlobs;
use crate::state::principal::password_expiry::LinkedPassword;

/// Shorter silences of a node are ignored: it may only be slow.
const MIN_SILENCE_MS: u64 = 5_000;

/// State of the cluster, as one node observes it. All times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    pub now_ms: u64,
    /// The leader has confirmed with a majority of the voters that the state of the observing node is current.
    pub has_quorum: bool,
    pub is_observed_by_edge: bool,
    /// Number of voters that must agree.
    pub quorum: usize,
    /// All nodes, sorted by id.
    pub nodes: Vec<ObservedNode>,
    /// The edges, the worst first. Empty at an edge.
    pub edges: Vec<EdgeInfo>,
    /// Number of copies that each blob should have.
    pub wanted_copies: u32,
    pub blobs: IncompleteBlobs,
    pub failed_jobs: Vec<FailedJob>,
    pub set_aside: Vec<super::SetAside>,
    pub incomplete_imports: Vec<super::IncompleteImport>,
    pub denied_deletions: Vec<super::DeniedDeletions>,
    pub stopped_caches: Vec<super::StoppedCache>,
    pub prefetches_without_nodes: Vec<ImageSelector>,
    /// Names of the jobs that have waited since the cluster was restored.
    pub paused_by_restore: Vec<String>,
    pub expiring_robots: Vec<ExpiringRobot>,
    /// Without those of caches, which make room by themselves.
    pub quotas: Vec<crate::state::usage::QuotaUse>,
    /// Size of the blobs that only the trash needs. May be 0 unless the cluster [lacks room](Self::lacks_room).
    pub trash_bytes: u64,
    pub linked_passwords: Vec<LinkedPassword>,
    /// Number of stored secrets whose key no voter has.
    pub unreadable_secrets: usize,
    pub scanning: ScanningFacts,
    /// `None`: no backups are scheduled.
    pub backups: Option<ScheduledBackups>,
    /// Abandoned backups in the target of the schedule.
    pub abandoned_backups: Vec<AbandonedBackup>,
    /// The home of blobs, and the time at which it was first set.
    pub bucket: Option<(BucketSummary, u64)>,
}

/// Node, as the observing node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedNode {
    pub node: NodeId,
    pub kind: NodeKind,
    pub state: NodeState,
    pub is_voter: bool,
    /// Addresses at which other nodes reach it.
    pub addresses: Vec<HostPort>,
    /// Version of Shoal that it runs.
    pub release: String,
    /// Newest level that this release supports, see [`crate::format_level`].
    pub newest_level: u32,
    /// Time of its last response. `None`: it responds.
    pub silent_since_ms: Option<u64>,
    /// Size of the volume with its blobs. 0: unknown.
    pub capacity_bytes: u64,
    pub report: NodeReport,
}

/// Job whose last run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedJob {
    pub name: String,
    /// Number of failed runs since the last successful one.
    pub failures: u32,
    /// End of the first of these runs that is still known.
    pub since_ms: u64,
    /// Why the last run failed.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledBackups {
    /// Time of the newest complete backup. Until there is one, the time at which the schedule was created.
    pub last_ms: u64,
    /// Planned time between two backups.
    pub interval_ms: u64,
    /// False for the schedule of a restored cluster, which gets a key when it is resumed.
    pub lacks_recovery_key: bool,
}

impl ClusterFacts {
    /// Whether some probes reach `node` and others fail. Then it runs, and the network keeps it from responding.
    pub(super) fn is_blocked(&self, node: NodeId) -> bool {
        let reports = || self.nodes.iter().map(|other| &other.report.network);
        reports().any(|report| report.reached.contains(&node))
            && reports().any(|report| report.faults.contains_key(&node))
    }
}

impl ObservedNode {
    pub(super) fn address_list(&self) -> String {
        self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }

    /// Whether the node has been silent for longer than a slow node would be.
    pub fn is_away(&self, now_ms: u64) -> bool {
        self.silent_since_ms.is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= MIN_SILENCE_MS)
    }
}
