//! Lets a task sleep until the state of this node changes.

use tokio::sync::watch;

use crate::storage::LogId;

/// Notices that this node has applied entries or installed a snapshot. See [`super::Metadata::changes`].
#[derive(Debug)]
pub struct StateChanges(pub(super) watch::Receiver<Option<LogId>>);

impl StateChanges {
    /// Waits until the state has changed since the last call returned. Cancel safe.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            // The state is closed, so it never changes again.
            std::future::pending::<()>().await;
        }
    }
}
