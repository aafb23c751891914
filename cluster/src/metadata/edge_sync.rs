//! Keeps an edge up to date.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::Metadata;
use crate::raft::FetchEntriesError;
use crate::raft::transport::Member;

impl Metadata {
    /// Replaces the file of the state by one without remains of deleted values. Blocks, and no entry is applied
    /// meanwhile.
    pub fn rewrite_state_file(&self) -> Result<(), crate::storage::StorageError> {
        self.inner.state.rewrite_file()
    }

    /// Fetches the committed entries that this edge lacks from `source` and applies them. If there are none, waits up
    /// to a second for new ones. Returns within twice the timeout. Dropping the future is safe, but received entries
    /// may still be applied.
    pub fn fetch_entries<'a>(
        &'a self,
        source: &'a Member,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), FetchEntriesError>> {
        async move {
            let group = &self.inner.group;
            self.inner.raft_handler.fetch_entries(&group.raft, &group.transport, source, timeout).await
        }
        .boxed()
    }
}
