//! Keeps the cluster's time, and warns if this node's clock differs from it.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Metadata, ReadError};
use node_core::auth::cluster_clock::ClusterClock;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A larger difference between the clocks is logged as a warning. Nodes of older releases refuse tokens if the
/// difference reaches a minute.
const MAX_DIFFERENCE_SECONDS: u64 = 20;

pub(crate) struct ClusterClockUpdater {
    pub(crate) metadata: Metadata,
    pub(crate) clock: Arc<ClusterClock>,
}

impl ClusterClockUpdater {
    /// Runs until `stop`. Cancel-safe.
    pub(crate) async fn run(self, stop: CancellationToken) {
        // The log time at the start can be old. It shows the current time only once it has advanced.
        let mut last_ms = self.metadata.applied_log_time().unwrap_or_default();
        let mut is_wrong = false;
        let pause = || tokio::time::sleep(self.metadata.poll_interval(POLL_INTERVAL));
        while stop.run_until_cancelled(pause()).await.is_some() {
            if let Some(Ok(log_ms)) = stop.run_until_cancelled(self.update(last_ms)).await {
                last_ms = log_ms;
            }
            let seconds_ahead = self.clock.seconds_ahead();
            let was_wrong =
                std::mem::replace(&mut is_wrong, seconds_ahead.unsigned_abs() > MAX_DIFFERENCE_SECONDS);
            match (was_wrong, is_wrong) {
                (false, true) => tracing::warn!(
                    seconds_ahead,
                    "the clocks of this node and of the leader differ: set the clocks of all nodes by NTP"
                ),
                (true, false) => {
                    tracing::info!("the clock of this node agrees with the cluster's time again")
                }
                _ => {}
            }
        }
    }

    /// Sets the clock if the log time has advanced since `last_ms`. Returns the newest log time.
    async fn update(&self, last_ms: u64) -> Result<u64, ReadError> {
        if self.metadata.applied_log_time()? == last_ms {
            return Ok(last_ms);
        }
        // A node that was cut off first applies old entries.
        self.metadata.wait_until_current().await?;
        let log_ms = self.metadata.applied_log_time()?;
        self.clock.set(log_ms);
        Ok(log_ms)
    }
}
