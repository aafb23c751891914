//! Asks other nodes for copies, above all of a new blob before it is committed.
//!
//! A small blob goes with the request. For any other, the node fetches the bytes from the sender. It checks each leaf (the
//! bytes under one hash of the piece list), syncs file and directory, and replies with a receipt. If the blob is never
//! committed, the janitor (a job of each node) removes the copy like any other staged file.
//!
//! A request may take an hour. It is given up earlier, or a second node is asked, only when its bytes stop. On a full link,
//! either would waste what the link has carried.

use std::time::Duration;

use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::command::Receipt;
use cluster_core::plan::copy_requests::CopyRequests;
use cluster_core::plan::placement::{self, Candidate};
use cluster_core::record::{LayoutRecord, NodeState, REPLICAS};
use cluster_core::state;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use macros::boxed;
use peer::Protocol;
use peer::exchange::PeerLocality;
use prost::Message as _;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::wire::peer::copy_reply::Outcome;
use proto::wire::peer::{CopyProgress, CopyProgressRequest, CopyReply, CopyRequest};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, timeout_at};

use crate::service::CopyService;
use crate::stall;

/// Version of the requests that this release sends and accepts.
pub(super) const VERSION: u32 = 1;
/// Value of the staging deadline in requests for a committed blob, which has no deadline.
pub(super) const NO_STAGING_DEADLINE: u64 = u64::MAX;
/// Largest blob that is sent with the request, in bytes.
const MAX_CONTENT_SIZE: u64 = 32 << 10;
/// Largest blob whose piece list is sent with the request, in bytes. The list has 32 bytes for each 256 KiB and must
/// fit into a request.
const MAX_SIZE_WITH_PIECE_LIST: u64 = 8 << 30;
/// Time without progress after which another node is asked too.
const HEDGE: Silence = Silence { base: Duration::from_millis(300), bytes_per_second: 32 << 20 };
/// Time without progress after which a request is given up.
const GIVE_UP: Silence = Silence { base: Duration::from_secs(10), bytes_per_second: 4 << 20 };
/// Time by which blobs that fill the link can delay a call.
const QUEUE_TIME: Duration = Duration::from_secs(2);
/// Shortest wait for the third copy of a small blob, once it is safe. A later one costs the repair a command.
const THIRD_COPY_WAIT: Duration = Duration::from_millis(20);

/// A time that grows with the blob's size, because no bytes move while a node checks and syncs them.
#[derive(Clone, Copy)]
struct Silence {
    base: Duration,
    bytes_per_second: u64,
}

impl Silence {
    fn of(self, copy: &BlobCopy) -> Duration {
        self.base + Duration::from_secs(copy.size / self.bytes_per_second)
    }
}

/// Nodes that may store a pushed blob.
pub(super) struct Candidates {
    layout: LayoutRecord,
    /// This node, if it is one of them.
    pub own: Option<Candidate>,
    /// The blob's homes come first.
    pub others: Vec<Candidate>,
    /// Number of homes among `others`.
    other_homes: usize,
}

/// The shared parts of all requests for one copy.
struct Request<'a> {
    copy: &'a BlobCopy,
    message: CopyRequest,
    /// The bytes of a small blob.
    content: Option<Bytes>,
}

/// The bytes of a small blob, with their room in the requests to one node.
type Content = (Bytes, OwnedSemaphorePermit);

impl CopyService {
    /// Collects the receipts that make `copy` safe, and for a small blob those of all its homes. It is staged here.
    ///
    /// The first receipt is this node's own, unless it stores no copies because it is an edge or being drained. Returns
    /// too few receipts if the other nodes fail or make no progress. Cancel safe: they may still finish their copies.
    #[boxed]
    pub async fn collect_receipts(&self, copy: &BlobCopy, staging_deadline_ms: u64) -> Vec<Receipt> {
        let Some(Candidates { layout, own, mut others, other_homes }) = self.candidates(&copy.digest) else {
            return Vec::new();
        };
        let mut receipts: Vec<Receipt> = own.iter().map(|_| self.own_receipt()).collect();
        if others.is_empty() {
            return receipts;
        }
        let (request, began) = (&self.prepare_request(copy, staging_deadline_ms).await, Instant::now());
        let with_content = |home: &Candidate| Some((home.node, self.content_for(home.node, request)?));
        let at_once: Vec<(NodeId, Content)> = others[..other_homes].iter().filter_map(with_content).collect();
        // The target of the speculative copy has most of the bytes already, so it gets the first request.
        if let Some(ahead) = self.speculative_target(copy.generation, copy.size) {
            others.sort_by_key(|other| other.node != ahead);
        }
        let (report_stall, mut stalls) = mpsc::unbounded_channel();
        let ask = |node, content| {
            let report_stall = &report_stall;
            async move { (node, self.request_copy(node, request, content, || _ = report_stall.send(node)).await) }
        };
        let (mut plan, mut requests) = (CopyRequests::new(&layout, own, others), FuturesUnordered::new());
        let wants_third_copy = !at_once.is_empty();
        for (home, content) in at_once {
            plan.asked(home);
            requests.push(ask(home, Some(content)));
        }
        while !plan.is_done() {
            while let Some(node) = plan.next_node() {
                requests.push(ask(node, self.content_for(node, request)));
            }
            tokio::select! {
                biased;
                answer = requests.next() => match answer {
                    Some((node, Some(receipt))) => {
                        plan.stored(node);
                        receipts.push(receipt);
                    }
                    Some((node, None)) => plan.failed(node),
                    None => break,
                },
                Some(node) = stalls.recv() => plan.stalled(node),
                () = sleep(HEDGE.base) => self.layout().iter().for_each(|layout| plan.set_layout(layout)),
            }
        }
        if wants_third_copy {
            // On a busy cluster, the other homes take about as long as the first.
            let deadline = Instant::now() + began.elapsed().clamp(THIRD_COPY_WAIT, HEDGE.base);
            while let Ok(Some((_, receipt))) = timeout_at(deadline, requests.next()).await {
                receipts.extend(receipt);
            }
        }
        receipts
    }

    /// Returns the receipt of `node` for a complete, synced copy. If the node has no copy, it makes one. After a
    /// failure, the bytes fetched so far stay for the next attempt.
    #[boxed]
    pub async fn ensure_copy(&self, node: NodeId, copy: &BlobCopy) -> Option<Receipt> {
        if node == self.address_book.this_node() {
            return self.fetch(copy, Bytes::new()).await.ok().map(|()| self.own_receipt());
        }
        self.request_copy(node, &self.prepare_request(copy, NO_STAGING_DEADLINE).await, None, || ()).await
    }

    /// `None`: the state cannot be read, or does not have this node yet.
    pub(super) fn candidates(&self, digest: &Digest) -> Option<Candidates> {
        let (reader, this) = (self.metadata.read_local().ok()?, self.address_book.this_node());
        let own = state::node::node(&reader, this).ok()??;
        let homes = placement::candidates(&state::node::home_candidates(&reader).ok()?);
        // A node that is being drained gets no new copies. Otherwise it would never become empty.
        let is_drained = own.state == NodeState::Draining && !homes.is_empty();
        let counts = own.can_keep_copies() && own.incarnation == self.incarnation && !is_drained;
        let ranked = placement::homes(digest, &homes, homes.len());
        let others = ranked.iter().copied().filter(|node| *node != this);
        Some(Candidates {
            other_homes: ranked.iter().take(REPLICAS as usize).filter(|node| **node != this).count(),
            layout: state::node::layout(&reader).ok()?.unwrap_or_default(),
            own: counts.then(|| placement::candidate(this, &own)),
            others: others.filter_map(|node| homes.iter().find(|home| home.node == node).cloned()).collect(),
        })
    }

    fn layout(&self) -> Option<LayoutRecord> {
        state::node::layout(&self.metadata.read_local().ok()?).ok()?
    }

    async fn prepare_request<'a>(&self, copy: &'a BlobCopy, staging_deadline_ms: u64) -> Request<'a> {
        let (mut content, mut pieces) = (None, Vec::new());
        if copy.size <= MAX_SIZE_WITH_PIECE_LIST
            && let Ok(Some(reader)) = self.blobs.open_cached(copy).await
        {
            pieces = reader.piece_list();
            if copy.size <= MAX_CONTENT_SIZE {
                content = reader.leaf(0).await.ok().flatten();
            }
        }
        let message = CopyRequest {
            version: VERSION,
            digest: copy.digest.to_bytes(),
            size: copy.size,
            generation: copy.generation.to_bytes().to_vec(),
            pieces_root: copy.pieces_root.to_vec(),
            from: self.address_book.this_node().get(),
            staging_deadline_ms,
            pieces,
            content: Vec::new(),
            applied_index: self.metadata.applied_index(),
        };
        Request { copy, message, content }
    }

    /// `None`: the node has to fetch the bytes. That shares a slow link fairly, and keeps to the budget of another region.
    fn content_for(&self, node: NodeId, request: &Request<'_>) -> Option<Content> {
        let (content, holders) = (request.content.clone()?, self.fetches.connect());
        let locality =
            Some(holders.locality(node)).filter(|locality| *locality != PeerLocality::OtherRegion)?;
        let room = self.pushes.reserve(node, content.len().try_into().ok()?)?;
        holders.server.count_unlimited(locality, request.copy.size).then_some((content, room))
    }

    /// Calls `on_stall` once, when another node should be asked too.
    async fn request_copy(
        &self,
        node: NodeId,
        request: &Request<'_>,
        content: Option<Content>,
        on_stall: impl FnOnce(),
    ) -> Option<Receipt> {
        let (copy, has_content) = (request.copy, content.is_some());
        let stalled = |limit: Silence| async move {
            match has_content {
                true => sleep(limit.base).await,
                false => self.wait_until_stalled(node, copy, limit.of(copy)).await,
            }
        };
        let given_up = async {
            stalled(HEDGE).await;
            on_stall();
            stalled(GIVE_UP).await;
        };
        let content_bytes = content.as_ref().map(|(bytes, _)| bytes.to_vec()).unwrap_or_default();
        let message = CopyRequest { content: content_bytes, ..request.message.clone() };
        let reply = tokio::select! {
            biased;
            reply = self.send_request(node, message) => reply,
            () = given_up => Err("the node makes no progress".to_owned()),
        };
        let failed = |error: &String| tracing::warn!(node.id = %node, digest = %copy.digest, error, "copy request failed");
        match reply.inspect_err(failed).ok()?.outcome? {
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

    async fn send_request(&self, node: NodeId, message: CopyRequest) -> Result<CopyReply, String> {
        let address = self.address_book.address(node).ok_or("the node has no address")?;
        let reply = self.peers.call(
            &address,
            Protocol::Copy,
            message.encode_to_vec(),
            Protocol::Copy.handler_timeout(),
        );
        let reply = reply.await.map_err(|error| error.to_string())?;
        CopyReply::decode(reply.as_slice()).map_err(|error| error.to_string())
    }

    async fn wait_until_stalled(&self, node: NodeId, copy: &BlobCopy, limit: Duration) {
        let key = self.address_book.key(node);
        let is_link_in_use = || key.is_some_and(|key| self.peers.has_moved_blobs_within(key, QUEUE_TIME));
        stall::wait_until_stalled(
            limit,
            || self.idle_time(node, copy, limit / 2 + QUEUE_TIME),
            is_link_in_use,
        )
        .await;
    }

    /// Asks `node` for the time since its last progress. `None`: it does not fetch the blob, or does not say.
    async fn idle_time(&self, node: NodeId, copy: &BlobCopy, timeout: Duration) -> Option<Duration> {
        let (digest, generation) = (copy.digest.to_bytes(), copy.generation.to_bytes().to_vec());
        let (address, request) =
            (self.address_book.address(node)?, CopyProgressRequest { digest, generation });
        let reply =
            self.peers.call(&address, Protocol::CopyProgress, request.encode_to_vec(), timeout).await.ok()?;
        CopyProgress::decode(reply.as_slice()).ok()?.idle_ms.map(Duration::from_millis)
    }
}
