//! Speculative copies: sends the bytes of an upload to another node while they still arrive.
//!
//! Often the digest, and so the blob's homes, is known only at the end of an upload. The other node is therefore chosen
//! by the upload's id. That node stores the bytes separately and does not trust them: when it must make the copy, it
//! checks them against the piece list and fetches the rest. An error here therefore only costs time. Sending stops at
//! the first error or delay, so that a slow node does not slow down the client.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, stream};
use member::node_key::derive_node_id;
use peer::{ByteStream, Protocol, frame};
use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::upload::UploadId;
use proto::wire::peer::Ahead;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::copy_requests::Candidates;
use crate::service::CopyService;

/// Version of the messages that this release sends and accepts.
const VERSION: u32 = 1;
/// Number of bytes at the start of each upload that are not sent early. Blobs up to this size are copied just as fast
/// after the upload.
const SKIPPED_BYTES: u64 = 1 << 20;
/// Maximum time to connect, and for each write.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time for the other node to write the last bytes at the end of a body.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of bytes that are collected before they are written.
const BUFFER_SIZE: usize = 256 << 10;
/// Reply byte after a stream that was written completely.
const WRITTEN_REPLY: u8 = 1;

/// Stream to the node that gets the bytes early.
enum TargetStream {
    Unopened,
    Open(Box<ByteStream>),
    /// Sending failed, or no node can take the bytes.
    Unavailable,
}

struct ForwardedBody<S> {
    copies: CopyService,
    upload: UploadId,
    /// Offset of the next byte of `body` in the upload.
    offset: u64,
    body: S,
    target: TargetStream,
}

impl CopyService {
    /// Returns the bytes of `body` unchanged, and sends those of a large upload to another node meanwhile. The first
    /// byte of `body` is at `offset` of `upload`. The stream ends when the other node has written all bytes, or after
    /// [`FINAL_WRITE_TIMEOUT`].
    pub fn send_ahead<S, E>(
        &self,
        upload: UploadId,
        offset: u64,
        body: S,
    ) -> impl Stream<Item = Result<Bytes, E>> + Send
    where
        S: Stream<Item = Result<Bytes, E>> + Send + Unpin,
        E: Send,
    {
        let start =
            ForwardedBody { copies: self.clone(), upload, offset, body, target: TargetStream::Unopened };
        stream::unfold(start, |mut sending| async move {
            let next = sending.body.next().await;
            match &next {
                Some(Ok(bytes)) => sending.forward(bytes).await,
                Some(Err(_)) => sending.target = TargetStream::Unavailable,
                None => sending.finish().await,
            }
            Some((next?, sending))
        })
    }

    /// Returns the node that gets the bytes of `upload` early: the first candidate in another zone. `None` if the
    /// upload's `size` is at most [`SKIPPED_BYTES`].
    pub(super) fn speculative_target(&self, upload: UploadId, size: u64) -> Option<NodeId> {
        // An edge accepts uploads itself only while it cannot reach other nodes.
        if size <= SKIPPED_BYTES || self.is_edge(self.address_book.this_node()) {
            return None;
        }
        let name = Digest::of(Algorithm::Sha256, &upload.to_bytes());
        let Candidates { own, others, .. } = self.candidates(&name)?;
        let target = others.iter().find(|other| own.as_ref().is_none_or(|own| own.zone != other.zone));
        target.map(|target| target.node)
    }

    /// Opens a stream for the bytes of `upload` from `at` on. `None` if no node takes them.
    async fn open_speculative(&self, upload: UploadId, at: u64) -> Option<ByteStream> {
        let node = self.speculative_target(upload, at.saturating_add(1))?;
        let address = self.address_book.address(node)?;
        let mut stream = self.peers.open(&address, Protocol::SpeculativeCopy, SEND_TIMEOUT).await.ok()?;
        let head = Ahead { version: VERSION, upload: upload.to_bytes().to_vec(), offset: at };
        timeout(SEND_TIMEOUT, frame::write(&mut stream, &head.encode_to_vec())).await.ok()?.ok()?;
        Some(stream)
    }

    /// Accepts the bytes that other nodes send early, from now on.
    pub(super) fn serve_speculative(&self) {
        let copies = self.clone();
        self.peers.serve_streams(Protocol::SpeculativeCopy, move |key, stream| {
            let copies = copies.clone();
            async move {
                let Some(from) = derive_node_id(key.as_bytes()) else { return };
                if let Err(error) = copies.receive_speculative(from, stream).await {
                    tracing::debug!(node.id = %from, %error, "did not store the bytes that another node sent early");
                }
            }
        });
    }

    async fn receive_speculative(&self, from: NodeId, mut stream: ByteStream) -> anyhow::Result<()> {
        let head = frame::read(&mut stream, Protocol::SpeculativeCopy.frame_limit()).await?;
        let head = Ahead::decode(head.as_slice())?;
        if self.is_edge(from) {
            anyhow::bail!("edges may not send uploads early");
        }
        let upload = UploadId::from_bytes(&head.upload).filter(|upload| upload.node() == from);
        let Some(upload) = upload.filter(|_| head.version == VERSION) else {
            anyhow::bail!("invalid message about the upload");
        };
        let copy = self.blobs.speculative_copy(upload).await?;
        let mut at = head.offset;
        loop {
            let mut buffer = BytesMut::with_capacity(BUFFER_SIZE);
            while buffer.len() < BUFFER_SIZE && stream.read_buf(&mut buffer).await? > 0 {}
            if buffer.is_empty() {
                break;
            }
            let length = buffer.len() as u64;
            copy.write(at, buffer.freeze()).await?;
            at = at.saturating_add(length);
        }
        stream.write_u8(WRITTEN_REPLY).await?;
        Ok(stream.flush().await?)
    }
}

impl<S> ForwardedBody<S> {
    /// Sends `bytes` to the other node.
    async fn forward(&mut self, bytes: &Bytes) {
        let at = self.offset;
        self.offset = at.saturating_add(bytes.len() as u64);
        if at >= SKIPPED_BYTES && matches!(self.target, TargetStream::Unopened) {
            self.target = match self.copies.open_speculative(self.upload, at).await {
                Some(stream) => TargetStream::Open(Box::new(stream)),
                None => TargetStream::Unavailable,
            };
        }
        if let TargetStream::Open(stream) = &mut self.target
            && !matches!(timeout(SEND_TIMEOUT, stream.write_all(bytes)).await, Ok(Ok(())))
        {
            tracing::debug!(upload = %self.upload, "another node does not accept the bytes sent early");
            self.target = TargetStream::Unavailable;
        }
    }

    /// Waits until the other node has written all bytes.
    async fn finish(&mut self) {
        let TargetStream::Open(mut stream) = std::mem::replace(&mut self.target, TargetStream::Unavailable)
        else {
            return;
        };
        let written = async {
            stream.shutdown().await?;
            stream.read_u8().await
        };
        if !matches!(timeout(FINAL_WRITE_TIMEOUT, written).await, Ok(Ok(WRITTEN_REPLY))) {
            tracing::debug!(upload = %self.upload, "another node did not write the bytes sent early in time");
        }
    }
}
