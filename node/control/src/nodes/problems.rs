//! Detects problems of the cluster: regularly for the log and the metrics, and at each request for its status.
//! `cluster_core::plan::problems` decides what a problem is.
//!
//! Every full node checks regularly, but only the leader writes log lines about problems.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::authorizer::Authorizer;
use cluster::{PeerStatus, Role, StateReader};
use cluster_core::plan::bucket::Hindrance;
use cluster_core::plan::jobs::Availability;
use cluster_core::plan::problems::{
    ClusterFacts, ObservedNode, Problem, ProblemChanges, ProblemHistory, ProblemKind, ScheduledBackups,
    find_problems, health,
};
use cluster_core::readiness::{MIN_FREE_BYTES, MetadataState};
use cluster_core::record::NodeRecord;
use cluster_core::state;
use cluster_core::state::principal::password_expiry::{LinkedPassword, linked_passwords};
use cluster_core::state::usage::QuotaUse;
use gates::Gates;
use macros::boxed;
use parking_lot::Mutex;
use proto::admin::Health;
use proto::identity::NodeId;
use runtime::cluster_clock::ClusterClock;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::metrics::ProblemMetrics;
use runtime::telemetry::metrics::QuotaLabels;
use store::RegistryError;

use crate::access::secrets::count_unreadable;
use crate::backup::CurrentSchedule;
use crate::edges::reports::Fleet;
use crate::nodes::readiness::ReadinessMonitor;
use crate::nodes::state_counts::StateCounts;
use crate::replication::admission::denied_deletions;
use crate::scans::readiness::scanning_facts;
use crate::storage::trash::WholeTrash;

/// Time between two checks. Longer with many full nodes, because each check asks all full nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Time limit for the status of a node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub struct ProblemMonitor {
    gates: Gates,
    authorizer: Arc<Authorizer>,
    pub fleet: Fleet,
    readiness: Arc<ReadinessMonitor>,
    clock: Arc<ClusterClock>,
    metrics: ProblemMetrics,
    /// Time of each node's last response, milliseconds since 1970. For silent nodes that have never responded to this
    /// process, the time of the first request.
    last_responses: Mutex<BTreeMap<NodeId, u64>>,
    history: Mutex<ProblemHistory>,
    health: Mutex<Option<Health>>,
    /// Nodes that are not ready for jobs, as of the last check.
    unready: Mutex<BTreeMap<NodeId, Availability>>,
    hindered_uploaders: Mutex<BTreeMap<NodeId, Hindrance>>,
    /// The last result, and until when it is used, like the next two.
    credentials: Mutex<Option<(Credentials, Instant)>>,
    quotas: Mutex<Option<(Vec<QuotaUse>, Instant)>>,
    trash_bytes: Mutex<Option<(u64, Instant)>>,
}

/// Linked passwords, and the number of unreadable secrets.
type Credentials = (Vec<LinkedPassword>, usize);

impl ProblemMonitor {
    pub fn new(
        gates: Gates,
        authorizer: Arc<Authorizer>,
        readiness: Arc<ReadinessMonitor>,
        clock: Arc<ClusterClock>,
        metrics: ProblemMetrics,
        fleet: Fleet,
    ) -> Self {
        let monitor = Self {
            gates,
            authorizer,
            fleet,
            readiness,
            clock,
            metrics,
            last_responses: Mutex::default(),
            history: Mutex::default(),
            health: Mutex::default(),
            unready: Mutex::default(),
            hindered_uploaders: Mutex::default(),
            credentials: Mutex::default(),
            quotas: Mutex::default(),
            trash_bytes: Mutex::default(),
        };
        // An edge does not check regularly, so it has no metrics.
        if monitor.gates.store().edge().is_none() {
            monitor.update_metrics();
        }
        monitor
    }

    async fn check(&self) -> Result<(), RegistryError> {
        let statuses = self.gates.store().metadata().member_statuses(STATUS_TIMEOUT).await;
        let node = self.readiness.latest();
        // A removed node no longer learns what happens in the cluster.
        if node.is_removed || node.is_stopping {
            return Ok(());
        }
        let has_quorum = matches!(node.metadata, MetadataState::Current | MetadataState::Differs);
        let facts = self.facts(&statuses, has_quorum, &self.counts().await?)?;
        let problems = find_problems(&facts);
        let health = health(&problems);
        *self.health.lock() = Some(health);
        self.metrics.set_health(health);
        let labels = |one: &QuotaUse| QuotaLabels {
            registry: one.registry.to_string(),
            quota: one.quota.as_str(),
            repositories: one.repositories.clone(),
        };
        self.metrics.set_quotas(facts.quotas.iter().map(|one| (labels(one), one.percent())).collect());
        let changes = self.history.lock().update(problems, facts.now_ms);
        self.update_metrics();
        if self.gates.store().metadata().status().role == Role::Leader {
            log_changes(changes);
        }
        Ok(())
    }

    /// Returns the verdict of the last check. `None`: there was none, as at an edge.
    pub fn last_health(&self) -> Option<Health> {
        *self.health.lock()
    }

    fn update_metrics(&self) {
        let history = self.history.lock();
        for kind in ProblemKind::ALL {
            self.metrics.set(kind.as_str(), history.count(kind));
        }
    }

    /// Reads the counts from the state of this node. Cancel-safe.
    pub(crate) async fn counts(&self) -> Result<StateCounts, RegistryError> {
        let (metadata, now_ms) = (self.gates.store().metadata().clone(), self.clock.now_ms());
        let counts = tokio::task::spawn_blocking(move || StateCounts::read(&metadata, now_ms));
        counts.await.map_err(|_| RegistryError::Unexpected)?
    }

    /// Returns the present problems, the most urgent first. `statuses` has the nodes that respond.
    pub(crate) fn find(
        &self,
        statuses: &BTreeMap<NodeId, PeerStatus>,
        has_quorum: bool,
        counts: &StateCounts,
    ) -> Result<Vec<Problem>, RegistryError> {
        let mut problems = find_problems(&self.facts(statuses, has_quorum, counts)?);
        self.history.lock().fill_since_ms(&mut problems);
        Ok(problems)
    }

    fn facts(
        &self,
        statuses: &BTreeMap<NodeId, PeerStatus>,
        has_quorum: bool,
        counts: &StateCounts,
    ) -> Result<ClusterFacts, RegistryError> {
        let (metadata, now_ms) = (self.gates.store().metadata(), self.clock.now_ms());
        let reader = metadata.read_local()?;
        let nodes = state::node::nodes(&reader)?;
        let cluster::Status { voters, quorum, .. } = metadata.status();
        let last_responses = self.record_responses(&nodes, statuses, now_ms);
        let observe = |(node, record): (NodeId, NodeRecord)| {
            let status = statuses.get(&node);
            ObservedNode {
                node,
                kind: record.kind,
                state: record.state,
                is_voter: voters.contains(&node.get()),
                addresses: record.addresses,
                release: record.release,
                newest_level: record.levels.newest,
                capacity_bytes: record.capacity_bytes,
                silent_since_ms: last_responses.get(&node).copied().filter(|_| status.is_none()),
                report: status.map(|status| status.report.clone()).unwrap_or_default(),
            }
        };
        let edges = self.fleet.edges(&nodes);
        let nodes: Vec<ObservedNode> = nodes.into_iter().map(observe).collect();
        *self.unready.lock() =
            nodes.iter().filter_map(|node| Some((node.node, unreadiness(node, now_ms)?))).collect();
        *self.hindered_uploaders.lock() =
            nodes.iter().filter_map(|node| Some((node.node, hindrance(node, now_ms)?))).collect();
        let (linked_passwords, unreadable_secrets) = self.credentials(&reader)?;
        let mut facts = ClusterFacts {
            quotas: self.quotas(&reader)?,
            trash_bytes: 0,
            now_ms,
            has_quorum,
            is_observed_by_edge: self.gates.store().edge().is_some(),
            quorum: usize::try_from(quorum).unwrap_or(usize::MAX),
            nodes,
            edges,
            linked_passwords,
            unreadable_secrets,
            wanted_copies: state::node::layout(&reader)?.unwrap_or_default().wanted_copies(),
            blobs: counts.blobs,
            failed_jobs: counts.failed_jobs.clone(),
            set_aside: counts.set_aside.clone(),
            denied_deletions: denied_deletions(&self.authorizer, &reader)?,
            stopped_caches: counts.stopped_caches.clone(),
            incomplete_imports: counts.incomplete_imports.clone(),
            prefetches_without_nodes: counts.prefetches_without_nodes.clone(),
            paused_by_restore: counts.paused_by_restore.clone(),
            expiring_robots: counts.expiring_robots.clone(),
            scanning: scanning_facts(&self.gates, &reader)?,
            backups: scheduled_backups(&reader)?,
            abandoned_backups: CurrentSchedule::read(&reader)?
                .map(|current| current.stored.ancestry.kept(now_ms))
                .unwrap_or_default(),
            bucket: counts.bucket.clone().filter(|_| self.gates.store().edge().is_none()),
        };
        if facts.lacks_room() && !facts.is_observed_by_edge {
            facts.trash_bytes = seldom(&self.trash_bytes, || Ok(WholeTrash::read(&reader)?.bytes))?;
        }
        Ok(facts)
    }

    fn quotas(&self, reader: &StateReader) -> Result<Vec<QuotaUse>, RegistryError> {
        seldom(&self.quotas, || {
            let mut all = Vec::new();
            for registry in state::document::registries(reader)? {
                all.append(&mut crate::repositories::quotas::uses(reader, &registry, |_| true)?);
            }
            Ok(all)
        })
    }

    /// Returns the nodes that were not ready for jobs at the last check.
    pub(crate) fn unready_nodes(&self) -> BTreeMap<NodeId, Availability> {
        self.unready.lock().clone()
    }

    /// Returns the nodes that could not upload to the bucket at the last check.
    pub fn hindered_uploaders(&self) -> BTreeMap<NodeId, Hindrance> {
        self.hindered_uploaders.lock().clone()
    }

    /// Asks all nodes, and returns by how much the cluster's time is ahead of the clocks of most voters, if it is.
    pub(crate) async fn time_ahead_ms(&self) -> Result<Option<u64>, RegistryError> {
        let statuses = self.gates.store().metadata().member_statuses(STATUS_TIMEOUT).await;
        Ok(self.facts(&statuses, true, &self.counts().await?)?.time_ahead_ms())
    }

    /// Reads all users and secrets.
    fn credentials(&self, reader: &StateReader) -> Result<Credentials, RegistryError> {
        seldom(&self.credentials, || {
            Ok((linked_passwords(reader)?, count_unreadable(self.gates.store(), reader)?))
        })
    }

    /// Records that the nodes in `statuses` have responded now. Returns the time of each node's last response.
    fn record_responses(
        &self,
        nodes: &[(NodeId, NodeRecord)],
        statuses: &BTreeMap<NodeId, PeerStatus>,
        now_ms: u64,
    ) -> BTreeMap<NodeId, u64> {
        // An edge asks the full nodes only when a user wants its status, which can be long before its last contact.
        let cut_off = self.gates.store().edge().filter(|edge| edge.is_cut_off());
        let contact_ms = cut_off.map_or(0, |edge| now_ms.saturating_sub(edge.age().as_millis() as u64));
        let mut last_responses = self.last_responses.lock();
        let last_response = |node: &NodeId| {
            let earlier = last_responses.get(node).filter(|_| !statuses.contains_key(node));
            // The cluster's time may have been set back since.
            (*node, earlier.map_or(now_ms, |earlier_ms| now_ms.min(*earlier_ms).max(contact_ms)))
        };
        let updated: BTreeMap<NodeId, u64> = nodes.iter().map(|(node, _)| last_response(node)).collect();
        *last_responses = updated.clone();
        updated
    }
}

/// `None`: the node is ready for jobs.
fn unreadiness(node: &ObservedNode, now_ms: u64) -> Option<Availability> {
    // Older releases report only their free space.
    let is_full = node.report.disk.is_some_and(|disk| disk.free_bytes < MIN_FREE_BYTES);
    match node.silent_since_ms {
        Some(_) if node.is_away(now_ms) => Some(Availability::Away),
        Some(_) => Some(Availability::Doubtful),
        None => (is_full || node.report.cannot_store).then_some(Availability::CannotStore),
    }
}

fn hindrance(node: &ObservedNode, now_ms: u64) -> Option<Hindrance> {
    let fails = node.report.bucket_failure.is_some().then_some(Hindrance::BucketFails);
    node.is_away(now_ms).then_some(Hindrance::Away).or(fails)
}

/// Keeps the history and the metrics of a monitor current.
pub struct ProblemCheck(pub Arc<ProblemMonitor>);

impl PeriodicTask for ProblemCheck {
    const NAME: &'static str = "problems";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        self.0.gates.store().metadata().full_node_poll_interval(POLL_INTERVAL)
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        Ok(self.0.check().await?)
    }
}

/// Returns the time of the last scheduled backup, and the interval. `None`: no backups are scheduled.
fn scheduled_backups(reader: &StateReader) -> Result<Option<ScheduledBackups>, RegistryError> {
    let Some(CurrentSchedule { stored, created_ms, is_own, .. }) = CurrentSchedule::read(reader)? else {
        return Ok(None);
    };
    let interval_ms = stored.schedule.interval_seconds.saturating_mul(1000);
    // Until the first backup, the age is that of the schedule.
    let last_ms = stored.last.map_or(created_ms, |last| last.time_ms);
    let lacks_recovery_key = is_own && stored.encrypted_recovery_key.is_none();
    Ok(Some(ScheduledBackups { last_ms, interval_ms, lacks_recovery_key }))
}

fn log_changes(changes: ProblemChanges) {
    for Problem { kind, summary, effect, remedy, command, .. } in changes.begun {
        if !has_other_log_line(kind) {
            tracing::warn!(problem = kind.as_str(), "{summary}. {effect} {remedy} `{command}`");
        }
    }
    for Problem { kind, summary, .. } in changes.ended {
        if !has_other_log_line(kind) {
            tracing::info!(problem = kind.as_str(), "no longer a problem: {summary}");
        }
    }
}

/// Whether the code that handles this kind of problem already logs it.
fn has_other_log_line(kind: ProblemKind) -> bool {
    use ProblemKind::{
        CertificateExpires, CertificateNotRenewed, ClocksApart, DamagedBlobs, FailedSource, NoQuorum,
    };
    matches!(
        kind,
        NoQuorum | DamagedBlobs | CertificateExpires | CertificateNotRenewed | ClocksApart | FailedSource
    )
}

/// Calls `read`, which blocks, but spends at most a thousandth of the time on that. `last` has the result in between.
fn seldom<T: Clone>(
    last: &Mutex<Option<(T, Instant)>>,
    read: impl FnOnce() -> Result<T, RegistryError>,
) -> Result<T, RegistryError> {
    let started = Instant::now();
    if let Some((known, _)) = last.lock().as_ref().filter(|(_, until)| started < *until) {
        return Ok(known.clone());
    }
    let found = tokio::task::block_in_place(read)?;
    *last.lock() = Some((found.clone(), started + started.elapsed() * 1000));
    Ok(found)
}
