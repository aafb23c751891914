//! Description of a problem for people, with its kind for programs.

use proto::admin::Health;
use proto::day::Day;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// Kind of a problem, for programs. The most urgent one is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemKind {
    NoQuorum,
    DifferentMetadata,
    DamagedBlobs,
    TimeAhead,
    NodeAway,
    NetworkBlocked,
    BucketFails,
    TooManyOpenFiles,
    NoSpareVoter,
    DiskFilling,
    TooFewCopies,
    CertificateExpires,
    CertificateNotRenewed,
    CertificateIncomplete,
    ClocksApart,
    EdgesAway,
    EdgeReleases,
    EdgeDisks,
    EdgeCertificates,
    EdgeOutboxes,
    EdgeBudgets,
    EdgeClocks,
    PausedByRestore,
    BucketReadOnly,
    OldBackup,
    LoginRefused,
    FailedJob,
    IncompleteExport,
    IncompleteImport,
    IncompleteReplication,
    IncompleteJob,
    CacheDeletionsStopped,
    CacheFull,
    CoolDownStuck,
    AbandonedBackup,
    DeletionsDenied,
    RobotExpires,
    PasswordExpires,
    GateWithoutData,
    ReplicaWithoutGate,
    GatePassesUnrated,
    GatePassesUnsignedJson,
    FailedSource,
    OldAdvisories,
    DifferentReleases,
}

impl ProblemKind {
    pub const ALL: [Self; 45] = [
        Self::NoQuorum,
        Self::DifferentMetadata,
        Self::DamagedBlobs,
        Self::TimeAhead,
        Self::NodeAway,
        Self::NetworkBlocked,
        Self::BucketFails,
        Self::TooManyOpenFiles,
        Self::NoSpareVoter,
        Self::DiskFilling,
        Self::TooFewCopies,
        Self::CertificateExpires,
        Self::CertificateNotRenewed,
        Self::CertificateIncomplete,
        Self::ClocksApart,
        Self::EdgesAway,
        Self::EdgeReleases,
        Self::EdgeDisks,
        Self::EdgeCertificates,
        Self::EdgeOutboxes,
        Self::EdgeBudgets,
        Self::EdgeClocks,
        Self::PausedByRestore,
        Self::BucketReadOnly,
        Self::OldBackup,
        Self::LoginRefused,
        Self::FailedJob,
        Self::IncompleteExport,
        Self::IncompleteImport,
        Self::IncompleteReplication,
        Self::IncompleteJob,
        Self::CacheDeletionsStopped,
        Self::CacheFull,
        Self::CoolDownStuck,
        Self::AbandonedBackup,
        Self::DeletionsDenied,
        Self::RobotExpires,
        Self::PasswordExpires,
        Self::GateWithoutData,
        Self::ReplicaWithoutGate,
        Self::GatePassesUnrated,
        Self::GatePassesUnsignedJson,
        Self::FailedSource,
        Self::OldAdvisories,
        Self::DifferentReleases,
    ];

    /// Returns the best verdict on a cluster that has such a problem.
    pub fn health(self) -> Health {
        match self {
            Self::NoQuorum | Self::DamagedBlobs => Health::Failing,
            // Reminders: everything works as it was set up.
            Self::AbandonedBackup
            | Self::DeletionsDenied
            | Self::RobotExpires
            | Self::PasswordExpires
            | Self::ReplicaWithoutGate
            | Self::GatePassesUnrated
            | Self::GatePassesUnsignedJson
            | Self::DifferentReleases => Health::Healthy,
            _ => Health::Degraded,
        }
    }

    /// Returns the name of the kind in metrics and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoQuorum => "no-quorum",
            Self::DifferentMetadata => "different-metadata",
            Self::DamagedBlobs => "damaged-blobs",
            Self::TimeAhead => "time-ahead",
            Self::NodeAway => "node-away",
            Self::NetworkBlocked => "network-blocked",
            Self::TooManyOpenFiles => "too-many-open-files",
            Self::NoSpareVoter => "no-spare-voter",
            Self::DiskFilling => "disk-filling",
            Self::TooFewCopies => "too-few-copies",
            Self::CertificateExpires => "certificate-expires",
            Self::CertificateNotRenewed => "certificate-not-renewed",
            Self::CertificateIncomplete => "certificate-incomplete",
            Self::ClocksApart => "clocks-apart",
            Self::EdgesAway => "edges-away",
            Self::EdgeReleases => "edge-releases",
            Self::EdgeDisks => "edge-disks",
            Self::EdgeCertificates => "edge-certificates",
            Self::EdgeOutboxes => "edge-outboxes",
            Self::EdgeBudgets => "edge-budgets",
            Self::EdgeClocks => "edge-clocks",
            Self::PausedByRestore => "paused-by-restore",
            Self::BucketFails => "bucket-fails",
            Self::BucketReadOnly => "bucket-read-only",
            Self::OldBackup => "old-backup",
            Self::LoginRefused => "login-refused",
            Self::IncompleteJob => "incomplete-job",
            Self::FailedJob => "failed-job",
            Self::IncompleteExport => "incomplete-export",
            Self::IncompleteImport => "incomplete-import",
            Self::IncompleteReplication => "incomplete-replication",
            Self::CacheDeletionsStopped => "cache-deletions-stopped",
            Self::CacheFull => "cache-full",
            Self::CoolDownStuck => "cool-down-stuck",
            Self::AbandonedBackup => "abandoned-backup",
            Self::DeletionsDenied => "deletions-denied",
            Self::RobotExpires => "robot-expires",
            Self::PasswordExpires => "password-expires",
            Self::GateWithoutData => "gate-without-data",
            Self::ReplicaWithoutGate => "replica-without-gate",
            Self::GatePassesUnrated => "gate-passes-unrated",
            Self::GatePassesUnsignedJson => "gate-passes-unsigned-json",
            Self::FailedSource => "failed-source",
            Self::OldAdvisories => "old-advisories",
            Self::DifferentReleases => "different-releases",
        }
    }
}

/// Fault that an operator should fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub kind: ProblemKind,
    /// Id of the node or robot token, or name of the job, gate or source, that has the problem; for a pair of nodes, both ids with a
    /// comma between them. `None`: the cluster.
    pub subject: Option<String>,
    /// Start of the problem, milliseconds since 1970. `None`: the facts do not contain it.
    pub since_ms: Option<u64>,
    /// Description of the fault.
    pub summary: String,
    /// Consequence for clients or data.
    pub effect: String,
    /// How `command` helps, and where it must run.
    pub remedy: String,
    pub command: String,
}

/// Returns the day and the hour of a time in milliseconds since 1970, in UTC.
pub(super) fn format_hour(ms: u64) -> String {
    format!("{} at {:02}:00 UTC", Day::of_ms(ms), ms / HOUR_MS % 24)
}
