//! Reports what only this node can observe: its disk, certificate, clock, network, open files and running fetches.
//! Other nodes get the report when they request its status.

use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::provider::ProviderCache;
use cluster_core::node_report::{DiskHistory, DiskReport, MAX_FETCHES, NodeReport, RunningFetch};
use cluster_core::readiness::VolumeState;
use macros::boxed;
use runtime::cluster_clock::ClusterClock;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::open_files;
use tokio::time::timeout;
use upstream::Upstreams;

use super::refused_logins::refused_logins;
use crate::certificates::NodeCertificate;
use crate::nodes::network;
use crate::nodes::readiness::ReadinessMonitor;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub struct NodeReporter {
    upstreams: Upstreams,
    providers: Arc<ProviderCache>,
    readiness: Arc<ReadinessMonitor>,
    clock: Arc<ClusterClock>,
    certificate: Option<Arc<NodeCertificate>>,
    started: Instant,
    disk_history: DiskHistory,
}

impl PeriodicTask for NodeReporter {
    const NAME: &'static str = "node_report";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let disk = self.measure_disk().await;
        let _ = timeout(POLL_INTERVAL, tokio::task::spawn_blocking(open_files::measure)).await;
        self.upstreams.store().metadata().set_report(NodeReport {
            disk,
            certificate: self.certificate.as_ref().and_then(|certificate| certificate.of_files()?.report()),
            certificate_failure: self.certificate.as_ref().and_then(|certificate| certificate.failure()),
            clock_seconds_ahead: Some(self.clock.seconds_ahead()),
            fetches: self.running_fetches(),
            deltas: self.upstreams.store().copies().fetches.connect().deltas.metrics.savings(),
            network: network::report(self.upstreams.store()),
            exhausted_file_limit: open_files::exhausted_limit(),
            differs_from_leader: self.upstreams.store().metadata().differs_from_leader(),
            cannot_store: !self.readiness.latest().can_store(),
            cannot_append: !self.readiness.latest().can_append(),
            bucket_failure: self.upstreams.store().copies().bucket().failure(),
            is_bucket_full: self.upstreams.store().copies().bucket().is_full(),
            stuck_tags: self.upstreams.watch_metrics().stuck.lock().clone(),
            crowded_cache: store::eviction::crowded_cache(self.upstreams.store())
                .as_ref()
                .map(ToString::to_string),
            refused_logins: refused_logins(&self.upstreams, &self.providers).unwrap_or_default(),
        });
        Ok(())
    }
}

impl NodeReporter {
    pub fn new(
        upstreams: Upstreams,
        providers: Arc<ProviderCache>,
        readiness: Arc<ReadinessMonitor>,
        clock: Arc<ClusterClock>,
        certificate: Option<Arc<NodeCertificate>>,
    ) -> Self {
        let (started, disk_history) = (Instant::now(), DiskHistory::default());
        Self { upstreams, providers, readiness, clock, certificate, started, disk_history }
    }

    /// The free space of the readiness check would not do: that check waits for the leader, so a node that has just
    /// started would report none.
    async fn measure_disk(&mut self) -> Option<DiskReport> {
        // A disk that does not respond must not hold up the rest of the report.
        if matches!(self.readiness.latest().volume, VolumeState::Unresponsive | VolumeState::Missing) {
            return None;
        }
        let blobs = self.upstreams.store().blobs();
        let figures = async { (blobs.available_bytes().await, blobs.disk_usage().await.ok()) };
        let (Ok(free_bytes), usage) = timeout(POLL_INTERVAL, figures).await.ok()? else { return None };
        let uptime_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let remaining_ms = self.disk_history.time_until_full_ms(uptime_ms, free_bytes);
        let full_ms = remaining_ms.map(|remaining| self.clock.now_ms().saturating_add(remaining));
        Some(DiskReport { free_bytes, full_ms, usage })
    }

    fn running_fetches(&self) -> Vec<RunningFetch> {
        let fetches = &self.upstreams.store().copies().fetches;
        let running = fetches.progress(MAX_FETCHES).into_iter();
        let report = running.map(|progress| RunningFetch {
            digest: progress.blob.digest,
            size_bytes: progress.blob.size,
            received_bytes: progress.stored_bytes,
            from: fetches.origins(&progress.blob.digest).iter().map(|origin| origin.holder).collect(),
        });
        report.collect()
    }
}
