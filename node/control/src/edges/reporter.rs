//! Makes the reports of this node. An edge sends them to a full node, which keeps its own.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster_core::plan::problems::reported_problems;
use cluster_core::state;
use macros::boxed;
use parking_lot::Mutex;
use peer::exchange::{CrossRegionPolicy, PeerLocality};
use proto::absence::ExpectedAbsence;
use proto::admin::edge_report::{ByteCounts, EdgeReport};
use proto::admin::rollout::RolloutCost;
use proto::digest::Digest;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use serde::{Deserialize, Serialize};

use super::own_rollouts::OwnRollouts;
use super::reports::{Fleet, Row};
use crate::Control;
use crate::report_protocol::{MAX_REPORT_SIZE, Topic, call, encode};
use crate::saved_file::SavedFile;
use crate::storage::bandwidth::BandwidthUsage;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two reports: after a change that the centre waits for, while bytes move, and otherwise.
const URGENT_INTERVAL: Duration = Duration::from_secs(10);
const BUSY_INTERVAL: Duration = Duration::from_secs(60);
const IDLE_INTERVAL: Duration = Duration::from_secs(600);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub struct AbsenceSettings {
    pub may_be_away: ExpectedAbsence,
    pub remove_after: Option<Duration>,
}

/// See [`EdgeReport::audit_behind_ms`] and [`EdgeReport::audit_dropped`]. Clones share the two.
pub type AuditBacklog = Arc<Mutex<(Option<u64>, u64)>>;

pub struct ReportSources {
    pub absence: AbsenceSettings,
    pub bandwidth: Arc<BandwidthUsage>,
    pub rollouts: OwnRollouts,
    pub audit: AuditBacklog,
}

/// Counts that outlast a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Counters {
    /// A node that joins anew has another id, and counts from zero.
    node: u64,
    traffic: ByteCounts,
    costs: BTreeMap<Digest, RolloutCost>,
}

pub struct Reporter {
    control: Control,
    fleet: Fleet,
    sources: ReportSources,
    file: SavedFile,
    /// Bytes before this start.
    earlier: ByteCounts,
    saved: (Counters, Instant),
    number: u64,
    attempted: Option<Instant>,
    /// The last accepted report, with the node that this edge has followed since.
    sent: Option<(EdgeReport, Option<NodeId>)>,
    /// Last time without contact.
    cut_off_at: Instant,
}

impl PeriodicTask for Reporter {
    const NAME: &'static str = "own_report";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        if self.control.is_edge() { POLL_INTERVAL } else { URGENT_INTERVAL + POLL_INTERVAL }
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        if self.saved.1.elapsed() >= BUSY_INTERVAL {
            self.save();
        }
        if self.control.is_edge() {
            self.send_if_due().await;
            return Ok(());
        }
        let (node, report) =
            (self.control.this_node(), EdgeReport { traffic: self.traffic(), ..EdgeReport::default() });
        let is_new = self.fleet.table().row(node).is_none_or(|row| row.report != report);
        if is_new && let Some(record) = state::node::node(&self.control.metadata.read_local()?, node)? {
            let row = self.next_row(report);
            self.fleet.receive(node, &record, row);
        }
        Ok(())
    }

    #[boxed]
    async fn on_stop(&mut self) {
        self.save();
        // An edge that is off counts by its last report.
        if self.control.is_edge() && self.control.metadata.followed_node().is_some() {
            self.attempted = None;
            _ = tokio::time::timeout(POLL_INTERVAL, self.send_if_due()).await;
        }
    }
}

impl Reporter {
    /// Continues the counts of an earlier process. Blocks.
    pub fn new(control: Control, fleet: Fleet, sources: ReportSources, data_dir: &Path) -> Self {
        let (file, saved): (_, Counters) = SavedFile::open(data_dir, "counters.json");
        let (node, now) = (control.this_node().get(), Instant::now());
        let saved = if saved.node == node { saved } else { Counters { node, ..Counters::default() } };
        sources.rollouts.restore_costs(saved.costs.clone());
        Self {
            control,
            fleet,
            sources,
            file,
            earlier: saved.traffic,
            saved: (saved, now),
            number: 0,
            attempted: None,
            sent: None,
            cut_off_at: now,
        }
    }

    async fn send_if_due(&mut self) {
        let followed = self.control.metadata.followed_node();
        if followed.is_none() {
            self.cut_off_at = Instant::now();
            self.sent.iter_mut().for_each(|(_, node)| *node = None);
        }
        let waited = self.attempted.map_or(Duration::MAX, |at| at.elapsed());
        if waited < URGENT_INTERVAL {
            return;
        }
        let Some(report) = self.report() else { return };
        let sent = self.sent.as_ref().filter(|(_, node)| *node == followed);
        let is_due = sent
            .is_none_or(|(sent, _)| waited >= interval(sent, &report, self.control.store.clock().now_ms()));
        // With a full disk, an edge cannot follow.
        let Some(to) =
            followed.or(self.control.metadata.leader().filter(|_| report.cannot_store)).filter(|_| is_due)
        else {
            return;
        };
        let row = self.next_row(report.clone());
        let result = call::<()>(&self.control.store, to, Topic::Report, &row, CALL_TIMEOUT).await;
        if let Err(error) = result {
            tracing::debug!(node.id = %to, %error, "cannot send the report of this edge");
        }
        self.attempted = Some(Instant::now());
        self.sent = result.ok().map(|()| (report, followed));
        self.save();
    }

    /// Leaves out the oldest images of a report that is too large.
    fn next_row(&mut self, report: EdgeReport) -> Row {
        self.number += 1;
        let mut row =
            Row { sequence: (self.control.store.copies().incarnation, self.number), received_ms: 0, report };
        while encode(&row).len() > MAX_REPORT_SIZE && row.report.rollouts.pop().is_some() {
            row.report.unlisted_until_ms = Some(u64::MAX);
        }
        row
    }

    /// `None`: the prefetch rules have not been read yet.
    fn report(&self) -> Option<EdgeReport> {
        let (store, ReportSources { absence, bandwidth, rollouts, audit }) =
            (&self.control.store, &self.sources);
        let (own, (used, limits)) = (store.metadata().own_report(), bandwidth.current());
        let outbox = store.outbox().map(|outbox| outbox.stats()).unwrap_or_default();
        let listed = rollouts.report(store, limits.wide_area != CrossRegionPolicy::Open);
        let (rollouts, unlisted_until_ms) = listed.or(own.cannot_store.then(Default::default))?;
        let (audit_behind_ms, audit_dropped) = *audit.lock();
        let report = EdgeReport {
            free_bytes: own.disk.map(|disk| disk.free_bytes),
            disk_usage: own.disk.and_then(|disk| disk.usage),
            disk_full_ms: own.disk.and_then(|disk| disk.full_ms),
            cannot_store: own.cannot_store,
            certificate_expires_ms: own.certificate.map(|certificate| certificate.expires_ms),
            certificate_lacks_issuer: own.certificate.is_some_and(|certificate| certificate.lacks_issuer),
            certificate_failure: own.certificate_failure,
            clock_seconds_ahead: own.clock_seconds_ahead,
            network_faults: own.network.faults.values().filter(|fault| fault.responds()).count() as u64,
            exhausted_file_limit: own.exhausted_file_limit,
            deltas: own.deltas,
            cache_bytes: store.blobs().metrics().cache_bytes.load(Relaxed),
            outbox_waiting: outbox.waiting,
            outbox_refused: outbox.refused,
            outbox_stuck_seconds: outbox.oldest_seconds.min(self.cut_off_at.elapsed().as_secs()),
            budget_bytes: bandwidth.policy.budget.map(|budget| budget.bytes),
            budget_used_bytes: used.bytes,
            may_be_away: absence.may_be_away,
            utc_offset_minutes: bandwidth.policy.utc_offset_minutes,
            remove_after_seconds: absence.remove_after.map(|time| time.as_secs()),
            rollouts,
            unlisted_until_ms,
            traffic: self.traffic(),
            audit_behind_ms,
            audit_dropped,
        };
        Some(report.bounded())
    }

    fn traffic(&self) -> ByteCounts {
        let (sources, fetches) = (self.control.store.source_bytes(), &self.control.store.copies().fetches);
        let [site, region, other_regions] =
            PeerLocality::ALL.map(|locality| fetches.received_bytes(locality));
        let deltas = fetches.connect().deltas.metrics.savings().received;
        let from_edges = (site + region + other_regions).saturating_sub(fetches.uplink_bytes());
        self.earlier.plus(ByteCounts {
            disk: sources.disk.load(Relaxed),
            site,
            region,
            other_regions,
            upstream: sources.upstream.load(Relaxed),
            saved_by_peers: if self.control.is_edge() { from_edges } else { 0 },
            saved_by_deltas: deltas.layer_bytes.saturating_sub(deltas.delta_bytes),
        })
    }

    fn save(&mut self) {
        let counters = Counters {
            node: self.saved.0.node,
            traffic: self.traffic(),
            costs: self.sources.rollouts.costs(),
        };
        if counters != self.saved.0 {
            self.file.save(&counters);
        }
        self.saved = (counters, Instant::now());
    }
}

/// Returns the time after the report `sent` at which `new` is due.
fn interval(sent: &EdgeReport, new: &EdgeReport, now_ms: u64) -> Duration {
    let essence = |report: &EdgeReport| {
        let problems: Vec<_> =
            reported_problems(report, now_ms, now_ms).into_iter().map(|problem| problem.kind).collect();
        let rollouts: Vec<_> = report.rollouts.iter().map(|image| (image.fingerprint, image.delay)).collect();
        (
            problems,
            rollouts,
            report.unlisted_until_ms,
            report.audit_dropped > 0,
            [
                report.cannot_store,
                report.has_undelivered_pushes(),
                report.audit_behind_ms.is_some(),
                report.free_bytes.is_some(),
            ],
        )
    };
    if essence(sent) != essence(new) {
        URGENT_INTERVAL
    } else if (sent.traffic, sent.cache_bytes) != (new.traffic, new.cache_bytes) {
        BUSY_INTERVAL
    } else {
        IDLE_INTERVAL
    }
}
