//! Runs the jobs that the leader assigned to this node, and reports their progress to the cluster.
//!
//! If the state no longer shows a run, it was cancelled or assigned to another node, so it stops here too. After a
//! crash, the leader notices that the run no longer reports. Its finished work stays, and the next run does the rest.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster::StateChanges;
use cluster_core::command::job::MAX_SUMMARY_BYTES;
use cluster_core::command::{Command, JobChange, JobCommand, Response};
use cluster_core::record::{Job, JobRecord, JobRun, Outcome};
use cluster_core::state;
use futures::FutureExt as _;
use macros::boxed;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use runtime::telemetry::metrics::{JobLabels, JobMetrics};
use runtime::wall_clock::now_ms;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::exports;
use crate::integrations::{external_scan, signing, webhook};
use crate::job_run::clock::SteadyClock;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::lifecycle::job as lifecycle;
use crate::nodes::readiness::ReadinessMonitor;
use crate::replication::{self, JobContext, backfill};
use crate::scans::{job as scan, matching, vulndb};
use crate::storage::collection::GarbageCollection;
use crate::{backup, bucket, imports};

/// Shortest time between two checks of the assigned runs, however often the state changes.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Longest wait for a change of the state.
const MAX_IDLE_TIME: Duration = Duration::from_secs(10);
/// Time between progress reports of a run.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// A person waits for an urgent run, so it reports its progress more often.
const URGENT_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time for which a node that stops waits for [`JobProgress::unrepeatable`].
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum difference between this node's clock and the log time, in milliseconds. A larger one means that a clock is
/// wrong.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 60 * 60 * 1000;

pub struct Worker {
    node: NodeId,
    readiness: Arc<ReadinessMonitor>,
    context: JobContext,
    changes: StateChanges,
    metrics: JobMetrics,
    clock: SteadyClock,
    /// Runs that were started here and are still assigned to this node.
    runs: HashMap<(Job, u64), CancellationToken>,
    tasks: TaskTracker,
    /// Tells the runs that the node stops.
    stop: CancellationToken,
}

impl Worker {
    pub fn new(
        node: NodeId,
        context: JobContext,
        readiness: Arc<ReadinessMonitor>,
        metrics: JobMetrics,
    ) -> Self {
        // Creates all metrics at the start, so that a first failure shows as an increase.
        for kind in Job::KINDS {
            for outcome in Outcome::ALL.map(Outcome::as_str) {
                let labels = JobLabels { kind, outcome };
                drop((metrics.runs.get_or_create(&labels), metrics.items.get_or_create(&labels)));
            }
        }
        let (clock, tasks) = (SteadyClock::new(), TaskTracker::new());
        let changes = context.images.store().metadata().changes();
        Self {
            node,
            readiness,
            context,
            changes,
            metrics,
            clock,
            runs: HashMap::new(),
            tasks,
            stop: CancellationToken::new(),
        }
    }

    fn assigned_runs(&self) -> Result<Vec<(Job, JobRun)>, JobError> {
        let reader = self.context.images.store().metadata().read_local()?;
        let runs = state::job::current_runs(&reader)?.into_iter().filter(|(node, _)| *node == self.node);
        let mut assigned = Vec::new();
        for (_, job) in runs {
            let run = state::job::job(&reader, &job)?.and_then(|record| record.run);
            assigned.extend(run.map(|run| (job, run)));
        }
        Ok(assigned)
    }

    /// Cancels the runs that are no longer assigned to this node, and starts new ones.
    fn update_runs(&mut self, assigned: Vec<(Job, JobRun)>) {
        self.runs.retain(|(job, number), cancelled| {
            let is_assigned = assigned.iter().any(|(other, run)| other == job && run.number == *number);
            if !is_assigned {
                cancelled.cancel();
            }
            is_assigned
        });
        for (job, record) in assigned {
            let Entry::Vacant(entry) = self.runs.entry((job.clone(), record.number)) else { continue };
            let cancelled = entry.insert(CancellationToken::new()).clone();
            let (context, metrics) = (self.context.clone(), self.metrics.clone());
            let run = Run {
                job,
                record,
                readiness: self.readiness.clone(),
                context,
                metrics,
                clock: self.clock,
                progress: JobProgress::default(),
            };
            let stop = self.stop.clone();
            self.tasks.spawn(async move {
                // The last command of a cancelled run may still take effect.
                let _ = cancelled.run_until_cancelled(run.execute(stop)).await;
            });
        }
    }
}

impl PeriodicTask for Worker {
    const NAME: &'static str = "job_worker";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        MIN_INTERVAL
    }

    #[boxed]
    async fn wait_for_work(&mut self) {
        let _ = tokio::time::timeout(MAX_IDLE_TIME, self.changes.next()).await;
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        self.update_runs(self.assigned_runs()?);
        Ok(())
    }

    /// Returns unfinished jobs to the cluster.
    #[boxed]
    async fn on_stop(&mut self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

struct Run {
    job: Job,
    /// Run as the leader started it.
    record: JobRun,
    readiness: Arc<ReadinessMonitor>,
    context: JobContext,
    metrics: JobMetrics,
    clock: SteadyClock,
    progress: JobProgress,
}

impl Run {
    async fn execute(self, stop: CancellationToken) {
        let report_interval = if self.record.is_urgent { URGENT_REPORT_INTERVAL } else { REPORT_INTERVAL };
        let (mut outcome, summary) = {
            let mut result = pin!(AssertUnwindSafe(self.run_job()).catch_unwind());
            let mut stopped = pin!(async {
                stop.cancelled().await;
                let _ = tokio::time::timeout(STOP_TIMEOUT, self.progress.unrepeatable.write()).await;
            });
            loop {
                tokio::select! {
                    result = &mut result => break outcome_of(result.unwrap_or(Err(JobError::Panicked))),
                    () = tokio::time::sleep(report_interval) => self.report().await,
                    () = &mut stopped => break (Outcome::Unfinished, "the node stopped".to_owned()),
                }
            }
        };
        if outcome == Outcome::Failed && (self.ends_earlier_failures() || self.belongs_elsewhere().await) {
            outcome = Outcome::Unfinished;
        }
        let done = self.progress.done.load(Relaxed);
        let (job, number) = (&self.job, self.record.number);
        if outcome == Outcome::Failed {
            tracing::warn!(%job, number, done, summary, "job failed");
        } else {
            tracing::info!(%job, number, done, outcome = outcome.as_str(), summary, "job ended");
        }
        let labels = JobLabels { kind: job.kind(), outcome: outcome.as_str() };
        self.metrics.runs.get_or_create(&labels).inc();
        self.metrics.items.get_or_create(&labels).inc_by(done);
        self.metrics.freed_bytes.inc_by(self.progress.freed_bytes.load(Relaxed));
        self.report_freed_bytes().await;
        // If this report is lost, the leader ends the run as lost and starts another one.
        self.propose(JobChange::End { number, outcome, done, summary }).await;
    }

    /// Whether the run has made progress after failed ones. It then counts as unfinished, so that the pauses begin anew.
    fn ends_earlier_failures(&self) -> bool {
        self.progress.has_advanced.load(Relaxed)
            && self.job_record().is_some_and(|record| record.failures > 0)
    }

    fn job_record(&self) -> Option<JobRecord> {
        state::job::job(&self.context.images.store().metadata().read_local().ok()?, &self.job).ok()?
    }

    /// Whether the job has failed at a full node, of which the leader did not know yet, while others have room. Not twice
    /// in a row: if the job comes back, its failures must count, so that it pauses.
    async fn belongs_elsewhere(&self) -> bool {
        let is_back = self
            .job_record()
            .is_none_or(|record| record.ended.last().is_some_and(|last| last.run.node == self.record.node));
        !is_back && self.job != Job::Backup && self.readiness.observe().await.has_room_elsewhere
    }

    async fn run_job(&self) -> Result<JobResult, JobError> {
        let (is_requested, progress) = (self.record.is_requested, &self.progress);
        // Lifecycle jobs need no check of the clocks: they use the earlier of this node's time and the log time.
        if !is_requested && matches!(self.job, Job::Collection | Job::BucketSweep) && !self.clocks_agree()? {
            return Err(JobError::ClockMismatch);
        }
        let JobContext { images, holdings, .. } = &self.context;
        let (store, gates, upstreams) = (images.store(), images.gates(), images.upstreams());
        match &self.job {
            Job::Collection => {
                // A person who starts the run vouches for the clocks.
                let clock = (!is_requested).then_some(self.clock);
                let collection = GarbageCollection { store, holdings, clock, progress };
                collection.run(self.record.is_urgent).await
            }
            Job::Lifecycle(repository) => {
                lifecycle::apply_policy(store, repository, self.clock, progress).await
            }
            Job::Replication(from, to) => {
                replication::run(&self.context, (from, to), is_requested, progress).await
            }
            Job::Backfill(from, id) => backfill::run(&self.context, from, id, progress).await,
            Job::Export(from, name) => {
                exports::job::run(upstreams, (from, name), is_requested, progress).await
            }
            Job::Import(into, name) => {
                imports::job::run(upstreams, (into, name), is_requested, progress).await
            }
            Job::Matching => matching::match_all(gates, progress).await,
            Job::Vulndb => vulndb::job::run(gates, is_requested, progress).await,
            Job::Backup => backup::run(store, progress).await,
            Job::BucketBackup => bucket::backup::run(store, is_requested, progress).await,
            Job::BucketSweep => bucket::sweep::run(store, progress).await,
            Job::Scan(repository, digest) => scan::scan(gates, repository, digest).await,
            Job::Scanner(from, name) => {
                external_scan::run(&self.context, (from, name), is_requested, progress).await
            }
            Job::Signing(from) => signing::sign(gates, from, is_requested, progress).await,
            Job::Webhook(from, name) => webhook::run(store, (from, name), is_requested, progress).await,
        }
    }

    /// Returns whether this node's clock agrees with the log time, which comes from the leaders' clocks.
    fn clocks_agree(&self) -> Result<bool, JobError> {
        Ok(self.context.images.store().metadata().applied_log_time()?.abs_diff(now_ms())
            <= MAX_CLOCK_DIFFERENCE_MS)
    }

    async fn report(&self) {
        let [done, total] = [&self.progress.done, &self.progress.total].map(|count| count.load(Relaxed));
        self.propose(JobChange::Report { number: self.record.number, done, total }).await;
        self.report_freed_bytes().await;
    }

    async fn report_freed_bytes(&self) {
        let bytes = self.progress.freed_bytes.load(Relaxed);
        if bytes > 0 {
            self.propose(JobChange::ReportFreedBytes { number: self.record.number, bytes }).await;
        }
    }

    async fn propose(&self, change: JobChange) {
        let command = JobCommand { job: self.job.clone(), change };
        match self.context.images.store().metadata().propose(Command::Job(Box::new(command))).await {
            Ok(Response::JobRefused(refusal)) => {
                tracing::debug!(
                    job = %self.job, number = self.record.number, ?refusal,
                    "the run no longer belongs to this node"
                );
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(job = %self.job, reason = %error_chain(&error), "cannot report the progress of a job")
            }
        }
    }
}

fn outcome_of(result: Result<JobResult, JobError>) -> (Outcome, String) {
    match result {
        Ok(JobResult { is_complete: true, summary }) => (Outcome::Done, summary),
        Ok(JobResult { is_complete: false, summary }) => (Outcome::Unfinished, summary),
        Err(error) => {
            let mut summary = error_chain(&error);
            summary.truncate(summary.floor_char_boundary(MAX_SUMMARY_BYTES));
            (Outcome::Failed, summary)
        }
    }
}
