//! Finds out how many bytes of given blobs each node has on disk, and for which repositories nodes have open uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use blobs::{BlobCopy, BlobStore, LEAF_SIZE};
use futures::future::join_all;
use futures::{StreamExt, stream};
use macros::boxed;
use peer::{ConnectionClass, Protocol};
use prost::Message as _;
use proto::identity::NodeId;
use proto::wire::peer::{HeldBlob, HoldingsReply, HoldingsRequest};

use crate::copies_server::parse_copy;
use crate::exchange::{Holders, received_leaves};

/// Version of the messages that this release sends and accepts.
const VERSION: u32 = 1;
/// Maximum time for a node to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of nodes that are asked at a time, and the time after which no more are.
const MAX_CONCURRENT_CALLS: usize = 64;
const TOTAL_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of blobs in one request.
const MAX_BLOBS: usize = 1000;

/// Sends and answers requests about held bytes and open uploads. Clones share its state.
#[derive(Clone)]
pub struct HoldingsService {
    pub holders: Holders,
    pub blobs: BlobStore,
}

impl HoldingsService {
    /// Answers requests of other nodes from now on.
    pub fn serve(&self) {
        let holdings = self.clone();
        self.holders.peers.serve(Protocol::Holdings, move |_, message| {
            let holdings = holdings.clone();
            async move { Some(holdings.handle(&message).await?.encode_to_vec()) }
        });
    }

    /// Returns for each node how many bytes of each of `copies` it has. Nodes that do not reply within two seconds, or
    /// four for edges, are missing from the result. Cancel safe.
    #[boxed]
    pub async fn held_bytes(&self, nodes: &[NodeId], copies: &[BlobCopy]) -> BTreeMap<NodeId, Vec<u64>> {
        let replies = stream::iter(nodes.to_vec())
            .map(|node| async move { Some((node, self.held_bytes_at(node, copies).await?)) });
        let replies =
            replies.buffer_unordered(MAX_CONCURRENT_CALLS).take_until(tokio::time::sleep(TOTAL_TIMEOUT));
        replies.filter_map(std::future::ready).collect().await
    }

    /// Returns the repositories for which one of `nodes` has open uploads, as `account/region/name`. `None`: a node did
    /// not reply. Cancel safe.
    #[boxed]
    pub async fn repositories_with_uploads(&self, nodes: &[NodeId]) -> Option<BTreeSet<String>> {
        let replies = nodes.iter().map(|node| async move {
            if *node == self.holders.address_book.this_node() {
                return Some(self.blobs.repositories_with_uploads());
            }
            let request = HoldingsRequest { version: VERSION, with_uploads: true, ..Default::default() };
            Some(self.call(*node, &request).await?.repositories_with_uploads.into_iter().collect())
        });
        let all: Option<Vec<BTreeSet<String>>> = join_all(replies).await.into_iter().collect();
        Some(all?.into_iter().flatten().collect())
    }

    async fn held_bytes_at(&self, node: NodeId, copies: &[BlobCopy]) -> Option<Vec<u64>> {
        let mut all = Vec::with_capacity(copies.len());
        if node == self.holders.address_book.this_node() {
            for copy in copies {
                all.push(held_bytes_here(&self.blobs, copy).await);
            }
            return Some(all);
        }
        for some in copies.chunks(MAX_BLOBS) {
            let blob = |copy: &BlobCopy| HeldBlob {
                digest: copy.digest.to_bytes(),
                generation: copy.generation.to_bytes().to_vec(),
                size: copy.size,
                pieces_root: copy.pieces_root.to_vec(),
            };
            let request = HoldingsRequest {
                version: VERSION,
                blobs: some.iter().map(blob).collect(),
                ..Default::default()
            };
            let reply = self.call_or_forward(node, request).await?;
            if reply.bytes.len() != some.len() {
                return None;
            }
            all.extend(reply.bytes);
        }
        Some(all)
    }

    /// Sends a request to `node`. If this node has no connection to an edge, a full node that is connected to it passes the request
    /// on.
    async fn call_or_forward(&self, node: NodeId, mut request: HoldingsRequest) -> Option<HoldingsReply> {
        let (members, key) = (self.holders.metadata.members(), self.holders.address_book.key(node)?);
        let is_edge = members.borrow().edges.contains(&node);
        if !is_edge || self.holders.peers.is_connected(ConnectionClass::Control, &key) {
            return self.call(node, &request).await;
        }
        let direct = request.clone();
        request.edge = node.get();
        let this = self.holders.address_book.this_node();
        let full: Vec<NodeId> = {
            let present = members.borrow();
            present
                .members
                .keys()
                .copied()
                .filter(|other| *other != this && !present.edges.contains(other))
                .collect()
        };
        match join_all(full.into_iter().map(|other| self.call(other, &request)))
            .await
            .into_iter()
            .flatten()
            .next()
        {
            None => self.call(node, &direct).await,
            reply => reply,
        }
    }

    async fn call(&self, node: NodeId, request: &HoldingsRequest) -> Option<HoldingsReply> {
        let address = self.holders.address_book.address(node)?;
        let call =
            self.holders.peers.call(&address, Protocol::Holdings, request.encode_to_vec(), REPLY_TIMEOUT);
        HoldingsReply::decode(call.await.ok()?.as_slice()).ok()
    }

    /// Handles a request. `None`: the request is invalid, or is for an edge that is not connected to this node.
    async fn handle(&self, message: &[u8]) -> Option<HoldingsReply> {
        let mut request = HoldingsRequest::decode(message).ok()?;
        if request.version != VERSION || request.blobs.len() > MAX_BLOBS {
            return None;
        }
        if let Some(edge) = NodeId::new(std::mem::take(&mut request.edge)) {
            let address = self.holders.address_book.address(edge)?;
            let is_connected = self.holders.peers.is_connected(ConnectionClass::Control, &address.key());
            return if is_connected { self.call(edge, &request).await } else { None };
        }
        let mut bytes = Vec::with_capacity(request.blobs.len());
        for blob in request.blobs {
            let copy = parse_copy(&blob.digest, blob.size, &blob.generation, &blob.pieces_root)?;
            bytes.push(held_bytes_here(&self.blobs, &copy).await);
        }
        let uploads =
            if request.with_uploads { self.blobs.repositories_with_uploads() } else { BTreeSet::new() };
        Some(HoldingsReply { bytes, repositories_with_uploads: uploads.into_iter().collect() })
    }
}

/// Returns how many bytes of a blob are on this node's disk.
#[boxed]
pub async fn held_bytes_here(blobs: &BlobStore, copy: &BlobCopy) -> u64 {
    if matches!(blobs.has_copy(&copy.digest, copy.generation).await, Ok(true)) {
        return copy.size;
    }
    let incoming = blobs.incoming(&copy.digest, copy.generation).filter(|incoming| incoming.copy() == copy);
    let leaves = incoming.map_or(0, |incoming| received_leaves(&incoming).count());
    (leaves * LEAF_SIZE).min(copy.size)
}
