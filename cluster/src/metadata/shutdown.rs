//! Stops the Raft node and its tasks.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::{Inner, Metadata};
use crate::environment;

impl Metadata {
    /// Stops the Raft node of this process. From now on, commands and reads fail. A leader transfers its leadership
    /// first. The files are closed when the last clone and the last reader are dropped. Not cancel safe.
    ///
    /// Returns whether everything stopped within `timeout`. If not, the rest is abandoned. No acknowledged write is
    /// lost either way.
    pub fn shutdown(&self, timeout: Duration) -> BoxFuture<'_, bool> {
        async move {
            self.inner.stop.cancel();
            self.inner.state.space().stop_waiting();
            let stopping = async {
                join(&self.inner.tasks).await;
                self.inner.group.transfer_leadership(None).await;
                let raft = self.inner.group.raft.shutdown().await;
                self.inner.monitors.lock().await.shutdown().await;
                let state = self.inner.state.clone();
                // The log has everything that the state's file lacks. This sync only speeds up the next start.
                let synced = environment::blocking(move || state.sync()).await;
                raft.is_ok() && matches!(synced, Ok(Ok(())))
            };
            tokio::time::timeout(timeout, stopping).await.unwrap_or(false)
        }
        .boxed()
    }
}

impl Drop for Inner {
    /// Ends all waits for disk space, which would keep the process from exiting. Needed because a start that fails may
    /// not call [`Metadata::shutdown`].
    fn drop(&mut self) {
        self.state.space().stop_waiting();
    }
}

async fn join(tasks: &Mutex<JoinSet<()>>) {
    let mut tasks = tasks.lock().await;
    while tasks.join_next().await.is_some() {}
}
