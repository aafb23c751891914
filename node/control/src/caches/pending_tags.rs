//! Stores the pending tags of cached images whose last layers another node has fetched, for example for a replication.

use std::time::Duration;

use macros::boxed;
use node_core::registry::Registry;
use node_core::tasks::{PeriodicTask, RunsOn, TaskResult};

const POLL_INTERVAL: Duration = Duration::from_secs(3);

pub struct PendingTags {
    registry: Registry,
    /// Log index of the last check.
    checked_index: u64,
}

impl PendingTags {
    pub fn new(registry: Registry) -> Self {
        Self { registry, checked_index: 0 }
    }
}

impl PeriodicTask for PendingTags {
    const NAME: &'static str = "upstream_pending_tags";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let index = self.registry.metadata.applied_index();
        if std::mem::replace(&mut self.checked_index, index) != index {
            self.registry.upstreams.store_complete_tags(&self.registry).await;
        }
        Ok(())
    }
}
