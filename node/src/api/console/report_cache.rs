//! Keeps the last report for a short time, because computing one reads all repositories or scans of a registry.

use std::sync::Arc;
use std::time::Duration;

use control::Result;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A report that is computed in less time is not cached.
const MIN_COMPUTE_TIME: Duration = Duration::from_millis(20);
const MAX_AGE: Duration = Duration::from_secs(60);

/// The last slow report, with its query. Only one is kept, since it can have 100,000 rows.
pub(super) struct ReportCache<Q, T>(Mutex<Option<KeptReport<Q, T>>>);

struct KeptReport<Q, T> {
    query: Q,
    computed: Instant,
    report: Arc<T>,
}

impl<Q, T> Default for ReportCache<Q, T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<Q: PartialEq, T> ReportCache<Q, T> {
    /// Returns the report for `query`. The caller must be allowed to see it.
    pub(super) async fn get(&self, query: Q, compute: impl Future<Output = Result<T>>) -> Result<Arc<T>> {
        // Other requests wait here, so that a node computes one report at a time.
        let mut last = self.0.lock().await;
        if let Some(kept) = &*last
            && kept.query == query
            && kept.computed.elapsed() < MAX_AGE
        {
            return Ok(kept.report.clone());
        }
        let started = Instant::now();
        let report = Arc::new(compute.await?);
        if started.elapsed() >= MIN_COMPUTE_TIME {
            *last = Some(KeptReport { query, computed: Instant::now(), report: report.clone() });
        }
        Ok(report)
    }
}
