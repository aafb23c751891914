//! Copies of a new blob on other nodes, made before the blob is committed.
//!
//! Copies are pulled: a node that gets a copy request fetches the bytes from the node that sent the request. It checks
//! each leaf (the bytes under one hash of the piece list), syncs file and directory, and replies with a receipt. If the
//! blob is never committed, the janitor (a job of each node) removes the copy like any other staged file.

use std::sync::Arc;
use std::time::Duration;

use blobs::{BlobCopy, BlobError, BlobStore, IncomingCopy, Reader};
use bytes::Bytes;
use cluster::Metadata;
use cluster_core::command::Receipt;
use cluster_core::plan::copy_requests::CopyRequests;
use cluster_core::plan::placement::{self, Candidate};
use cluster_core::record::{LayoutRecord, NodeKind, NodeState};
use cluster_core::state;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use macros::boxed;
use member::address_book::AddressBook;
use peer::{Peers, Protocol};
use prost::Message as _;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::wire::peer::copy_reply::Outcome;
use proto::wire::peer::{CopyReply, CopyRequest};
use tokio::time::Instant;

use crate::bucket::HomeBucket;
use crate::exchange::{Fetches, StoreSink};

/// Version of the requests that this release sends and accepts.
pub(super) const VERSION: u32 = 1;
/// Timeout for copying an empty blob. It grows with the blob's size, see [`MIN_BYTES_PER_SECOND`].
const BASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest blob whose piece list is sent with the request, in bytes. The list has 32 bytes for each 256 KiB and must
/// fit into a request.
const MAX_SIZE_WITH_PIECE_LIST: u64 = 8 << 30;
/// Time after which another home gets the request too. It grows with the blob's size, see
/// [`EXPECTED_BYTES_PER_SECOND`].
const HEDGE_DELAY: Duration = Duration::from_millis(300);
/// Time between two checks whether any other node still has the blob.
const HOLDER_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Speed of a usual copy, in bytes per second. If a copy takes longer, another home gets the request too.
const EXPECTED_BYTES_PER_SECOND: u64 = 32 << 20;
/// Speed below which a request is given up, in bytes per second.
const MIN_BYTES_PER_SECOND: u64 = 4 << 20;
/// Value of the staging deadline in requests for a committed blob, which has no deadline.
pub(super) const NO_STAGING_DEADLINE: u64 = u64::MAX;

/// Nodes that may store a pushed blob.
pub(super) struct Candidates {
    layout: LayoutRecord,
    /// This node, if it is one of them.
    pub own: Option<Candidate>,
    /// The blob's homes come first.
    pub others: Vec<Candidate>,
}

/// Requests copies from other nodes, and makes the copies that they request from this node. Clones share its state.
#[derive(Clone)]
pub struct CopyService {
    pub peers: Peers,
    pub address_book: AddressBook,
    pub metadata: Metadata,
    pub blobs: BlobStore,
    pub fetches: Fetches,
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

    /// Collects the receipts that make `copy` safe. It is staged here.
    ///
    /// The first receipt is this node's own, unless it stores no copies because it is an edge or being drained. Returns
    /// too few receipts if no more arrive in time. Cancel safe: the other nodes may still finish their copies.
    #[boxed]
    pub async fn collect_receipts(&self, copy: &BlobCopy, staging_deadline_ms: u64) -> Vec<Receipt> {
        let Some(Candidates { layout, own, mut others }) = self.candidates(&copy.digest) else {
            return Vec::new();
        };
        let mut receipts: Vec<Receipt> = own.iter().map(|_| self.own_receipt()).collect();
        // The target of the speculative copy has most of the bytes already, so it gets the first request.
        if let Some(ahead) = self.speculative_target(copy.generation, copy.size) {
            others.sort_by_key(|other| other.node != ahead);
        }
        let (mut plan, mut requests) = (CopyRequests::new(&layout, own, others), FuturesUnordered::new());
        let limit = Instant::now() + timeout_for(copy.size);
        let hedge_delay = HEDGE_DELAY + Duration::from_secs(copy.size / EXPECTED_BYTES_PER_SECOND);
        while !plan.is_done() {
            while let Some(node) = plan.next_node() {
                requests
                    .push(async move { (node, self.request_copy(node, copy, staging_deadline_ms).await) });
            }
            let hedge = limit.min(Instant::now() + hedge_delay);
            match tokio::time::timeout_at(hedge, requests.next()).await {
                Ok(Some((node, Some(receipt)))) => {
                    plan.stored(node);
                    receipts.push(receipt);
                }
                Ok(Some((node, None))) => plan.failed(node),
                Ok(None) => break,
                Err(_) if hedge == limit => break,
                Err(_) => {
                    plan.hedge();
                    if let Ok(reader) = self.metadata.read_local()
                        && let Ok(Some(layout)) = state::node::layout(&reader)
                    {
                        plan.set_layout(&layout);
                    }
                }
            }
        }
        receipts
    }

    /// Returns the receipt of `node` for a complete, synced copy. If the node has no copy, it makes one. After a
    /// timeout, the bytes fetched so far stay for the next attempt.
    #[boxed]
    pub async fn ensure_copy(&self, node: NodeId, copy: &BlobCopy) -> Option<Receipt> {
        if node == self.address_book.this_node() {
            let fetched = tokio::time::timeout(timeout_for(copy.size), self.fetch(copy, Bytes::new())).await;
            return matches!(fetched, Ok(Ok(()))).then(|| self.own_receipt());
        }
        self.request_copy(node, copy, NO_STAGING_DEADLINE).await
    }

    /// Returns the piece list of a copy on this node, if it is short enough for a request.
    async fn piece_list(&self, copy: &BlobCopy) -> Option<Vec<u8>> {
        if copy.size > MAX_SIZE_WITH_PIECE_LIST {
            return None;
        }
        let reader = self.blobs.open_cached(copy).await.ok()??;
        Some(reader.piece_list())
    }

    /// `None`: the state cannot be read, or does not have this node yet.
    pub(super) fn candidates(&self, digest: &Digest) -> Option<Candidates> {
        let (reader, this) = (self.metadata.read_local().ok()?, self.address_book.this_node());
        let own = state::node::node(&reader, this).ok()??;
        let homes = placement::candidates(&state::node::home_candidates(&reader).ok()?);
        // A node that is being drained gets no new copies. Otherwise it would never become empty.
        let is_drained = own.state == NodeState::Draining && !homes.is_empty();
        let counts = own.can_keep_copies() && own.incarnation == self.incarnation && !is_drained;
        let others = placement::homes(digest, &homes, homes.len()).into_iter().filter(|node| *node != this);
        Some(Candidates {
            layout: state::node::layout(&reader).ok()?.unwrap_or_default(),
            own: counts.then(|| placement::candidate(this, &own)),
            others: others.filter_map(|node| homes.iter().find(|home| home.node == node).cloned()).collect(),
        })
    }

    async fn request_copy(&self, node: NodeId, copy: &BlobCopy, staging_deadline_ms: u64) -> Option<Receipt> {
        let request = CopyRequest {
            version: VERSION,
            digest: copy.digest.to_bytes(),
            size: copy.size,
            generation: copy.generation.to_bytes().to_vec(),
            pieces_root: copy.pieces_root.to_vec(),
            from: self.address_book.this_node().get(),
            staging_deadline_ms,
            pieces: self.piece_list(copy).await.unwrap_or_default(),
        };
        let address = self.address_book.address(node)?;
        let result =
            self.peers.call(&address, Protocol::Copy, request.encode_to_vec(), timeout_for(copy.size)).await;
        let reply = match result {
            Ok(reply) => CopyReply::decode(reply.as_slice()).ok()?,
            Err(error) => {
                tracing::warn!(node.id = %node, digest = %copy.digest, %error, "copy request failed");
                return None;
            }
        };
        match reply.outcome? {
            Outcome::Receipt(receipt) => {
                // Receipts for another blob or from another node are ignored.
                let is_right = receipt.digest == copy.digest.to_bytes()
                    && receipt.generation == copy.generation.to_bytes()
                    && receipt.size == copy.size
                    && receipt.node == node.get();
                is_right.then_some(Receipt { node, incarnation: receipt.incarnation })
            }
            Outcome::Refused(refused) => {
                tracing::warn!(node.id = %node, digest = %copy.digest, reason = refused.reason, "copy request refused");
                None
            }
        }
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

fn timeout_for(size: u64) -> Duration {
    BASE_TIMEOUT + Duration::from_secs(size / MIN_BYTES_PER_SECOND)
}
