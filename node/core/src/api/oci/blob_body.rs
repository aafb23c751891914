//! Sends a blob's bytes as a response body, from this node's copy or from other nodes.
//!
//! Every part is checked before it is sent. Where the connection allows it, the bytes are sent with sendfile.

use std::ops::Range;

use axum::body::Body;
use axum::http::header;
use blobs::{BlobCopy, BlobError, Reader};
use bytes::Bytes;
use cluster_core::record::BlobRecord;
use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use peer::exchange::FetchError;
use proto::digest::Digest;
use proto::range::{ByteRange, RangeSelection};
use store::fetch::{fetch_after_error, fetched_bytes, pass_through};
use store::{OpenBlob, RegistryError, Store};

use super::conditions;
use super::error::OciResult;
use super::request::OciRequest;
use crate::http::file_frames::FileFrames;

/// Maximum size of a frame that is copied into memory, in bytes. HTTP/2 holds one frame for each stream whose reader is
/// slow.
const MAX_COPIED_FRAME: usize = 64 << 10;

#[derive(Clone, Debug)]
pub(super) enum Segment {
    /// Headers and boundaries between the ranges of a response.
    Text(Bytes),
    Blob(ByteRange),
}

impl Segment {
    /// Returns the number of bytes.
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Text(text) => text.len() as u64,
            Self::Blob(range) => range.len(),
        }
    }
}

/// Returns the bytes of a blob that the request asks for.
pub(super) fn selected_ranges(
    request: &OciRequest<'_>,
    digest: &Digest,
    size: u64,
) -> OciResult<RangeSelection> {
    Ok(match request.header(header::RANGE)? {
        // Only `GET` has ranges (RFC 9110 §14.2).
        Some(range) if !request.is_head() && conditions::range_applies(&request.parts.headers, digest) => {
            RangeSelection::parse(range, size)
        }
        _ => RangeSelection::Whole,
    })
}

/// A blob that is being sent.
pub(super) struct BlobSource {
    pub(super) store: Store,
    pub(super) copy: BlobCopy,
    pub(super) record: BlobRecord,
    pub(super) frames: Option<FileFrames>,
}

/// Sends `segments` in order. Returns once the first bytes of the blob are available and checked.
///
/// If this node's copy fails, the rest comes from other nodes. If no other node has the blob, the body ends early and
/// the connection is closed. Between frames, the body keeps in memory at most [`MAX_COPIED_FRAME`] bytes of this node's
/// copy (none with sendfile), or one leaf of a copy that is being fetched.
pub(super) async fn body(
    sending: BlobSource,
    opened: OpenBlob,
    segments: Vec<Segment>,
) -> Result<Body, RegistryError> {
    let texts = segments.iter().take_while(|segment| matches!(segment, Segment::Text(_))).count();
    let parts = BodyState {
        sending,
        opened,
        segments: segments.into_iter(),
        remaining: None,
        arriving: None,
        has_fetch_failed: false,
    };
    let mut parts = Box::pin(stream::unfold(Some(parts), |parts| async move {
        let mut parts = parts?;
        match parts.next().await {
            Ok(bytes) => bytes.map(|bytes| (Ok(bytes), Some(parts))),
            Err(error) => {
                tracing::error!(reason = %runtime::telemetry::log::error_chain(&error), "blob not sent to its end");
                Some((Err(error), None))
            }
        }
    }));
    let first = parts.by_ref().take(texts + 1).try_collect::<Vec<Bytes>>().await?;
    Ok(Body::from_stream(stream::iter(first.into_iter().map(Ok)).chain(parts)))
}

/// The part of a body that is still to be sent.
struct BodyState {
    sending: BlobSource,
    opened: OpenBlob,
    segments: std::vec::IntoIter<Segment>,
    /// Rest of the current segment.
    remaining: Option<ByteRange>,
    /// Stream of the bytes of `remaining`, read from `opened`.
    arriving: Option<BoxStream<'static, Result<Bytes, RegistryError>>>,
    /// Whether fetching from other nodes has failed, so that only this node's copy is left.
    has_fetch_failed: bool,
}

impl BodyState {
    /// Returns the next bytes, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, RegistryError> {
        loop {
            if let (Some(arriving), Some(rest)) = (&mut self.arriving, &mut self.remaining) {
                match arriving.next().await {
                    Some(Ok(bytes)) => {
                        rest.start += bytes.len() as u64;
                        return Ok(Some(bytes));
                    }
                    Some(Err(error)) => self.open_other_source(error).await?,
                    None => self.remaining = None,
                }
                self.arriving = None;
            }
            let range = match self.remaining.take().map(Segment::Blob).or_else(|| self.segments.next()) {
                None => return Ok(None),
                Some(Segment::Text(text)) => return Ok(Some(text)),
                Some(Segment::Blob(range)) => range,
            };
            let BlobSource { store, copy, frames, .. } = &self.sending;
            self.arriving = Some(match &self.opened {
                OpenBlob::Fetching(fetch) => {
                    fetched_bytes(store, fetch, copy, range.start..range.end).boxed()
                }
                OpenBlob::Passing(passing) => passing.bytes(range.start..range.end),
                OpenBlob::Local(reader) => local_bytes(reader, frames.clone(), range.start..range.end),
            });
            self.remaining = Some(range);
        }
    }

    /// Continues with other nodes after an error of this node's copy, and the other way round.
    async fn open_other_source(&mut self, error: RegistryError) -> Result<(), RegistryError> {
        let BlobSource { store, copy, record, .. } = &self.sending;
        let is_local = matches!(self.opened, OpenBlob::Local(_));
        self.opened = match error {
            RegistryError::Blob(error) if is_local && !self.has_fetch_failed => {
                OpenBlob::Fetching(fetch_after_error(store, error, copy, record).await?)
            }
            error if is_local => return Err(error),
            // The fetch also ends when a client pushes the same blob here. The whole blob is then on this node.
            error => match store.blobs().open_cached(copy).await {
                Ok(Some(reader)) => {
                    self.has_fetch_failed = true;
                    OpenBlob::Local(reader)
                }
                _ if matches!(error, RegistryError::Fetch(FetchError::Sink(_))) => {
                    pass_through(store, copy).await.ok_or(error)?
                }
                _ => return Err(error),
            },
        };
        Ok(())
    }
}

/// Returns the checked bytes of `range` from this node's copy.
fn local_bytes(
    reader: &Reader,
    frames: Option<FileFrames>,
    range: Range<u64>,
) -> BoxStream<'static, Result<Bytes, RegistryError>> {
    let (parts, reader) = (reader.verified_parts(range), reader.clone());
    match frames {
        // A part is no larger than a frame.
        Some(frames) => {
            let frame = move |part: Range<u64>| {
                frames.frame(reader.file().clone(), part.start, (part.end - part.start) as usize)
            };
            parts.map_ok(frame).map_err(RegistryError::from).boxed()
        }
        None => {
            let copied = parts.map_ok(move |part| copied_frames(reader.clone(), part)).try_flatten();
            copied.map_err(RegistryError::from).boxed()
        }
    }
}

/// Reads `part` in frames of at most [`MAX_COPIED_FRAME`] bytes.
fn copied_frames(
    reader: Reader,
    part: Range<u64>,
) -> impl Stream<Item = Result<Bytes, BlobError>> + Send + use<> {
    stream::try_unfold((reader, part), |(reader, mut rest)| async move {
        if rest.is_empty() {
            return Ok(None);
        }
        let len = ((rest.end - rest.start) as usize).min(MAX_COPIED_FRAME);
        let bytes = reader.read(rest.start, len).await?;
        rest.start += bytes.len() as u64;
        Ok::<_, BlobError>(Some((bytes, (reader, rest))))
    })
}
