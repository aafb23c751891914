//! Description of a problem for people, with its kind for programs.

use proto::admin::Health;
use proto::day::Day;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// Kind of a problem, for programs. The most urgent one is first.
///
/// The comments make `docs/reference/problems.md`: first the meaning, then the remedy. A name in braces stands for the
/// value of that constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemKind {
    /// No majority of the voters agrees, so pushes, pulls by tag and all changes fail. Pulls by digest still work. At
    /// an edge, it means that the edge is cut off.
    ///
    /// Start the voters that do not respond. If their disks are lost, see `shoal recover --help`. At an edge, check
    /// the link. If the full nodes show another cluster id than the edge, they were restored or recovered, and the
    /// edge must join again. Pull the images in its outbox first.
    NoQuorum,
    /// A node has other metadata than the leader, and no majority decides which is right. The node is not ready for
    /// clients.
    ///
    /// Start all voters. If all of them run, replace this node.
    DifferentMetadata,
    /// No node has a good copy of some blobs. Pulls of the images that need them fail.
    ///
    /// `shoal blob damaged` lists the blobs and their repositories. Push these images again.
    DamagedBlobs,
    /// The cluster's time is more than {rewind::MIN_REWIND_MS} ahead of the clocks of most voters. Logins expire too
    /// early, and pushes get dates in the future.
    ///
    /// If the clocks are wrong, set them. If they are right, run `shoal time repair`.
    TimeAhead,
    /// A full node has not responded for {facts::MIN_SILENCE_MS}. After {membership::LOST_AFTER}, other nodes make
    /// its copies.
    ///
    /// Start the node. If it runs, let UDP and TCP pass to it. If it is gone for good, run `shoal node remove`.
    NodeAway,
    /// Two nodes run, but UDP, TCP or large packets do not pass between them. They exchange data more slowly, or not
    /// at all.
    ///
    /// Open the port that the problem names for UDP and TCP, in both directions. If it is open, check the MTU.
    NetworkBlocked,
    /// A full node cannot use the bucket that stores the blobs. Pulls of blobs that no disk has may fail. Pushes go
    /// on until the disks are full.
    ///
    /// `shoal bucket status` shows the cause. Fix it. The nodes try again by themselves.
    BucketFails,
    /// A node uses more than nine tenths of its file descriptors. At the limit, it accepts no connections.
    ///
    /// Raise `LimitNOFILE` with `systemctl edit shoal`, or `--ulimit nofile` for a container. Then restart the node.
    TooManyOpenFiles,
    /// If one more voter fails, pushes and pulls by tag stop. A cluster of one node does not report this.
    ///
    /// Start the nodes that are away. Or add a node, with a token from `shoal join-token create`.
    NoSpareVoter,
    /// A disk is more than {node::MAX_DISK_PERCENT} % full even without its cached copies, or it will be full within
    /// a day at the rate of the last day.
    ///
    /// Free the space of deleted images with `shoal gc run --now`, or add a node. At an edge, free space or prefetch
    /// less.
    DiskFilling,
    /// Some blobs have fewer copies than they should. If more disks fail, images may be lost. New blobs do not count
    /// at first, and a large number is an estimate.
    ///
    /// The nodes make the copies by themselves, as `shoal status --watch` shows. If the number does not fall, start
    /// the nodes that are away, or add nodes.
    TooFewCopies,
    /// The certificate of a node expires within {node::CERTIFICATE_WARNING_MS}, or has expired.
    ///
    /// Replace the file of `--tls-cert`. The node loads it without a restart.
    CertificateExpires,
    /// Nodes with `--tls` get no new certificate, or the cluster's own authority expires within
    /// {private::AUTHORITY_WARNING_MS}. The present certificate stays in use until it expires.
    ///
    /// Fix the cause that the problem names. `shoal certificate show` at each of these nodes says when it tries
    /// again.
    CertificateNotRenewed,
    /// The certificate file of a node lacks the certificate of its issuer. Clients that do not have that one refuse
    /// to connect.
    ///
    /// Add the intermediate certificate at the end of the file of `--tls-cert`.
    CertificateIncomplete,
    /// The clock of a node differs from most others by more than {majority_time::MAX_DIFFERENCE_MS}. The node may
    /// refuse signed AWS requests.
    ///
    /// Let NTP set the clock: run `timedatectl set-ntp true` on that machine.
    ClocksApart,
    /// Edges have had no contact for longer than their `--may-be-away` allows. They get no changes, and they hold
    /// back upgrades.
    ///
    /// Check their power and links. If the absence is expected, set `--may-be-away`. If they are gone, run
    /// `shoal edge remove`.
    EdgesAway,
    /// Edges run a release that is too old for the cluster. They get no changes, and serve as if they were cut off.
    ///
    /// Restart these edges with the release of the full nodes.
    EdgeReleases,
    /// The disks of edges fill up, as for `disk-filling`, or cannot be written. Such an edge keeps no new images for
    /// an outage.
    ///
    /// Free space there, or prefetch less.
    EdgeDisks,
    /// Edges get no new certificate, or have one that lacks its issuer or expires within
    /// {node::CERTIFICATE_WARNING_MS}.
    ///
    /// Replace the file of `--tls-cert`, or see `shoal certificate allow`.
    EdgeCertificates,
    /// Edges cannot deliver pushes. The cluster has refused a push, or one has waited for
    /// {edges::MAX_OUTBOX_WAIT_SECONDS} despite contact. These images are on one disk only.
    ///
    /// Run `shoal edge outbox list` at each of these edges. Retry or drop each refused push.
    EdgeOutboxes,
    /// Edges have used four fifths of their monthly budget, so they stop prefetching. At the end of the budget, pulls
    /// of new images stop too.
    ///
    /// Restart these edges with a larger `--wide-area-budget`, or wait for the next month.
    EdgeBudgets,
    /// The clocks of edges are wrong by more than {majority_time::MAX_DIFFERENCE_MS}. While such an edge is cut off,
    /// logins end there at wrong times.
    ///
    /// Let NTP set the clocks of these edges.
    EdgeClocks,
    /// This cluster was restored, and some of its jobs wait. They send, copy and delete nothing.
    ///
    /// In a rehearsal, leave it so. If this cluster replaces the old one, run `shoal backup resume`.
    PausedByRestore,
    /// This cluster was restored, and only reads its bucket. New blobs stay on the disks, and the metadata is not
    /// saved in the bucket.
    ///
    /// In a rehearsal, leave it so. If this cluster replaces the old one, run `shoal bucket take-over`.
    BucketReadOnly,
    /// No scheduled backup was completed for {cluster::MAX_BACKUP_INTERVALS} of its intervals. Or the bucket that
    /// stores the blobs has had no current backup for {bucket::MAX_BACKUP_AGE_MS}.
    ///
    /// `shoal backup status` or `shoal bucket status` shows why. Fix the cause. `shoal job run backup` then starts a
    /// scheduled backup at once.
    OldBackup,
    /// The schedule of backups has no recovery key. Its backups lack the keys of stored secrets, and those in another
    /// registry are not encrypted.
    ///
    /// Run `shoal backup update --new-recovery-key`, and keep the key that it prints.
    NoRecoveryKey,
    /// The upstream registry of a cache, or a sign-on provider, refuses Shoal's login. The cache fetches nothing, or
    /// nobody can sign in through the provider.
    ///
    /// Give it a login that works, with `shoal cache update` or `shoal provider update`. The problem also ends if the
    /// login is not used for some time.
    LoginRefused,
    /// No node has the key for some stored secrets, as after a restore without the recovery key. The access keys,
    /// logins and signing keys among them do not work.
    ///
    /// `shoal encryption-key list` shows the secrets, and how to bring their key back. Or set them anew.
    UnreadableSecrets,
    /// The last run of a job failed. Its work waits until a run succeeds.
    ///
    /// Fix the cause that the problem names. Then start the job with `shoal job run`.
    FailedJob,
    /// The target of an export did not accept some images or deletions.
    ///
    /// `shoal export dead` lists them. Fix the cause, then try again with `shoal job run`. That also sends the
    /// selected images that are older than the export.
    IncompleteExport,
    /// The last pass of an import could not copy some images or repositories.
    ///
    /// `shoal import dead` lists them. Each pass tries them again, and `shoal job run` starts one.
    IncompleteImport,
    /// A replication could not copy some images, so the other region lacks them.
    ///
    /// Fix the cause that the problem names. Then try again with `shoal job run`.
    IncompleteReplication,
    /// A webhook could not send some events, or some images could not be scanned or signed. Gates may refuse these
    /// images.
    ///
    /// `shoal webhook dead` and `shoal scanner dead` list the items. Fix the cause. Then try again with
    /// `shoal job run`, or for a scan with `shoal scan run`.
    IncompleteJob,
    /// Upstream has deleted more than {cool_down::MAX_DAILY_DELETIONS} images of a cache in a day. That may be a
    /// fault upstream, so the cache deletes no more.
    ///
    /// `shoal cache show` lists the images. To go on deleting, run `shoal cache update PREFIX --when-deleted delete`.
    CacheDeletionsStopped,
    /// A cache found no room under a quota, because its images must stay. Pulls of new images fail, or depend on
    /// upstream. The problem ends when there is room, or {eviction::CROWDED_TIME} after the last such fetch.
    ///
    /// The problem names the reasons why the images stay. Delete those that you do not need, or raise the quota with
    /// `shoal quota set`.
    CacheFull,
    /// A cached tag has taken no new image for three cool-downs and at least a day, because upstream withdraws each
    /// image before its cool-down ends. Clients get an old image.
    ///
    /// Make the cool-down shorter than the time between two builds. Or take the newest image with
    /// `shoal cache refresh` and `--skip-cool-down`.
    CoolDownStuck,
    /// The cluster continues from an earlier state than one of its backups has. That backup may have images that the
    /// cluster lacks. It stays for {ancestry::KEPT_MS}.
    ///
    /// Bring back what you need with `shoal backup restore-repository`.
    AbandonedBackup,
    /// A replication passes deletions on to another account, which does not allow them. Deleted images stay in the
    /// replica.
    ///
    /// Turn `deleteReplication` off. Or let the other account allow `ecr:ReplicateImageDelete` in the policy of its
    /// registry.
    DeletionsDenied,
    /// A prefetch rule selects no node. A site that is cut off may lack its images.
    ///
    /// Nodes that have joined again have new ids, and no labels. Label them, set the rule again, or remove it.
    PrefetchWithoutNodes,
    /// A quota on a size or a number is at least 90 % used. Leads see those of their team in `shoal team show` and in the
    /// web console. Those of caches are not reported.
    ///
    /// Delete images or set a lifecycle rule, or raise the quota with `shoal quota set`.
    QuotaNearlyFull,
    /// A robot token expires within {robot::WARNING_MS}, or has expired that recently. Personal tokens, and tokens
    /// made for at most {robot::SHORT_LIFETIME_MS}, are not reported.
    ///
    /// Give it a new secret with `shoal robot create NAME --replace`, or revoke it. If it ends because its user has
    /// not signed in, let the user sign in, or give it to a team with `shoal robot transfer`.
    RobotExpires,
    /// The password of a user who is linked to a provider ends within {password::WARNING_MS}, or has ended that
    /// recently. It works for {user::CREDENTIALS_LAST_MS} after the last sign-in at the provider.
    ///
    /// Let the user sign in through the provider. Or make the user a local one with `shoal user unlink`, or remove
    /// the password.
    PasswordExpires,
    /// A gate needs advisories, the list of exploited vulnerabilities or EPSS scores, and the cluster lacks them. The
    /// gate refuses all images, or lets vulnerable ones pass.
    ///
    /// `shoal vulndb status` shows which source is missing. Let the cluster download the data with
    /// `shoal scan enable`, or bring them with `shoal vulndb import`.
    GateWithoutData,
    /// A replica lacks a gate of its source. Images that the gate refuses can be pulled there.
    ///
    /// Let the gate cover all regions with `shoal gate update PATTERN --all-regions`. Or set the same gate in the
    /// replica.
    ReplicaWithoutGate,
    /// The last update of a source of vulnerability data failed. Scans use its earlier data, if there are any.
    ///
    /// The cluster tries again by itself. `shoal vulndb update` tries at once.
    FailedSource,
    /// The newest advisory is older than {scanning::MAX_ADVISORY_AGE_MS}. Scans do not find newer vulnerabilities.
    ///
    /// `shoal vulndb status` shows which source is behind. Without automatic updates, run `shoal vulndb import` or
    /// `shoal scan enable`.
    OldAdvisories,
    /// The nodes run different releases. New features wait until all have the newest one.
    ///
    /// Install the newest release on the other nodes. Then restart them, one after the other.
    DifferentReleases,
}

impl ProblemKind {
    pub const ALL: [Self; 47] = [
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
        Self::NoRecoveryKey,
        Self::LoginRefused,
        Self::UnreadableSecrets,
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
        Self::PrefetchWithoutNodes,
        Self::QuotaNearlyFull,
        Self::RobotExpires,
        Self::PasswordExpires,
        Self::GateWithoutData,
        Self::ReplicaWithoutGate,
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
            | Self::PrefetchWithoutNodes
            | Self::QuotaNearlyFull
            | Self::RobotExpires
            | Self::PasswordExpires
            | Self::ReplicaWithoutGate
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
            Self::NoRecoveryKey => "no-recovery-key",
            Self::LoginRefused => "login-refused",
            Self::UnreadableSecrets => "unreadable-secrets",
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
            Self::PrefetchWithoutNodes => "prefetch-without-nodes",
            Self::QuotaNearlyFull => "quota-nearly-full",
            Self::RobotExpires => "robot-expires",
            Self::PasswordExpires => "password-expires",
            Self::GateWithoutData => "gate-without-data",
            Self::ReplicaWithoutGate => "replica-without-gate",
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

/// Returns the day and the minute of a time in milliseconds since 1970, in UTC.
pub(super) fn format_minute(ms: u64) -> String {
    format!("{} at {:02}:{:02} UTC", Day::of_ms(ms), ms / HOUR_MS % 24, ms / 60_000 % 60)
}
