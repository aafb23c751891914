//! Sends a delta to another node, within the same limits as leaves.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::{BlobProvider, BlobServer};
use crate::exchange::codec::{self, DeltaMessage};
use crate::exchange::delta::{DeltaOffer, UnreadSegment};
use crate::exchange::session::PeerLocality;

/// Time after which the other side is told that this node is still at work.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);

impl<S: BlobProvider> BlobServer<S> {
    /// Answers the request for a delta that [`BlobServer::serve`] has returned. The stream cannot be used afterwards.
    ///
    /// # Errors
    /// The stream failed. Cancel safe: the other side sees the stream close.
    pub async fn send_delta(
        &self,
        mut stream: impl AsyncWrite + Unpin + Send,
        offer: DeltaOffer,
        locality: PeerLocality,
    ) -> io::Result<()> {
        let last = match offer {
            DeltaOffer::Unavailable => DeltaMessage::Unavailable,
            DeltaOffer::Neighbour(node) => DeltaMessage::Neighbour(node),
            DeltaOffer::Segments(mut segments) => loop {
                match timeout(WAITING_INTERVAL, segments.next()).await {
                    Err(_) => self.write_message(&mut stream, &DeltaMessage::Waiting).await?,
                    Ok(Some(Ok(segment))) if self.bandwidth.may_send_to(locality) => {
                        self.send_segment(&mut stream, segment, locality).await?;
                    }
                    Ok(Some(_)) => break DeltaMessage::Unavailable,
                    Ok(None) => break DeltaMessage::End,
                }
            },
        };
        self.write_message(&mut stream, &last).await
    }

    async fn send_segment(
        &self,
        stream: &mut (impl AsyncWrite + Unpin + Send),
        segment: UnreadSegment,
        locality: PeerLocality,
    ) -> io::Result<()> {
        let slot = loop {
            let place = self.slots[locality as usize].enqueue(true).ok_or(io::ErrorKind::ResourceBusy)?;
            match place.wait(WAITING_INTERVAL).await {
                Some(slot) => break slot,
                None => self.write_message(stream, &DeltaMessage::Waiting).await?,
            }
        };
        let send = async {
            let segment = segment.await?;
            let message = DeltaMessage::Segment { base: segment.base, length: segment.bytes.len() };
            self.write_message(stream, &message).await?;
            for chunk in segment.bytes.chunks(proto::blob::LEAF_SIZE as usize) {
                self.write(stream, chunk, locality).await?;
            }
            timeout(self.limits.write_timeout, stream.flush()).await?
        };
        slot.run(false, send).await
    }

    async fn write_message(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        message: &DeltaMessage,
    ) -> io::Result<()> {
        timeout(self.limits.write_timeout, codec::write_delta_message(stream, message)).await?
    }
}
