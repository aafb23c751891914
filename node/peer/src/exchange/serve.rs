//! Serves leaves of this node's blobs to other nodes.
//!
//! Limits the number of parallel responses and the rate for each locality, and records what was recently sent. Peers
//! can only name digests and leaves, never paths or addresses. Every byte is checked by the blob store right before it
//! is sent.

mod delta;
mod limits;
mod recently_sent;
mod slots;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::blob::BlobCopy;
use proto::identity::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::bandwidth_limits::{BandwidthLimits, max_responses};
use super::codec::{
    self, AnyRequest, CodecError, DeltaRequest, HolderStatus, PieceRequest, Request, ResponseHeader,
};
use super::piece_layout::{LEAF_SIZE, LeafSet, PieceLayout};
use super::session::PeerLocality;
use crate::metrics::Counter;
pub use limits::{MIN_RATE, ServeLimits};
use recently_sent::RecentlySent;
pub(super) use recently_sent::{BUSY_RESPONSES, was_already_sent};
#[cfg(test)]
pub(super) use slots::ResponsePace;
use slots::ServeSlots;

/// Provides the copies to serve, finished or still incoming.
pub trait BlobProvider: Send + Sync + 'static {
    type Blob: ServedBlob;

    /// Opens the copy that matches `blob` exactly, size and root included. `None` if this node does not have it, or the
    /// requesting node may not read it.
    fn open(&self, blob: &BlobCopy, requester: NodeId) -> impl Future<Output = Option<Self::Blob>> + Send;
}

/// An open copy, complete or partial.
pub trait ServedBlob: Send + Sync {
    /// Returns the proven piece list; `None` if a partial copy does not have it yet.
    fn list(&self) -> Option<Bytes>;

    /// Returns the leaves that the copy has; `None`: all.
    fn leaves(&self) -> Option<LeafSet>;

    /// Whether a partial copy will receive no more leaves. The [`BlobProvider`] may then have a newer copy.
    fn has_ended(&self) -> bool;

    /// Reads a whole leaf and checks it; `None` if it is missing or damaged.
    fn leaf(&self, index: u64) -> impl Future<Output = Option<Bytes>> + Send;
}

/// Time after which a node should retry when this one is busy.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Responses to slow readers for each slot. Behind a slow link, one leaf takes half a minute.
const SLOW_RESPONSES_PER_SLOT: usize = 16;

/// Serves any number of streams. Each running response uses the memory of one leaf. Beside
/// [`ServeLimits::max_responses`], only those to slow readers run.
pub struct BlobServer<S> {
    source: S,
    limits: ServeLimits,
    slots: [ServeSlots; 3],
    bandwidth: Arc<BandwidthLimits>,
    sent: [Counter; 3],
    recently_sent: RecentlySent,
}

impl<S: BlobProvider> BlobServer<S> {
    pub fn new(source: S, limits: ServeLimits) -> Arc<Self> {
        Arc::new(Self {
            source,
            limits,
            slots: [0, 1, 2].map(|locality| {
                let (max, rate) = (limits.max_responses[locality], limits.rates[locality]);
                // More parallel responses than the rate supports would look silent to the other side.
                ServeSlots::new(
                    max_responses(max, rate),
                    if rate.is_none() { SLOW_RESPONSES_PER_SLOT * max } else { 0 },
                )
            }),
            bandwidth: BandwidthLimits::new(limits.rates),
            sent: Default::default(),
            recently_sent: RecentlySent::default(),
        })
    }

    #[cfg(test)]
    pub(super) fn source(&self) -> &S {
        &self.source
    }

    /// Returns the bytes of piece lists, leaves and deltas that were sent to nodes of this locality.
    pub fn sent_bytes(&self, locality: PeerLocality) -> u64 {
        self.sent[locality as usize].get()
    }

    /// Counts bytes of a blob that go with a request. Returns false if a rate limit applies, so that they must be fetched.
    pub fn count_unlimited(&self, locality: PeerLocality, bytes: u64) -> bool {
        let is_unlimited = self.bandwidth.sent[locality as usize].rate().is_none();
        self.sent[locality as usize].add(if is_unlimited { bytes } else { 0 });
        is_unlimited
    }

    /// Returns the bandwidth limits, which fetches share.
    pub fn bandwidth_limits(&self) -> &Arc<BandwidthLimits> {
        &self.bandwidth
    }

    /// Returns up to 32 nodes that requested this blob in the last minute. They have it or soon will.
    pub fn recent_requesters(&self, blob: &BlobCopy) -> Vec<NodeId> {
        self.recently_sent.status(blob, None).requesters
    }

    /// Serves the requests of one stream, one after the other, until the other side closes it or requests a delta.
    /// The caller answers that request with [`BlobServer::send_delta`]. The transport has authenticated the requesting
    /// node.
    ///
    /// # Errors
    /// The stream failed, or the other side violated the protocol. Cancel safe: the other side sees the stream close.
    pub async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        requester: NodeId,
        locality: PeerLocality,
    ) -> Result<Option<DeltaRequest>, CodecError> {
        // Kept open for further requests about the same blob.
        let mut last_copy: Option<(BlobCopy, S::Blob)> = None;
        loop {
            let request = match timeout(self.limits.idle_timeout, codec::read_request(&mut stream)).await {
                Err(_) | Ok(Ok(None)) => return Ok(None),
                Ok(Ok(Some(request))) => request,
                Ok(Err(error)) => {
                    if !matches!(error, CodecError::Io(_)) {
                        _ = self.write_header(&mut stream, &ResponseHeader::Refused).await;
                    }
                    return Err(error);
                }
            };
            if !self.bandwidth.may_send_to(locality) {
                self.write_header(&mut stream, &ResponseHeader::Refused).await?;
                return Ok(None);
            }
            let request = match request {
                AnyRequest::Pieces(request) => request,
                AnyRequest::Delta(request) => return Ok(Some(request)),
            };
            let copy = match last_copy.take() {
                Some((blob, copy)) if blob == request.blob && !copy.has_ended() => Some(copy),
                _ => self.source.open(&request.blob, requester).await,
            };
            self.respond(&mut stream, &request, copy.as_ref(), (requester, locality)).await?;
            last_copy = copy.map(|copy| (request.blob, copy));
        }
    }

    async fn respond(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
        Request { blob, part }: &Request,
        copy: Option<&S::Blob>,
        (requester, locality): (NodeId, PeerLocality),
    ) -> io::Result<()> {
        let layout = PieceLayout::of(blob.size);
        let stored = copy.map_or_else(|| Some(LeafSet::none(layout.leaves())), S::Blob::leaves);
        let status = self.recently_sent.status(blob, stored.filter(|leaves| !leaves.is_full()));
        self.recently_sent.record_request(blob, requester);
        let Some(copy) = copy else {
            return self.write_header(stream, &ResponseHeader::Missing(status)).await;
        };
        let list = || if layout.has_list() { copy.list() } else { Some(Bytes::new()) };
        let content = match part {
            PieceRequest::Status => {
                return self.write_header(stream, &ResponseHeader::Content { length: 0, status }).await;
            }
            PieceRequest::List => list().map(|list| (list, 0..0)),
            PieceRequest::Whole if status.leaves.is_some() => None,
            PieceRequest::Whole => list().map(|list| (list, 0..layout.leaves())),
            PieceRequest::Leaves(requested) => {
                let has = |leaf| status.leaves.as_ref().is_none_or(|leaves| leaves.has(leaf));
                let end = requested.clone().find(|leaf| !has(*leaf)).unwrap_or(requested.end);
                (requested.start < end).then(|| (Bytes::new(), requested.start..end))
            }
        };
        let Some((list, leaves)) = content else {
            return self.write_header(stream, &ResponseHeader::Missing(status)).await;
        };
        let slots = &self.slots[locality as usize];
        if slots.are_busy(BUSY_RESPONSES) && was_already_sent(&status, part, requester) {
            return self.write_header(stream, &ResponseHeader::AlreadySent(status)).await;
        }
        let slot = match slots.try_acquire() {
            Some(slot) => Some(slot),
            None => {
                let Some(queue_slot) = slots.enqueue(!matches!(part, PieceRequest::Leaves(_))) else {
                    return self.write_header(stream, &ResponseHeader::Busy(BUSY_RETRY_DELAY)).await;
                };
                // Recorded before the wait, so that other nodes request other leaves.
                self.recently_sent.record_sent(blob, leaves.clone());
                queue_slot.wait(self.limits.slot_timeout).await
            }
        };
        let Some(slot) = slot else {
            self.recently_sent.revert_sent(blob, leaves);
            return self.write_header(stream, &ResponseHeader::Busy(BUSY_RETRY_DELAY)).await;
        };
        self.recently_sent.record_sent(blob, leaves.clone());
        // Read again, because the state may have changed during the wait.
        let status = HolderStatus { leaves: status.leaves, ..self.recently_sent.status(blob, None) };
        let length = list.len() as u64 + layout.bytes(&leaves);
        let response = self.send(stream, (length, status), list, (copy, leaves.clone()), locality);
        let sent = slot.run(length >= LEAF_SIZE, response).await;
        if sent.is_err() {
            self.recently_sent.revert_sent(blob, leaves);
        }
        sent
    }

    /// Sends the response and waits until the other side confirms it. Buffers accept the bytes long before a slow link
    /// has carried them. With the confirmation, a running response is one that still uses the link.
    async fn send(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
        (length, status): (u64, HolderStatus),
        list: Bytes,
        (copy, leaves): (&S::Blob, Range<u64>),
        locality: PeerLocality,
    ) -> io::Result<()> {
        self.write_header(stream, &ResponseHeader::Content { length, status }).await?;
        self.write(stream, &list, locality).await?;
        drop(list);
        for leaf in leaves {
            // The header was already sent, so the stream must be closed if a leaf cannot be read.
            let leaf = copy.leaf(leaf).await.ok_or(io::ErrorKind::NotFound)?;
            self.write(stream, &leaf, locality).await?;
        }
        stream.flush().await?;
        if length == 0 {
            return Ok(());
        }
        timeout(self.limits.write_timeout, codec::read_acknowledgement(stream)).await?
    }

    /// Sends bytes at the rate of this locality.
    async fn write(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        bytes: &[u8],
        locality: PeerLocality,
    ) -> io::Result<()> {
        let rate = &self.bandwidth.sent[locality as usize];
        for chunk in bytes.chunks(rate.chunk_size().unwrap_or(bytes.len().max(1))) {
            rate.take(chunk.len() as u64).await;
            let write = async {
                stream.write_all(chunk).await?;
                if rate.chunk_size().is_some() { stream.flush().await } else { Ok(()) }
            };
            timeout(self.limits.write_timeout, write).await??;
            self.sent[locality as usize].add(chunk.len() as u64);
        }
        Ok(())
    }

    async fn write_header(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        header: &ResponseHeader,
    ) -> io::Result<()> {
        timeout(self.limits.write_timeout, codec::write_response_header(stream, header)).await?
    }
}
