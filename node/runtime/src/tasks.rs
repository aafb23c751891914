//! Runs and supervises the background tasks of a node.
//!
//! A task that repeats at an interval implements [`PeriodicTask`], and the runner owns its loop. A task that waits for
//! events keeps its own loop. A task of either kind that panics, or ends before the node stops, is not started again,
//! since it may have left shared state half changed: `/healthz` asks for a restart of the process.

use std::any::Any;
use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_core::record::NodeKind;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use macros::boxed;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::telemetry::log::error_chain;
use crate::telemetry::metrics::{RunMetrics, TaskMetrics};
use crate::wall_clock::now_ms;

/// Pauses of at least this length end at the nearest multiple of it, so that an idle node wakes once for many tasks.
const TICK: Duration = Duration::from_millis(500);
/// The delay after failures doubles this many times at most.
const MAX_DOUBLINGS: u32 = 3;
/// The doubling ends here, so that a task resumes soon after a long outage.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A task that keeps failing is logged again after this time.
const REMINDER: Duration = Duration::from_secs(10 * 60);

/// Result of one run. The error is only logged.
pub type TaskResult = Result<(), Box<dyn Error + Send + Sync>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunsOn {
    EveryNode,
    FullNodes,
    Edges,
    /// Checked before each run. The leadership can end during a run, so commands must not rely on it.
    Leader,
}

/// Work that a node repeats until it stops. Runs of one task never overlap.
pub trait PeriodicTask: Send + 'static {
    /// Name in the log and in the metrics.
    const NAME: &'static str;
    const RUNS_ON: RunsOn;
    /// `false`: the first run comes after one interval.
    const STARTS_AT_ONCE: bool = false;
    /// `true`: a run is dropped when the node stops. `false`: the node waits for its end.
    const IS_CANCEL_SAFE: bool = true;

    /// Returns the time from the end of a run to the start of the next, give or take half a [`TICK`]. Called again after
    /// each run.
    fn interval(&self) -> Duration;

    /// Replaces the interval after a failed run. It grows with further failures, see [`backoff`].
    fn retry_delay(&self) -> Duration {
        self.interval()
    }

    /// Waits, after the interval, until a run may have something to do. A change since the start of the last run must
    /// end the wait at once. Not called after a failed run. Must be cancel safe.
    fn wait_for_work(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Implement it as a [`macro@boxed`] `async fn`.
    fn run_once(&mut self) -> BoxFuture<'_, TaskResult>;

    /// Whether the task has nothing more to do in this process.
    fn is_done(&self) -> bool {
        false
    }

    /// Called in place of a run of [`RunsOn::Leader`] while this node does not lead.
    fn on_follower(&mut self) {}

    /// Called once when the node stops.
    fn on_stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

#[derive(Clone)]
pub struct TaskRunner {
    tracker: TaskTracker,
    stop: CancellationToken,
    kind: NodeKind,
    is_leader: Arc<dyn Fn() -> bool + Send + Sync>,
    has_dead_task: Arc<AtomicBool>,
    metrics: TaskMetrics,
    /// Ticks count from here.
    started: Instant,
}

impl TaskRunner {
    /// Creates a runner whose tasks end after `stop`. The owner of `tracker` waits for them.
    pub fn new(
        tracker: TaskTracker,
        stop: CancellationToken,
        kind: NodeKind,
        is_leader: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        let (has_dead_task, metrics) = (Arc::default(), TaskMetrics::default());
        Self {
            tracker,
            stop,
            kind,
            is_leader: Arc::new(is_leader),
            has_dead_task,
            metrics,
            started: Instant::now(),
        }
    }

    /// Whether a task has panicked, or has ended before the node was stopped.
    pub fn has_dead_task(&self) -> bool {
        self.has_dead_task.load(Ordering::Relaxed)
    }

    pub fn metrics(&self) -> &TaskMetrics {
        &self.metrics
    }

    /// Starts a periodic task, unless it is not meant for this kind of node.
    pub fn start<T: PeriodicTask>(&self, task: T) {
        let is_for_this_node = match T::RUNS_ON {
            RunsOn::EveryNode => true,
            RunsOn::FullNodes | RunsOn::Leader => self.kind == NodeKind::Full,
            RunsOn::Edges => self.kind == NodeKind::Edge,
        };
        if is_for_this_node {
            let results = RunResults::new(T::NAME, &self.metrics);
            self.spawn(T::NAME, self.clone().repeat(task, results).boxed());
        }
    }

    /// Starts a task that has its own loop. It must run until the token that it gets is cancelled, and end soon after.
    pub fn supervise<F>(&self, name: &'static str, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, task(self.stop.clone()).boxed());
    }

    /// Supervises a thread or loop that was started elsewhere, and that cancels `ended` when it ends.
    pub fn watch(&self, name: &'static str, ended: CancellationToken) {
        self.supervise(name, |stop| async move {
            stop.run_until_cancelled(ended.cancelled()).await;
        });
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let (runner, alive) = (self.clone(), self.metrics.alive(name));
        alive.set(1);
        self.tracker.spawn(async move {
            let ended = AssertUnwindSafe(task).catch_unwind().await;
            let reason = match &ended {
                Ok(()) if runner.stop.is_cancelled() => return,
                Ok(()) => "it returned before the node stopped",
                Err(panic) => panic_message(panic.as_ref()),
            };
            alive.set(0);
            runner.has_dead_task.store(true, Ordering::Relaxed);
            tracing::error!(
                task = name,
                reason,
                "an internal error ended a background task: restart the node"
            );
        });
    }

    async fn repeat<T: PeriodicTask>(self, mut task: T, mut results: RunResults) {
        let mut delay = if T::STARTS_AT_ONCE { Duration::ZERO } else { task.interval() };
        let mut may_be_idle = false;
        while !task.is_done() && self.pause(delay).await {
            if may_be_idle && self.stop.run_until_cancelled(task.wait_for_work()).await.is_none() {
                break;
            }
            if T::RUNS_ON == RunsOn::Leader && !(self.is_leader)() {
                task.on_follower();
                results.forget_failures();
                (delay, may_be_idle) = (task.interval(), true);
                continue;
            }
            let result = if T::IS_CANCEL_SAFE {
                let Some(result) = self.stop.run_until_cancelled(task.run_once()).await else { break };
                result
            } else {
                task.run_once().await
            };
            may_be_idle = result.is_ok();
            results.record(result);
            delay = if may_be_idle { task.interval() } else { backoff(task.retry_delay(), results.failures) };
        }
        self.stop.cancelled().await;
        task.on_stop().await;
    }

    /// Waits for about `delay`. Returns false if the node stops.
    #[boxed]
    async fn pause(&self, delay: Duration) -> bool {
        let end = self.started + end_of_pause(self.started.elapsed(), delay);
        self.stop.run_until_cancelled(tokio::time::sleep_until(end)).await.is_some()
    }
}

/// Returns the delay after this many failures in a row.
fn backoff(retry_delay: Duration, failures: u32) -> Duration {
    let doubled = retry_delay.saturating_mul(1 << failures.saturating_sub(1).min(MAX_DOUBLINGS));
    doubled.min(MAX_BACKOFF).max(retry_delay)
}

/// Returns the end of a pause that begins at `now`. Both count from the first tick.
fn end_of_pause(now: Duration, delay: Duration) -> Duration {
    if delay < TICK {
        return now + delay;
    }
    let late = now + delay + TICK / 2;
    late - Duration::from_nanos((late.as_nanos() % TICK.as_nanos()) as u64)
}

/// Puts the results of a task's runs into the metrics and the log.
struct RunResults {
    name: &'static str,
    metrics: RunMetrics,
    /// Failed runs since the last success.
    failures: u32,
    /// When these failures were last logged. A task may fail four times a second, each time with another text.
    logged: Option<Instant>,
}

impl RunResults {
    fn new(name: &'static str, metrics: &TaskMetrics) -> Self {
        Self { name, metrics: metrics.runs(name), failures: 0, logged: None }
    }

    fn record(&mut self, result: TaskResult) {
        let task = self.name;
        match result {
            Ok(()) => {
                self.metrics.succeeded.inc();
                self.metrics.last_success.set(i64::try_from(now_ms() / 1000).unwrap_or(i64::MAX));
                if self.failures > 0 {
                    tracing::info!(task, failures = self.failures, "a background task works again");
                }
                self.forget_failures();
            }
            Err(error) => {
                self.metrics.failed.inc();
                self.metrics.consecutive_failures.inc();
                self.failures = self.failures.saturating_add(1);
                if self.logged.is_none_or(|logged| logged.elapsed() >= REMINDER) {
                    let (reason, failures) = (error_chain(error.as_ref()), self.failures);
                    tracing::warn!(task, reason, failures, "a background task failed, and will try again");
                    self.logged = Some(Instant::now());
                }
            }
        }
    }

    fn forget_failures(&mut self) {
        (self.failures, self.logged) = (0, None);
        self.metrics.consecutive_failures.set(0);
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("it panicked")
}

#[cfg(test)]
#[path = "tasks_test.rs"]
mod tests;
