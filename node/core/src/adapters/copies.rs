//! Copies of a new blob on other nodes, made before the blob is committed.
//!
//! Copies are pulled: a node that gets a copy request fetches the bytes from the node that sent the request. It checks
//! each leaf (the bytes under one hash of the piece list), syncs file and directory, and replies with a receipt. If the
//! blob is never committed, the janitor (a job of each node) removes the copy like any other staged file.

use std::time::Duration;

use blobs::{BlobCopy, BlobError, BlobStore};
use bytes::Bytes;
use cluster::Metadata;
use cluster_core::command::Receipt;
use cluster_core::plan::placement;
use cluster_core::record::{NodeKind, NodeState};
use cluster_core::state;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use macros::boxed;
use peer::{Peers, Protocol};
use prost::Message as _;
use proto::digest::Digest;
use proto::identity::{NodeId, Zone};
use proto::wire::peer::{CopyReply, CopyRequest, copy_reply::Outcome};
use tokio::time::Instant;

use super::address_book::AddressBook;
use super::exchange::{Fetches, StoreSink};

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

    /// Returns this node's receipt for a copy that is synced here.
    pub fn own_receipt(&self) -> Receipt {
        Receipt { node: self.address_book.this_node(), incarnation: self.incarnation }
    }

    /// Collects `wanted` receipts for `copy`, which is staged here.
    ///
    /// The first receipt is this node's own, unless it stores no copies because it is an edge or being drained. The
    /// others come from different zones, as far as possible. Returns fewer receipts if no more arrive in time. Cancel
    /// safe: the other nodes may still finish their copies.
    #[boxed]
    pub async fn collect_receipts(
        &self,
        copy: &BlobCopy,
        wanted: usize,
        staging_deadline_ms: u64,
    ) -> Vec<Receipt> {
        let (own_zone, mut waiting) = self.candidates(&copy.digest);
        let mut receipts: Vec<Receipt> = own_zone.iter().map(|_| self.own_receipt()).collect();
        let mut zones: Vec<Zone> = own_zone.into_iter().collect();
        // The target of the speculative copy has most of the bytes already, so it gets the first request.
        if let Some(ahead) = self.speculative_target(copy.generation, copy.size) {
            waiting.retain(|other| *other != ahead);
            waiting.insert(0, ahead);
        }
        let mut requests = FuturesUnordered::new();
        let limit = Instant::now() + timeout_for(copy.size);
        let mut hedges = 0;
        while receipts.len() < wanted {
            // Zones without a copy come first. Within each group the order is that of placement, so homes come first.
            while receipts.len() + requests.len() < wanted + hedges && !waiting.is_empty() {
                let place = waiting.iter().position(|(_, zone)| !zones.contains(zone)).unwrap_or(0);
                let (node, zone) = waiting.remove(place);
                zones.push(zone.clone());
                requests
                    .push(async move { (zone, self.request_copy(node, copy, staging_deadline_ms).await) });
            }
            let soon =
                Instant::now() + HEDGE_DELAY + Duration::from_secs(copy.size / EXPECTED_BYTES_PER_SECOND);
            let hedge = if waiting.is_empty() { limit } else { limit.min(soon) };
            match tokio::time::timeout_at(hedge, requests.next()).await {
                Ok(Some((_, Some(receipt)))) => receipts.push(receipt),
                Ok(Some((zone, None))) => remove_one(&mut zones, &zone),
                Ok(None) => break,
                Err(_) if hedge == limit => break,
                // Requests one copy more than needed. An extra copy does no harm.
                Err(_) => hedges += 1,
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

    /// Returns this node's zone if this node may store the blob, and the other nodes that may, its homes first.
    pub(super) fn candidates(&self, digest: &Digest) -> (Option<Zone>, Vec<(NodeId, Zone)>) {
        let read = || {
            let reader = self.metadata.read_local().ok()?;
            let own = state::node::node(&reader, self.address_book.this_node()).ok()??;
            let homes = state::node::home_candidates(&reader).ok()?;
            // A node that is being drained gets no new copies. Otherwise it would never become empty.
            let is_drained = own.state == NodeState::Draining && !homes.is_empty();
            let counts = own.can_keep_copies() && own.incarnation == self.incarnation && !is_drained;
            Some((counts.then_some(own.zone), homes))
        };
        let Some((own_zone, homes)) = read() else { return (None, Vec::new()) };
        let order = placement::homes(digest, &placement::candidates(&homes), homes.len());
        let others = order.into_iter().filter(|node| *node != self.address_book.this_node());
        let zone =
            |node: NodeId| homes.iter().find(|(home, _)| *home == node).map(|(_, home)| home.zone.clone());
        (own_zone, others.filter_map(|node| Some((node, zone(node)?))).collect())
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
        let incoming = self.blobs.receive(*copy).await?;
        // An earlier fetch may have ended since the first check.
        if self.blobs.open_cached(copy).await?.is_some() {
            return Ok(());
        }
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

    /// Waits until the record of `copy` names no other node; forever if there is no record. Without this check, nodes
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

/// Removes one entry for `zone`. Further ones stay, because they are for other copies in that zone.
fn remove_one(zones: &mut Vec<Zone>, zone: &Zone) {
    if let Some(index) = zones.iter().position(|known| known == zone) {
        zones.swap_remove(index);
    }
}

fn timeout_for(size: u64) -> Duration {
    BASE_TIMEOUT + Duration::from_secs(size / MIN_BYTES_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_copy_does_not_hide_other_copies_in_its_zone() {
        let [a, b]: [Zone; 2] = ["a", "b"].map(|zone| zone.parse().unwrap());
        let mut zones = vec![a.clone(), b.clone(), a.clone()];
        remove_one(&mut zones, &a);
        assert_eq!(zones.iter().filter(|zone| **zone == a).count(), 1);
        remove_one(&mut zones, &a);
        assert_eq!(zones.len(), 1);
        remove_one(&mut zones, &a);
        assert_eq!(zones, [b]);
    }
}
