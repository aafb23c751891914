//! Frees space before leases end, if an operator needs it now.
//!
//! A lease lasts for a day, because a push may take that long. But a client sends the next request of a push at once.
//! So no push is under way in a repository if it has no open upload, and none of its unreferenced blobs was used for
//! [`MAX_PUSH_PAUSE`]. If a client does pause for longer, the registry refuses its manifest because of missing layers,
//! and the client sends them again.
//!
//! The files of a blob stay for an hour after its last use in any case, because its commit could still be applied a
//! second time.

use std::collections::BTreeSet;
use std::time::Duration;

use blobs::BlobCopy;
use cluster_core::command::Response;
use cluster_core::record::{NodeKind, NodeRecord, NodeState};
use cluster_core::state;
use cluster_core::state::blob::{LEASE_MS, STAGING_MS};
use cluster_core::state::collection::{UnusedLink, unused_links};
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use store::propose_all;

use super::{BATCH_SIZE, GarbageCollection, JobError, PAGE_SIZE, release_link};

/// Longest expected time between two requests of a push.
const MAX_PUSH_PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of links that one run removes early. Each takes some 300 bytes of memory.
const MAX_LINKS: usize = 100_000;
/// Maximum number of dropped blobs whose files are awaited. Nodes delete files in the order of the drops, so the last
/// ones are enough.
const MAX_AWAITED: usize = 1000;
/// Longest wait until the files are deleted.
const FILES_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two requests to the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Adds a dropped blob to the list, which keeps at least the last [`MAX_AWAITED`].
pub(super) fn record_dropped(
    dropped: &mut Vec<BlobCopy>,
    (digest, generation, size): (Digest, UploadId, u64),
) {
    if dropped.len() == 2 * MAX_AWAITED {
        dropped.drain(..MAX_AWAITED);
    }
    // The request asks only for whole files, which needs no root hash.
    dropped.push(BlobCopy { digest, size, generation, pieces_root: [0; 32] });
}

impl GarbageCollection<'_> {
    /// Removes links before their leases end, unless a push may need them. Returns the number, and a note for the
    /// summary about links that stay.
    pub(super) async fn release_early(&self) -> Result<(u64, String), JobError> {
        let metadata = self.store.metadata();
        let started_ms = state::log_time(&metadata.read_local()?)?;
        let candidates = self.unused_links()?;
        if candidates.is_empty() {
            return Ok((0, String::new()));
        }
        tokio::time::sleep(MAX_PUSH_PAUSE).await;
        // Repositories to which a client may be pushing now.
        let Some(mut busy) = self.repositories_with_uploads().await? else {
            let text = ", blobs of the last 24 hours kept because a node did not report its uploads";
            return Ok((0, text.to_owned()));
        };
        let is_used = |link: &UnusedLink| link.lease_until_ms > started_ms.saturating_add(LEASE_MS);
        busy.extend(
            self.unused_links()?.iter().filter(|link| is_used(link)).map(|link| link.repository.to_string()),
        );
        let is_busy = |link: &UnusedLink| busy.contains(&link.repository.to_string());
        let (kept, free): (Vec<_>, Vec<_>) = candidates.into_iter().partition(is_busy);
        let mut released = 0;
        for batch in free.chunks(BATCH_SIZE) {
            let responses = propose_all(metadata, batch.iter().map(release_link)).await?;
            released += responses.iter().filter(|response| **response == Response::Unlinked).count() as u64;
        }
        let mut note = String::new();
        if let Some(link) = kept.first() {
            note =
                format!(", blobs kept for pushes under way: {}, such as in {}", kept.len(), link.repository);
        }
        let is_recent = |link: &&UnusedLink| link.lease_until_ms + STAGING_MS > started_ms + LEASE_MS;
        let recent = free.iter().filter(is_recent).count();
        if recent > 0 {
            note += &format!(", blobs used within the last hour, which an hourly run will drop: {recent}");
        }
        Ok((released, note))
    }

    /// Returns all unused links, even if their leases have not ended.
    fn unused_links(&self) -> Result<Vec<UnusedLink>, JobError> {
        let reader = self.store.metadata().read_local()?;
        let (mut links, mut from) = (Vec::new(), None);
        while links.len() < MAX_LINKS {
            let page = tokio::task::block_in_place(|| unused_links(&reader, from, PAGE_SIZE, u64::MAX))?;
            links.extend(page.unused);
            match page.next {
                None => break,
                next => from = next,
            }
        }
        Ok(links)
    }

    /// Returns the repositories with open uploads, or `None` if a node that may have uploads does not respond.
    async fn repositories_with_uploads(&self) -> Result<Option<BTreeSet<String>>, JobError> {
        let nodes = state::node::nodes(&self.store.metadata().read_local()?)?;
        // Edges forward uploads to full nodes.
        let may_have_uploads =
            |node: &NodeRecord| node.kind == NodeKind::Full && node.state != NodeState::Lost;
        let nodes = nodes.into_iter().filter(|(_, node)| may_have_uploads(node)).map(|(id, _)| id);
        Ok(self.holdings.repositories_with_uploads(&nodes.collect::<Vec<_>>()).await)
    }

    /// Waits until all nodes have deleted the files of the dropped blobs. Returns a note about this for the summary.
    pub(super) async fn wait_for_files(&self, dropped: &[BlobCopy]) -> Result<String, JobError> {
        let awaited = &dropped[dropped.len().saturating_sub(MAX_AWAITED)..];
        if awaited.is_empty() {
            return Ok(String::new());
        }
        let nodes = state::node::nodes(&self.store.metadata().read_local()?)?;
        let nodes: Vec<NodeId> = nodes.into_iter().map(|(id, _)| id).collect();
        let started = tokio::time::Instant::now();
        loop {
            let held_bytes = self.holdings.held_bytes(&nodes, awaited).await;
            let has_deleted_all = |node: &NodeId| {
                held_bytes.get(node).is_some_and(|blobs| blobs.iter().all(|bytes| *bytes == 0))
            };
            let Some(node) = nodes.iter().find(|node| !has_deleted_all(node)) else {
                return Ok(", all nodes have removed the files".to_owned());
            };
            if started.elapsed() > FILES_TIMEOUT {
                return Ok(format!(", node {node} has not removed its files yet"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
