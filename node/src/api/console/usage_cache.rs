//! Keeps the last usage report for a short time, because computing a report reads the usage of all repositories of a
//! registry.

use control::Control;
use control::Result;
use control::repositories::usage::{self, UsageQuery};
use node_core::auth::actor::Actor;
use std::sync::Arc;
use std::time::Duration;

use proto::admin::usage::Usage;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A report that is computed in less time is not cached.
const MIN_COMPUTE_TIME: Duration = Duration::from_millis(20);
const MAX_AGE: Duration = Duration::from_secs(60);

/// The last slow report. Only one is kept, since it can have 100,000 rows.
#[derive(Default)]
pub(super) struct UsageCache(Mutex<Option<KeptReport>>);

struct KeptReport {
    query: UsageQuery,
    computed: Instant,
    usage: Arc<Usage>,
}

impl UsageCache {
    /// Returns the report for `query`. The caller must be allowed to see it.
    pub(super) async fn get(
        &self,
        control: &Control,
        actor: &Actor,
        query: UsageQuery,
    ) -> Result<Arc<Usage>> {
        // Other requests wait here, so that a node computes one report at a time.
        let mut last = self.0.lock().await;
        if let Some(kept) = &*last
            && kept.query == query
            && kept.computed.elapsed() < MAX_AGE
        {
            return Ok(kept.usage.clone());
        }
        let started = Instant::now();
        let usage = Arc::new(usage::show(control, actor, query.clone()).await?);
        if started.elapsed() >= MIN_COMPUTE_TIME {
            *last = Some(KeptReport { query, computed: Instant::now(), usage: usage.clone() });
        }
        Ok(usage)
    }
}
