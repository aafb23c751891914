//! Encodes and decodes the frames of the blob protocol (`proto/wire/exchange.proto`). Checks every length before it
//! allocates memory. A frame that cannot be decoded ends the stream.

use std::io;
use std::ops::Range;
use std::time::Duration;

use prost::Message as _;
use proto::blob::BlobCopy;
use proto::deltas::MAX_BASES;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use proto::wire::exchange as wire;
use proto::wire::exchange::delta_message::What;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::piece_layout::{LeafSet, PieceLayout};
use crate::frame::{self, FIRST_REFUSAL};

/// Version of the protocol.
const VERSION: u32 = 1;

/// Maximum size of a blob that nodes can send each other, in bytes. The quota `layer-bytes` limits pushes.
///
/// The piece list of such a blob, the hashes of all its leaves, has 32 MiB.
pub const MAX_BLOB_SIZE: u64 = 256 * 1024 * 1024 * 1024;

/// Maximum number of leaves in one request: as many as the largest piece has.
pub const MAX_REQUEST_LEAVES: u64 = 32;

/// Blobs below this size, in bytes, are transferred with one request.
pub const SMALL_BLOB_SIZE: u64 = 1024 * 1024;

/// Sent by the requesting node after the last byte of a response.
const ACKNOWLEDGEMENT: u8 = 1;

/// Maximum length of a request, in bytes.
const MAX_REQUEST_SIZE: usize = 512;

/// Maximum length of a response header, in bytes: two bits for each leaf of the largest blob, and the requesting nodes.
const MAX_HEADER_SIZE: usize = 258 * 1024;

/// Maximum length of a segment of a delta, in bytes.
const MAX_SEGMENT_SIZE: u32 = 8 << 20;

/// Maximum number of requesting nodes in a header.
pub(super) const MAX_REQUESTERS: usize = 32;

/// Requested part of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PieceRequest {
    List,
    /// These leaves, 1 to [`MAX_REQUEST_LEAVES`].
    Leaves(Range<u64>),
    /// No content, only the status of the holder.
    Status,
    /// Piece list and all leaves of a blob below [`SMALL_BLOB_SIZE`] bytes.
    Whole,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) blob: BlobCopy,
    pub(super) part: PieceRequest,
}

/// A request for a blob as its difference from a base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaRequest {
    pub blob: BlobCopy,
    /// Blobs that the requesting node has, the most likely first: 1 to [`MAX_BASES`].
    pub bases: Vec<Digest>,
    /// Segments that end at or before this byte of the blob are not needed.
    pub offset: u64,
    /// Whether the response must not name a neighbour.
    pub is_direct: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AnyRequest {
    Pieces(Request),
    Delta(DeltaRequest),
}

/// One frame of the response to a request for a delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DeltaMessage {
    Waiting,
    /// `length` bytes follow.
    Segment {
        base: Digest,
        length: usize,
    },
    End,
    Neighbour(NodeId),
    Unavailable,
}

/// Status of a holder: its leaves, and the requests that it recently received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderStatus {
    /// Leaves that the holder has; `None`: all of them.
    pub leaves: Option<LeafSet>,
    /// Leaves that the holder sent to any node in the last minute.
    pub sent: LeafSet,
    /// Nodes that requested the blob from the holder in the last minute.
    pub requesters: Vec<NodeId>,
}

/// Header of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ResponseHeader {
    /// `length` bytes follow.
    Content { length: u64, status: HolderStatus },
    /// The holder does not have the requested part, or not yet.
    Missing(HolderStatus),
    /// The holder is busy. Retry after this time.
    Busy(Duration),
    /// The holder is busy and has sent these leaves to other nodes. Request other leaves.
    AlreadySent(HolderStatus),
    /// The request is invalid or not allowed.
    Refused,
}

/// Why a frame could not be read.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("the stream failed or ended early")]
    Io(#[from] io::Error),
    /// The frame is longer than its kind allows.
    #[error("a frame of {length} bytes exceeds the limit of its kind")]
    TooLong { length: u64 },
    /// The frame is no message of this version, or has invalid values.
    #[error("a frame cannot be decoded")]
    Malformed,
    #[error("unknown version {0} of the blob protocol")]
    Version(u32),
}

/// Reads a request; `None` at the end of the stream.
pub(super) async fn read_request<S: AsyncRead + Unpin>(
    stream: &mut S,
) -> Result<Option<AnyRequest>, CodecError> {
    let Some(frame) = read_frame(stream, MAX_REQUEST_SIZE).await? else { return Ok(None) };
    let request = wire::Request::decode(frame.as_slice()).map_err(|_| CodecError::Malformed)?;
    check_version(request.version)?;
    parse_request(request).map(Some).ok_or(CodecError::Malformed)
}

/// Reads the header of a response about a blob with this piece layout.
pub(super) async fn read_response_header<S: AsyncRead + Unpin>(
    stream: &mut S,
    layout: &PieceLayout,
) -> Result<ResponseHeader, CodecError> {
    let frame = match read_frame(stream, MAX_HEADER_SIZE).await {
        // Such a length is a refusal: the peer is stopping or has too many streams. It says nothing about the blob.
        Err(CodecError::TooLong { length }) if length >= FIRST_REFUSAL.into() => {
            return Err(io::Error::from(io::ErrorKind::ConnectionRefused).into());
        }
        frame => frame?.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?,
    };
    let header = wire::Header::decode(frame.as_slice()).map_err(|_| CodecError::Malformed)?;
    check_version(header.version)?;
    parse_response_header(header, layout).ok_or(CodecError::Malformed)
}

pub(super) async fn write_request<S: AsyncWrite + Unpin>(
    stream: &mut S,
    request: &Request,
) -> io::Result<()> {
    let part = match &request.part {
        PieceRequest::List => wire::request::What::List(wire::List {}),
        PieceRequest::Status => wire::request::What::Have(wire::Have {}),
        PieceRequest::Whole => wire::request::What::Whole(wire::Whole {}),
        PieceRequest::Leaves(leaves) => {
            let count = u32::try_from(leaves.end - leaves.start).unwrap_or(u32::MAX);
            wire::request::What::Leaves(wire::Leaves { first: leaves.start, count })
        }
    };
    write_blob_request(stream, request.blob, part).await
}

pub(super) async fn write_delta_request<S: AsyncWrite + Unpin>(
    stream: &mut S,
    request: &DeltaRequest,
) -> io::Result<()> {
    let bases = request.bases.iter().map(|base| base.to_bytes()).collect();
    let delta = wire::Delta { bases, offset: request.offset, direct: request.is_direct };
    write_blob_request(stream, request.blob, wire::request::What::Delta(delta)).await
}

async fn write_blob_request<S: AsyncWrite + Unpin>(
    stream: &mut S,
    blob: BlobCopy,
    part: wire::request::What,
) -> io::Result<()> {
    let BlobCopy { digest, generation, size, pieces_root } = blob;
    let request = wire::Request {
        version: VERSION,
        digest: digest.to_bytes(),
        generation: generation.to_bytes().to_vec(),
        size,
        pieces_root: pieces_root.to_vec(),
        what: Some(part),
    };
    frame::write(stream, &request.encode_to_vec()).await
}

pub(super) async fn write_response_header<S: AsyncWrite + Unpin>(
    stream: &mut S,
    header: &ResponseHeader,
) -> io::Result<()> {
    let mut message = wire::Header { version: VERSION, ..wire::Header::default() };
    let (result, status) = match header {
        ResponseHeader::Content { length, status } => {
            message.length = *length;
            (wire::Status::Here, Some(status))
        }
        ResponseHeader::Missing(status) => (wire::Status::Missing, Some(status)),
        ResponseHeader::Busy(after) => {
            message.retry_after_ms = u32::try_from(after.as_millis()).unwrap_or(u32::MAX);
            (wire::Status::Busy, None)
        }
        ResponseHeader::AlreadySent(status) => (wire::Status::Busy, Some(status)),
        ResponseHeader::Refused => (wire::Status::Refused, None),
    };
    message.status = result.into();
    message.holding = status.map(encode_status);
    frame::write(stream, &message.encode_to_vec()).await
}

pub(super) async fn write_delta_message<S: AsyncWrite + Unpin>(
    stream: &mut S,
    message: &DeltaMessage,
) -> io::Result<()> {
    let what = match message {
        DeltaMessage::Waiting => Some(What::Waiting(true)),
        DeltaMessage::Segment { base, length } => {
            let length = u32::try_from(*length).unwrap_or(u32::MAX);
            Some(What::Segment(wire::DeltaSegment { base: base.to_bytes(), length }))
        }
        DeltaMessage::End => Some(What::End(true)),
        DeltaMessage::Neighbour(node) => Some(What::Neighbour(node.get())),
        DeltaMessage::Unavailable => None,
    };
    frame::write(stream, &wire::DeltaMessage { version: VERSION, what }.encode_to_vec()).await
}

pub(super) async fn read_delta_message<S: AsyncRead + Unpin>(
    stream: &mut S,
) -> Result<DeltaMessage, CodecError> {
    let frame =
        read_frame(stream, MAX_REQUEST_SIZE).await?.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
    let message = wire::DeltaMessage::decode(frame.as_slice()).map_err(|_| CodecError::Malformed)?;
    check_version(message.version)?;
    let message = match message.what {
        Some(What::Waiting(_)) => Some(DeltaMessage::Waiting),
        Some(What::Segment(wire::DeltaSegment { base, length })) => Digest::from_bytes(&base)
            .filter(|_| length <= MAX_SEGMENT_SIZE)
            .map(|base| DeltaMessage::Segment { base, length: length as usize }),
        Some(What::End(_)) => Some(DeltaMessage::End),
        Some(What::Neighbour(node)) => NodeId::new(node).map(DeltaMessage::Neighbour),
        None => Some(DeltaMessage::Unavailable),
    };
    message.ok_or(CodecError::Malformed)
}

/// Confirms to the holder that all bytes of its response have arrived.
pub(super) async fn acknowledge<S: AsyncWrite + Unpin>(stream: &mut S) -> io::Result<()> {
    stream.write_all(&[ACKNOWLEDGEMENT]).await?;
    stream.flush().await
}

/// Waits for the confirmation of [`acknowledge`]. Cancel safe.
pub(super) async fn read_acknowledgement<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<()> {
    if stream.read_u8().await? == ACKNOWLEDGEMENT { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

fn check_version(version: u32) -> Result<(), CodecError> {
    if version == VERSION { Ok(()) } else { Err(CodecError::Version(version)) }
}

fn parse_request(request: wire::Request) -> Option<AnyRequest> {
    let blob = BlobCopy {
        digest: Digest::from_bytes(&request.digest)?,
        generation: UploadId::from_bytes(&request.generation)?,
        size: Some(request.size).filter(|size| *size <= MAX_BLOB_SIZE)?,
        pieces_root: request.pieces_root.try_into().ok()?,
    };
    let part = match request.what? {
        wire::request::What::List(_) => PieceRequest::List,
        wire::request::What::Have(_) => PieceRequest::Status,
        wire::request::What::Whole(_) => (blob.size < SMALL_BLOB_SIZE).then_some(PieceRequest::Whole)?,
        wire::request::What::Leaves(wire::Leaves { first, count }) => {
            let end = first.checked_add(count.into())?;
            let fits = (1..=MAX_REQUEST_LEAVES).contains(&count.into())
                && end <= PieceLayout::of(blob.size).leaves();
            PieceRequest::Leaves(fits.then_some(first..end)?)
        }
        wire::request::What::Delta(wire::Delta { bases, offset, direct: is_direct }) => {
            let bases: Vec<Digest> =
                bases.iter().map(|base| Digest::from_bytes(base)).collect::<Option<_>>()?;
            let fits = (1..=MAX_BASES).contains(&bases.len());
            return fits.then_some(AnyRequest::Delta(DeltaRequest { blob, bases, offset, is_direct }));
        }
    };
    Some(AnyRequest::Pieces(Request { blob, part }))
}

fn parse_response_header(header: wire::Header, layout: &PieceLayout) -> Option<ResponseHeader> {
    let result = header.status();
    let status = match header.holding {
        Some(status) => Some(parse_status(status, layout)?),
        None => None,
    };
    Some(match (result, status) {
        (wire::Status::Refused, _) => ResponseHeader::Refused,
        (wire::Status::Busy, Some(status)) => ResponseHeader::AlreadySent(status),
        (wire::Status::Busy, None) => {
            ResponseHeader::Busy(Duration::from_millis(header.retry_after_ms.into()))
        }
        (wire::Status::Missing, Some(status)) => ResponseHeader::Missing(status),
        (wire::Status::Here, Some(status)) => ResponseHeader::Content { length: header.length, status },
        (wire::Status::Unspecified | wire::Status::Missing | wire::Status::Here, _) => return None,
    })
}

fn encode_status(status: &HolderStatus) -> wire::Holding {
    wire::Holding {
        complete: status.leaves.is_none(),
        leaves: status.leaves.as_ref().map(LeafSet::to_bytes).unwrap_or_default(),
        given: status.sent.to_bytes(),
        askers: status.requesters.iter().take(MAX_REQUESTERS).map(|node| node.get()).collect(),
    }
}

fn parse_status(status: wire::Holding, layout: &PieceLayout) -> Option<HolderStatus> {
    let leaves = LeafSet::from_bytes(layout.leaves(), &status.leaves)?;
    Some(HolderStatus {
        leaves: (!status.complete).then_some(leaves),
        sent: LeafSet::from_bytes(layout.leaves(), &status.given)?,
        requesters: status.askers.into_iter().take(MAX_REQUESTERS).filter_map(NodeId::new).collect(),
    })
}

/// Reads a frame of at most `max` bytes; `None` if the stream ends before it.
async fn read_frame<S: AsyncRead + Unpin>(stream: &mut S, max: usize) -> Result<Option<Vec<u8>>, CodecError> {
    let mut length = [0; 4];
    if stream.read(&mut length[..1]).await? == 0 {
        return Ok(None);
    }
    stream.read_exact(&mut length[1..]).await?;
    let length = u32::from_be_bytes(length);
    let fits = usize::try_from(length).ok().filter(|length| *length <= max);
    let mut frame = vec![0; fits.ok_or(CodecError::TooLong { length: length.into() })?];
    stream.read_exact(&mut frame).await?;
    Ok(Some(frame))
}

#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
