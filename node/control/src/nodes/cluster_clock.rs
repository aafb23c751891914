//! Keeps the cluster's time, and warns if this node's clock differs from it.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Metadata, ReadError};
use macros::boxed;
use member::authority::edge::Edge;
use runtime::cluster_clock::ClusterClock;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A larger difference between the clocks is logged as a warning.
const MAX_DIFFERENCE_SECONDS: u64 = 20;

pub struct ClusterClockUpdater {
    metadata: Metadata,
    clock: Arc<ClusterClock>,
    edge: Option<Edge>,
    /// Log time at the last update.
    last_ms: u64,
    is_wrong: bool,
}

impl PeriodicTask for ClusterClockUpdater {
    const NAME: &'static str = "cluster_clock";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        if self.edge.as_ref().is_some_and(Edge::is_following) {
            POLL_INTERVAL
        } else {
            self.metadata.poll_interval(POLL_INTERVAL)
        }
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let updated = self.update().await;
        let seconds_ahead = self.clock.seconds_ahead();
        let is_wrong = seconds_ahead.unsigned_abs() > MAX_DIFFERENCE_SECONDS;
        match (std::mem::replace(&mut self.is_wrong, is_wrong), is_wrong) {
            (false, true) => tracing::warn!(
                seconds_ahead,
                "the clock of this node differs from the cluster's time: see `shoal status`"
            ),
            (true, false) => tracing::info!("the clock of this node agrees with the cluster's time again"),
            _ => {}
        }
        match updated {
            // The readiness check reports a missing leader.
            Ok(()) | Err(ReadError::Unavailable(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl ClusterClockUpdater {
    pub fn new(metadata: Metadata, clock: Arc<ClusterClock>, edge: Option<Edge>) -> Self {
        // The log time at the start can be old. It shows the current time only once it has advanced.
        let last_ms = metadata.applied_log_time().unwrap_or_default();
        Self { metadata, clock, edge, last_ms, is_wrong: false }
    }

    /// Sets the clock if the log time has advanced. After a jump of this node's clock, asks the cluster for its time.
    async fn update(&mut self) -> Result<(), ReadError> {
        if self.clock.has_jumped() {
            if !self.metadata.has_leader().await || self.metadata.tick().await.is_err() {
                self.clock.follow_wall_clock();
                return Ok(());
            }
        } else if self.metadata.applied_log_time()? == self.last_ms {
            return Ok(());
        }
        // A node that was cut off first applies old entries.
        if !self.edge.as_ref().is_some_and(Edge::is_following) {
            self.metadata.wait_until_current().await?;
        }
        self.last_ms = self.metadata.applied_log_time()?;
        self.clock.set(self.last_ms);
        Ok(())
    }
}
