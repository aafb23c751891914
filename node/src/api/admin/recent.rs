//! Keeps the status of the cluster for a short time, so that many open browsers do not mean many requests to other
//! nodes.

use std::sync::Arc;
use std::time::Duration;

use proto::admin::Status;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::api::admin::{AdminRequest, AdminResult, status};

const MAX_AGE: Duration = Duration::from_secs(2);

/// The last status, with the time when it was complete.
#[derive(Default)]
pub(super) struct StatusCache(Mutex<Option<(Instant, Arc<Status>)>>);

impl StatusCache {
    /// Returns the status, at most [`MAX_AGE`] old. The caller must be allowed to see it.
    pub(super) async fn get(&self, request: AdminRequest) -> AdminResult<Arc<Status>> {
        // Other requests wait here, and then get the same status.
        let mut last = self.0.lock().await;
        if let Some((time, status)) = &*last
            && time.elapsed() < MAX_AGE
        {
            return Ok(status.clone());
        }
        let status = Arc::new(status::show(request).await?.0);
        *last = Some((Instant::now(), status.clone()));
        Ok(status)
    }
}
