//! Keeps an edge up to date.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use proto::identity::NodeId;
use tokio::time::Instant;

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
    /// to `wait` for new ones. Returns within twice the timeout. Dropping the future is safe, but received entries
    /// may still be applied.
    pub fn fetch_entries<'a>(
        &'a self,
        source: &'a Member,
        wait: Duration,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), FetchEntriesError>> {
        async move {
            let group = &self.inner.group;
            self.inner.raft_handler.fetch_entries(&group.raft, &group.transport, source, wait, timeout).await
        }
        .boxed()
    }

    /// Returns the full node that this edge follows now.
    pub fn followed_node(&self) -> Option<NodeId> {
        self.inner.group.transport.edge_contact.source()
    }

    /// Returns the last time at which a reply with entries has shown the state of this edge to be current.
    pub fn confirmed_at(&self) -> Option<Instant> {
        self.inner.group.transport.edge_contact.confirmed_at()
    }

    /// Returns the node to which this edge passes requests: the one that it follows, or else the leader.
    pub fn gateway(&self) -> Option<NodeId> {
        self.inner.group.transport.edge_contact.relay().or_else(|| self.leader())
    }

    /// Returns the time that the link of this edge adds to its time limits now. Zero at a full node.
    pub fn extra_time(&self) -> Duration {
        self.inner.group.extra_time()
    }
}
