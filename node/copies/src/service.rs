//! The handle for copies of blobs between nodes, and fetches to this node. `copy_requests` asks other nodes for
//! copies, and `copies_server` answers them.

use std::sync::Arc;
use std::time::Duration;

use blobs::{BlobCopy, BlobError, BlobStore, IncomingCopy, Reader};
use bytes::Bytes;
use cluster::Metadata;
use cluster_core::command::Receipt;
use cluster_core::record::NodeKind;
use cluster_core::state;
use macros::boxed;
use member::address_book::AddressBook;
use peer::Peers;
use proto::identity::NodeId;

use crate::bucket::HomeBucket;
use crate::exchange::{Fetches, StoreSink};
use crate::push_traffic::PushTraffic;

/// Time between two checks whether any other node still has the blob.
const HOLDER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Requests copies from other nodes, and makes the copies that they request from this node. Clones share its state.
#[derive(Clone)]
pub struct CopyService {
    pub peers: Peers,
    pub address_book: AddressBook,
    pub metadata: Metadata,
    pub blobs: BlobStore,
    pub fetches: Fetches,
    pub pushes: Arc<PushTraffic>,
    /// Incarnation of this process.
    pub incarnation: u64,
}

impl CopyService {
    /// Returns a clone whose fetches have priority, because a client waits for them.
    pub fn with_priority(&self) -> Self {
        Self { fetches: self.fetches.with_priority(), ..self.clone() }
    }

    pub fn bucket(&self) -> &Arc<HomeBucket> {
        &self.fetches.connect().bucket
    }

    /// Returns this node's receipt for a copy that is synced here.
    pub fn own_receipt(&self) -> Receipt {
        Receipt { node: self.address_book.this_node(), incarnation: self.incarnation }
    }

    /// Whether `node` is an edge. Edges pass uploads on and own no blobs, so other nodes copy nothing from them.
    pub(super) fn is_edge(&self, node: NodeId) -> bool {
        let record =
            self.metadata.read_local().ok().and_then(|reader| state::node::node(&reader, node).ok()?);
        record.is_some_and(|record| record.kind == NodeKind::Edge)
    }

    /// Fetches `copy` from other nodes, unless this node has all of it. Durable when it returns.
    ///
    /// Parallel calls for the same copy share one fetch. Cancel safe: the bytes fetched so far stay for the next
    /// attempt. `pieces` is the piece list, if the request contained it; a wrong one is ignored.
    #[boxed]
    pub async fn fetch(&self, copy: &BlobCopy, pieces: Bytes) -> Result<(), CopyError> {
        if self.blobs.open_cached(copy).await?.is_some() {
            return Ok(());
        }
        let Some(incoming) = self.receive_if_missing(copy).await? else { return Ok(()) };
        if !pieces.is_empty() {
            match incoming.put_list(pieces).await {
                Err(BlobError::WrongPiece) | Ok(()) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let fetch = self.fetches.fetch(*copy, StoreSink(incoming));
        tokio::select! {
            done = fetch.done() => Ok(done?),
            () = self.wait_until_unavailable(copy) => Err(BlobError::Missing.into()),
        }
    }

    /// Begins to receive a copy that this node has just lacked. `None`: an earlier fetch has ended since.
    pub(super) async fn receive_if_missing(
        &self,
        copy: &BlobCopy,
    ) -> Result<Option<IncomingCopy>, BlobError> {
        let incoming = self.blobs.receive(*copy).await?;
        Ok(self.blobs.open_cached(copy).await?.is_none().then_some(incoming))
    }

    /// Opens a blob, after fetching it to this node's disk if necessary. With `is_read_once`, a blob of the bucket that
    /// was not here is the first to be evicted.
    #[boxed]
    pub async fn fetch_and_open(&self, copy: &BlobCopy, is_read_once: bool) -> Result<Reader, CopyError> {
        if let Some(reader) = self.blobs.open_cached(copy).await? {
            return Ok(reader);
        }
        let bucket = self.bucket();
        let _hold = bucket.uses.hold(copy.digest);
        if is_read_once && bucket.has(copy) {
            bucket.uses.update(copy.digest, |download| download.is_for_job = true);
        }
        self.fetch(copy, Bytes::new()).await?;
        // Only a full disk evicts a held copy.
        Ok(self.blobs.open_cached(copy).await?.ok_or(BlobError::Full)?)
    }

    /// Waits until the record of `copy` names no other source; forever if there is no record. Without this check, nodes
    /// that have lost their copies and fetch from each other would wait forever.
    #[boxed]
    pub async fn wait_until_unavailable(&self, copy: &BlobCopy) {
        let this = self.address_book.this_node();
        let is_nowhere = || {
            let record = state::blob::blob(&self.metadata.read_local().ok()?, &copy.digest).ok()??;
            Some(record.generation == copy.generation && !record.copies.has_source_for(this))
        };
        // Usually the bytes arrive first, and this check never runs.
        tokio::time::sleep(HOLDER_POLL_INTERVAL).await;
        while is_nowhere() != Some(true) {
            tokio::time::sleep(HOLDER_POLL_INTERVAL).await;
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// This node cannot store the copy.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// Other nodes did not send the blob.
    #[error(transparent)]
    Fetch(#[from] peer::exchange::FetchError),
}
