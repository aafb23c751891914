//! Runs one request to a holder: sends it, reads the response and stores the bytes in the sink. The session cancels a
//! request that takes too long.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use proto::identity::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, SemaphorePermit, mpsc};
use tokio::time::{Instant, timeout};

use super::error::SinkError;
use super::fetch::{FetchManager, FetchState};
use super::interface::{Connect, PieceCheck, Sink};
use crate::exchange::codec::{self, CodecError, PieceRequest, Request, ResponseHeader};
use crate::exchange::piece_layout::{LEAF_SIZE, PieceLayout};
use crate::exchange::session::{FetchEvent, FetchRequestId, PeerLocality, RequestOutcome, SILENCE_TIMEOUT};

/// Time between two progress reports while a leaf is received slowly.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// How long a request waits for its slots. Less than the time after which its holder counts as silent. Afterwards the
/// same leaves may be requested from another holder.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);
const _: () = assert!(SLOT_TIMEOUT.as_millis() < SILENCE_TIMEOUT.as_millis());

/// Time before a request that got no slot is retried.
const SLOT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Memory allocated before the first byte of a leaf or list, in bytes. More is allocated as bytes arrive.
const INITIAL_BUFFER_SIZE: usize = LEAF_SIZE as usize;

/// Report of a request to the fetch's task.
pub(super) type RequestEvent = Result<FetchEvent, SinkError>;

/// Slots that a request holds until it ends: one of the holder's slots and, if it transfers content, one of the
/// locality's slots and perhaps one of the uplink.
type RequestSlots<'a> =
    (Option<OwnedSemaphorePermit>, Option<SemaphorePermit<'a>>, Option<SemaphorePermit<'a>>);

/// A request to a holder, with everything it needs.
pub(super) struct RequestTask<C: Connect, S: Sink> {
    pub(super) state: Arc<FetchState<S>>,
    pub(super) manager: Arc<FetchManager<C, S>>,
    pub(super) events: mpsc::Sender<RequestEvent>,
    pub(super) id: FetchRequestId,
    pub(super) holder: NodeId,
    pub(super) locality: PeerLocality,
}

/// The part of a response that was not read yet.
struct UnreadResponse<'a, T> {
    stream: &'a mut T,
    bytes: u64,
}

/// Why a request ended early.
enum RequestError {
    Ended(RequestOutcome),
    Sink(SinkError),
}

impl From<io::Error> for RequestError {
    fn from(_: io::Error) -> Self {
        Self::Ended(RequestOutcome::Broken)
    }
}

impl From<CodecError> for RequestError {
    fn from(error: CodecError) -> Self {
        Self::Ended(match error {
            CodecError::Io(_) => RequestOutcome::Broken,
            CodecError::Version(_) => RequestOutcome::Refused,
            CodecError::TooLong { .. } | CodecError::Malformed => RequestOutcome::Wrong,
        })
    }
}

impl<C: Connect, S: Sink> RequestTask<C, S> {
    /// Sends the request and processes the response. Dropping the future closes the stream. Leaves already passed to
    /// the sink stay there.
    pub(super) async fn run(self, part: PieceRequest) {
        let outcome = match self.acquire_slots(&part).await {
            Ok((_holder_slot, _locality_slot, uplink_slot)) => {
                let started = Instant::now();
                let outcome = self.exchange(&part).await;
                if let (Some(slot), Ok(RequestOutcome::Complete)) = (uplink_slot, &outcome) {
                    self.manager.uplink.release(slot, started.elapsed());
                }
                outcome
            }
            Err(outcome) => Ok(outcome),
        };
        let event = match outcome {
            Ok(outcome) | Err(RequestError::Ended(outcome)) => Ok(FetchEvent::RequestEnded(self.id, outcome)),
            Err(RequestError::Sink(error)) => Err(error),
        };
        // Sending fails only if the fetch has ended.
        _ = self.events.send(event).await;
    }

    /// Waits for the slots, or returns the outcome of a request that got none.
    async fn acquire_slots(&self, part: &PieceRequest) -> Result<RequestSlots<'_>, RequestOutcome> {
        self.check_bandwidth()?;
        let bandwidth = &self.manager.bandwidth;
        let slots = async {
            let is_long = matches!(part, PieceRequest::Leaves(_) | PieceRequest::Whole)
                && self.state.blob.size >= LEAF_SIZE / 4;
            let needs_uplink = is_long && self.manager.connect.is_behind_uplink(self.holder);
            let uplink_slot = if needs_uplink { self.manager.uplink.acquire().await } else { None };
            let max_slots = bandwidth.max_slots_per_node(self.locality);
            let holder_slot = self.manager.streams.acquire_slot(self.holder, max_slots).await;
            match part {
                PieceRequest::Status => (holder_slot, None, None),
                _ => (holder_slot, bandwidth.acquire_slot(self.locality).await, uplink_slot),
            }
        };
        let started = Instant::now();
        let slots = timeout(SLOT_TIMEOUT, slots).await;
        if started.elapsed() >= PROGRESS_INTERVAL {
            self.report(FetchEvent::WaitedForSlot(self.id)).await;
            self.check_bandwidth()?;
        }
        slots.map_err(|_| RequestOutcome::Busy(SLOT_RETRY_DELAY))
    }

    fn check_bandwidth(&self) -> Result<(), RequestOutcome> {
        let is_awaited = self.state.is_awaited();
        if self.manager.bandwidth.may_request_from(self.locality, is_awaited) {
            return Ok(());
        }
        // A client may still start to wait for the blob, so the holder is only postponed.
        Err(if is_awaited { RequestOutcome::Refused } else { RequestOutcome::Busy(SILENCE_TIMEOUT) })
    }

    async fn exchange(&self, part: &PieceRequest) -> Result<RequestOutcome, RequestError> {
        let (header, mut stream) = self.request(part).await?;
        let outcome = self.receive(part, header, &mut stream).await?;
        self.manager.streams.keep(self.holder, stream);
        Ok(outcome)
    }

    async fn receive(
        &self,
        part: &PieceRequest,
        header: ResponseHeader,
        stream: &mut C::Stream,
    ) -> Result<RequestOutcome, RequestError> {
        let (outcome, length, status) = match header {
            ResponseHeader::Refused => return Err(RequestError::Ended(RequestOutcome::Refused)),
            ResponseHeader::Busy(after) => return Ok(RequestOutcome::Busy(after)),
            ResponseHeader::Missing(status) => (RequestOutcome::Missing, 0, status),
            ResponseHeader::AlreadySent(status) => (RequestOutcome::AlreadySent, 0, status),
            ResponseHeader::Content { length, status } => (RequestOutcome::Complete, length, status),
        };
        self.report(FetchEvent::HeaderReceived(self.id, status)).await;
        if outcome != RequestOutcome::Complete {
            return Ok(outcome);
        }
        let layout = &self.state.layout;
        let (list_size, leaves) = match part {
            PieceRequest::Status => (0, 0..0),
            PieceRequest::List => (layout.list_bytes(), 0..0),
            PieceRequest::Whole => (layout.list_bytes(), 0..layout.leaves()),
            PieceRequest::Leaves(leaves) => {
                let mut sent = (leaves.start + 1..=leaves.end).rev().map(|end| leaves.start..end);
                let sent = sent.find(|sent| layout.bytes(sent) == length);
                (0, sent.ok_or(RequestError::Ended(RequestOutcome::Wrong))?)
            }
        };
        if list_size + layout.bytes(&leaves) != length {
            return Err(RequestError::Ended(RequestOutcome::Wrong));
        }
        let mut response = UnreadResponse { stream, bytes: length };
        if matches!(part, PieceRequest::List | PieceRequest::Whole) {
            self.receive_list(&mut response, list_size).await?;
        }
        for leaf in leaves {
            self.receive_leaf(&mut response, leaf).await?;
        }
        Ok(outcome)
    }

    /// Sends the request and reads the header. Opens a new stream if the idle one was closed in the meantime.
    async fn request(&self, part: &PieceRequest) -> Result<(ResponseHeader, C::Stream), RequestError> {
        let request = Request { blob: self.state.blob, part: part.clone() };
        if let Some(mut stream) = self.manager.streams.take(self.holder) {
            match send_request(&mut stream, &request, &self.state.layout).await {
                Err(CodecError::Io(_)) => {}
                header => return Ok((header?, stream)),
            }
        }
        let mut stream = self.manager.connect.open(self.holder).await?;
        let header = send_request(&mut stream, &request, &self.state.layout).await?;
        Ok((header, stream))
    }

    async fn receive_list(
        &self,
        response: &mut UnreadResponse<'_, C::Stream>,
        length: u64,
    ) -> Result<(), RequestError> {
        let _memory = self.state.memory.hold(length);
        let list = self.read(response, length).await?;
        check_piece(self.state.sink.put_list(list).await)?;
        self.state.arrived.send_replace(());
        self.report(FetchEvent::ListStored(self.id)).await;
        Ok(())
    }

    async fn receive_leaf(
        &self,
        response: &mut UnreadResponse<'_, C::Stream>,
        leaf: u64,
    ) -> Result<(), RequestError> {
        let length = self.state.layout.bytes(&(leaf..leaf + 1));
        let _memory = self.state.memory.hold(length);
        let started = Instant::now();
        let bytes = self.read(response, length).await?;
        self.manager.bandwidth.speeds[self.locality as usize].lock().add(length, started, Instant::now());
        check_piece(self.state.store_leaf(leaf, bytes, &self.manager.leaf_slots).await)?;
        self.manager.origins.add(self.state.blob.digest, self.holder, self.locality, length);
        self.report(FetchEvent::LeafStored(self.id, leaf)).await;
        Ok(())
    }

    /// Reads the next leaf or piece list of the response. After the last byte of the response, sends the
    /// acknowledgement.
    async fn read(
        &self,
        response: &mut UnreadResponse<'_, C::Stream>,
        length: u64,
    ) -> Result<Bytes, RequestError> {
        let size = usize::try_from(length).unwrap_or(usize::MAX);
        // Zeroed once. An uninitialised buffer would be zeroed to its end at every read of the underlying stream.
        let mut bytes = BytesMut::zeroed(size.min(INITIAL_BUFFER_SIZE));
        let (mut reported_at, mut unreported) = (Instant::now(), 0);
        let rate = &self.manager.bandwidth.received[self.locality as usize];
        let (mut filled, is_behind_uplink) = (0, self.manager.connect.is_behind_uplink(self.holder));
        while filled < size {
            if filled == bytes.len() {
                bytes.resize(size.min(filled * 2), 0);
            }
            let end = rate.chunk_size().map_or(bytes.len(), |share| bytes.len().min(filled + share));
            let count = response.stream.read(&mut bytes[filled..end]).await?;
            if count == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            filled += count;
            let read = count as u64;
            unreported += read;
            self.manager.count_received(self.locality, is_behind_uplink, read);
            rate.take(read).await;
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                self.report(FetchEvent::Progress(self.id, unreported)).await;
                (reported_at, unreported) = (Instant::now(), 0);
            }
        }
        response.bytes -= length;
        if response.bytes == 0 && length > 0 {
            // An error is ignored, because the next request on this stream detects it.
            _ = codec::acknowledge(response.stream).await;
        }
        self.report(FetchEvent::PieceReceived(self.id)).await;
        Ok(bytes.freeze())
    }

    async fn report(&self, event: FetchEvent) {
        // Sending fails only if the fetch has ended.
        _ = self.events.send(Ok(event)).await;
    }
}

fn check_piece(stored: Result<PieceCheck, SinkError>) -> Result<(), RequestError> {
    match stored {
        Ok(PieceCheck::Correct) => Ok(()),
        Ok(PieceCheck::Wrong) => Err(RequestError::Ended(RequestOutcome::Wrong)),
        Err(error) => Err(RequestError::Sink(error)),
    }
}

async fn send_request(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: &Request,
    layout: &PieceLayout,
) -> Result<ResponseHeader, CodecError> {
    codec::write_request(stream, request).await?;
    codec::read_response_header(stream, layout).await
}
