//! Reads `OWNER` regularly, so that an outage shows before a client meets it. The leader also ends a removal.

use std::time::{Duration, Instant};

use cluster_core::command::{BucketCommand, Command, Response};
use cluster_core::record::BucketState;
use cluster_core::state;
use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::Store;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two readings while the bucket works.
const OWNER_INTERVAL: Duration = Duration::from_secs(10);

pub struct BucketWatch {
    store: Store,
    checked: Instant,
}

impl BucketWatch {
    pub fn new(store: Store) -> Self {
        Self { store, checked: Instant::now() }
    }
}

impl PeriodicTask for BucketWatch {
    const NAME: &'static str = "bucket_watch";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let (metadata, copies) = (self.store.metadata(), self.store.copies());
        let Some(record) = state::bucket::bucket(&metadata.read_local()?)? else {
            copies.bucket().forget_failures();
            return Ok(());
        };
        let is_drained = metadata.leader() == Some(copies.own_receipt().node)
            && state::bucket::is_drained(&metadata.read_local()?, metadata.applied_log_time()?)?;
        if is_drained && metadata.propose(Command::Bucket(BucketCommand::Remove)).await? == Response::Deleted
        {
            tracing::info!("the bucket was removed: its objects stay");
        }
        if is_drained || record.state == BucketState::Lost {
            return Ok(());
        }
        // The node's report has the failures of both steps.
        if let Ok(bucket) = copies.bucket().clone().connect().await
            && (!bucket.home.is_trusted()
                || bucket.home.failure().is_some()
                || self.checked.elapsed() >= OWNER_INTERVAL)
        {
            _ = bucket.check_owner().await;
            self.checked = Instant::now();
        }
        Ok(())
    }
}
