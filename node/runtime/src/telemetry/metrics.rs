//! Metrics in Prometheus' text format.
//!
//! Labels take few values, such as operations and status codes. They never hold names, paths or digests, which clients
//! choose. The help texts make `docs/reference/metrics.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use proto::admin::Health;

use super::edge_metrics::EdgeMetrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RequestLabels {
    pub operation: &'static str,
    pub status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OperationLabels {
    pub operation: &'static str,
}

/// Bytes sent on plain HTTP connections.
#[derive(Debug, Default)]
pub struct SentBytes {
    /// Sent by the kernel straight from a file.
    pub by_sendfile: AtomicU64,
    pub by_copy: AtomicU64,
}

#[derive(Clone, Debug, Default)]
pub struct ConnectionMetrics {
    pub opened: Counter,
    pub open: Gauge,
    /// Connections ended by an error or a deadline.
    pub failed: Counter,
    pub sent: Arc<SentBytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabels {
    result: &'static str,
}

/// Counts events by how they ended.
#[derive(Clone, Debug, Default)]
pub struct Results(Family<ResultLabels, Counter>);

impl Results {
    pub fn count(&self, result: &'static str) {
        self.0.get_or_create(&ResultLabels { result }).inc();
    }
}

#[derive(Clone, Debug, Default)]
pub struct SignOnMetrics {
    /// Sign-ins of people through a provider.
    pub sign_ins: Results,
    pub provider_tokens: Results,
    pub key_reads: Results,
}

impl SignOnMetrics {
    fn register(&self, registry: &mut Registry) {
        registry.register(
            "provider_sign_ins",
            "Sign-ins of people through a provider. The result is `signed_in`, `refused`, `invalid` or \
             `failed`",
            self.sign_ins.0.clone(),
        );
        registry.register(
            "provider_tokens",
            "Tokens of CI jobs and pods that were checked. The result is `accepted`, `untrusted`, \
             `invalid`, `forged` or `unavailable`",
            self.provider_tokens.0.clone(),
        );
        registry.register(
            "provider_key_reads",
            "Reads of the keys of providers. The result is `read` or `failed`",
            self.key_reads.0.clone(),
        );
    }
}

#[derive(Clone, Debug)]
pub struct RequestMetrics {
    pub total: Family<RequestLabels, Counter>,
    /// Seconds from the request's head to the response's head.
    pub duration: Family<OperationLabels, Histogram, fn() -> Histogram>,
    /// Size of the blobs and manifests in responses, as announced in `Content-Length`.
    pub response_bytes: Family<OperationLabels, Counter>,
    /// Size of the uploads and manifests received.
    pub request_bytes: Family<OperationLabels, Counter>,
    /// Rejected passwords and tokens.
    pub refused_logins: Counter,
    /// Requests to a mirror that were refused for lack of a login or a permission.
    pub mirror_refusals: Counter,
    pub sign_on: SignOnMetrics,
}

impl RequestMetrics {
    /// Counts a response.
    pub fn record(&self, operation: &'static str, status: StatusCode, duration: Duration) {
        self.total.get_or_create(&RequestLabels { operation, status: status.as_u16() }).inc();
        self.duration.get_or_create(&OperationLabels { operation }).observe(duration.as_secs_f64());
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct JobLabels {
    pub kind: &'static str,
    pub outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProblemLabels {
    kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct HealthLabels {
    state: &'static str,
}

/// Number of problems of each kind that the cluster has, and the verdict, as this node sees them.
#[derive(Clone, Debug, Default)]
pub struct ProblemMetrics {
    counts: Family<ProblemLabels, Gauge>,
    health: Family<HealthLabels, Gauge>,
    quotas: Family<QuotaLabels, Gauge>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct QuotaLabels {
    pub registry: String,
    pub quota: &'static str,
    pub repositories: String,
}

impl ProblemMetrics {
    fn register(&self, registry: &mut Registry) {
        let help = "Problems of the cluster, as this full node sees them. `shoal status` shows what helps";
        registry.register("problems", help, self.counts.clone());
        let help =
            "1 for the state of the cluster as this full node sees it: `healthy`, `degraded` or `failing`";
        registry.register("health", help, self.health.clone());
        let help = "Used part of a quota, for the 100 fullest. Those of caches are left out";
        registry.register("quota_used_percent", help, self.quotas.clone());
    }

    /// Replaces all values.
    pub fn set_quotas(&self, mut percents: Vec<(QuotaLabels, u64)>) {
        percents.sort_by_key(|(_, percent)| std::cmp::Reverse(*percent));
        self.quotas.clear();
        for (labels, percent) in percents.iter().take(100) {
            self.quotas.get_or_create(labels).set(i64::try_from(*percent).unwrap_or(i64::MAX));
        }
    }

    pub fn set_health(&self, health: Health) {
        for state in Health::ALL {
            self.health.get_or_create(&HealthLabels { state: state.as_str() }).set((state == health).into());
        }
    }

    pub fn set(&self, kind: &'static str, count: usize) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.counts.get_or_create(&ProblemLabels { kind }).set(count);
    }
}

/// Metrics of the jobs that ran on this node.
#[derive(Clone, Debug, Default)]
pub struct JobMetrics {
    pub runs: Family<JobLabels, Counter>,
    /// Images or blobs that the jobs processed.
    pub items: Family<JobLabels, Counter>,
    /// Disk space that garbage collections on this node have freed, counting one copy of each blob.
    pub freed_bytes: Counter,
}

impl JobMetrics {
    fn register(&self, registry: &mut Registry) {
        registry.register(
            "job_runs",
            "Job runs that ended on this node. The outcome is `done`, `unfinished`, `failed`, \
             `cancelled` or `lost`",
            self.runs.clone(),
        );
        registry.register(
            "job_items",
            "Images or blobs that jobs on this node processed",
            self.items.clone(),
        );
        registry.register(
            "collection_freed_bytes",
            "Disk space that garbage collections on this node have freed, counting one copy of each blob",
            self.freed_bytes.clone(),
        );
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TaskLabels {
    task: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TaskRunLabels {
    task: &'static str,
    outcome: &'static str,
}

/// Metrics of the background tasks of this node.
#[derive(Clone, Debug, Default)]
pub struct TaskMetrics {
    alive: Family<TaskLabels, Gauge>,
    runs: Family<TaskRunLabels, Counter>,
    consecutive_failures: Family<TaskLabels, Gauge>,
    last_success: Family<TaskLabels, Gauge>,
}

/// Metrics of one periodic task.
pub(crate) struct RunMetrics {
    pub(crate) succeeded: Counter,
    pub(crate) failed: Counter,
    pub(crate) consecutive_failures: Gauge,
    /// Seconds since 1970.
    pub(crate) last_success: Gauge,
}

impl TaskMetrics {
    pub(crate) fn alive(&self, task: &'static str) -> Gauge {
        self.alive.get_or_create(&TaskLabels { task }).clone()
    }

    pub(crate) fn runs(&self, task: &'static str) -> RunMetrics {
        let runs = |outcome| self.runs.get_or_create(&TaskRunLabels { task, outcome }).clone();
        RunMetrics {
            succeeded: runs("done"),
            failed: runs("failed"),
            consecutive_failures: self.consecutive_failures.get_or_create(&TaskLabels { task }).clone(),
            last_success: self.last_success.get_or_create(&TaskLabels { task }).clone(),
        }
    }

    fn register(&self, registry: &mut Registry) {
        registry.register(
            "task_alive",
            "0 if an internal error ended this background task",
            self.alive.clone(),
        );
        registry.register(
            "task_runs",
            "Runs of periodic tasks. The outcome is `done` or `failed`",
            self.runs.clone(),
        );
        let help = "Failed runs of this task since its last successful one";
        registry.register("task_consecutive_failures", help, self.consecutive_failures.clone());
        let help = "End of the last successful run of this task, as Unix time. 0 if there was none yet";
        registry.register("task_last_success_seconds", help, self.last_success.clone());
    }
}

fn duration_histogram() -> Histogram {
    Histogram::new([0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0])
}

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    pub connections: ConnectionMetrics,
    pub requests: RequestMetrics,
    pub jobs: JobMetrics,
    pub problems: ProblemMetrics,
    pub edges: EdgeMetrics,
}

impl Metrics {
    /// Registers all metrics. `observe` runs at each scrape and returns the current values of the other metrics.
    pub fn new(
        cluster_id: &[u8; 16],
        tasks: &TaskMetrics,
        observe: impl Fn() -> Vec<ObservableMetric> + Send + Sync + 'static,
    ) -> Self {
        let mut registry = Registry::with_prefix("shoal");
        let cluster = Info::new(vec![("id", format!("{:032x}", u128::from_be_bytes(*cluster_id)))]);
        registry.register("cluster", "Id of the cluster that this node belongs to", cluster);
        let (connections, jobs) = (ConnectionMetrics::default(), JobMetrics::default());
        let requests = RequestMetrics {
            total: Family::default(),
            duration: Family::new_with_constructor(duration_histogram),
            response_bytes: Family::default(),
            request_bytes: Family::default(),
            refused_logins: Counter::default(),
            mirror_refusals: Counter::default(),
            sign_on: SignOnMetrics::default(),
        };
        registry.register("http_connections_opened", "Connections accepted", connections.opened.clone());
        registry.register("http_connections_open", "Open connections", connections.open.clone());
        registry.register(
            "http_connections_failed",
            "Connections ended by an error or a deadline",
            connections.failed.clone(),
        );
        registry.register("http_requests", "Responses by operation and status", requests.total.clone());
        registry.register_with_unit(
            "http_request_duration",
            "Time from the head of the request to the head of the response",
            Unit::Seconds,
            requests.duration.clone(),
        );
        registry.register_with_unit(
            "http_response",
            "Size of the blobs and manifests in responses",
            Unit::Bytes,
            requests.response_bytes.clone(),
        );
        registry.register_with_unit(
            "http_request",
            "Size of the blobs and manifests received",
            Unit::Bytes,
            requests.request_bytes.clone(),
        );
        registry.register("logins_refused", "Rejected passwords and tokens", requests.refused_logins.clone());
        let help = "Pulls through a mirror that were denied, so that the client went to the other registry";
        registry.register("mirror_refusals", help, requests.mirror_refusals.clone());
        requests.sign_on.register(&mut registry);
        jobs.register(&mut registry);
        tasks.register(&mut registry);
        let (problems, edges) = (ProblemMetrics::default(), EdgeMetrics::default());
        problems.register(&mut registry);
        registry.register_collector(Box::new(edges.clone()));
        let sent = connections.sent.clone();
        registry.register_collector(Box::new(ObservableCollector(Box::new(move || {
            let mut all = observe();
            let by_sendfile = sent.by_sendfile.load(Ordering::Relaxed);
            let help = "Bytes that the kernel sent straight from files, over plain HTTP";
            all.push(ObservableMetric::counter("sent_by_sendfile_bytes", help, by_sendfile));
            let by_copy = sent.by_copy.load(Ordering::Relaxed);
            let help = "Bytes sent from memory, over plain HTTP";
            all.push(ObservableMetric::counter("sent_by_copy_bytes", help, by_copy));
            all
        }))));
        Self { registry, connections, requests, jobs, problems, edges }
    }

    /// Returns the metrics in Prometheus' text format.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        text
    }
}

/// A metric whose value is read at each scrape.
#[derive(Clone, Copy, Debug)]
pub struct ObservableMetric {
    name: &'static str,
    help: &'static str,
    value: u64,
    counter: bool,
}

impl ObservableMetric {
    /// Creates a metric that only grows while the process runs.
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { name, help, value, counter: true }
    }

    /// Creates a metric that can grow and shrink.
    pub fn gauge(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { name, help, value, counter: false }
    }
}

struct ObservableCollector(Box<dyn Fn() -> Vec<ObservableMetric> + Send + Sync>);

impl std::fmt::Debug for ObservableCollector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ObservableCollector")
    }
}

impl Collector for ObservableCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        for ObservableMetric { name, help, value, counter } in (self.0)() {
            if counter {
                let metric = ConstCounter::new(value);
                metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)?;
            } else {
                let metric = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
                metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)?;
            }
        }
        Ok(())
    }
}
