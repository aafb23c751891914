//! The parts of a delta transfer that the node implements. This module treats the segments of a delta as opaque bytes.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::digest::Digest;
use proto::identity::NodeId;

use super::session::{HolderCandidate, PeerLocality};

/// A part of a delta that can be applied by itself.
#[derive(Clone, Debug)]
pub struct DeltaSegment {
    pub base: Digest,
    pub bytes: Bytes,
}

/// Reads a segment. It takes memory only when it is awaited.
pub type UnreadSegment = BoxFuture<'static, io::Result<DeltaSegment>>;

/// The response to a [`super::DeltaRequest`].
pub enum DeltaOffer {
    /// Another node may have a delta.
    Unavailable,
    /// This node has requested the same delta, and is nearer to the requesting one.
    Neighbour(NodeId),
    /// The segments in order, as they become ready. Parts of the blob that a delta would not shorten have none. An
    /// error counts as [`DeltaOffer::Unavailable`].
    Segments(BoxStream<'static, io::Result<UnreadSegment>>),
}

/// How a fetch tries to get a delta before it requests leaves over a slow link.
pub struct DeltaPlan {
    /// Holders to ask, in this order. At least one.
    pub senders: Vec<HolderCandidate>,
    pub bases: Vec<Digest>,
    /// Holders at this distance or more get no requests for leaves until the delta has ended.
    pub far: PeerLocality,
    pub rebuilder: Box<dyn Rebuilder>,
}

/// Turns segments into bytes of the blob. Dropped when the fetch needs no more of them.
pub trait Rebuilder: Send + Sync {
    /// Returns the range of the blob that a segment covers, and its unchecked bytes. The segment is not trusted.
    fn rebuild(&mut self, segment: DeltaSegment) -> BoxFuture<'_, io::Result<(Range<u64>, Bytes)>>;

    /// Reports how the transfer ended. Not called if the fetch ends first.
    fn end(&mut self, result: Result<(), DeltaFailure>);
}

/// Why a fetch gets the rest of its blob as leaves.
#[derive(Debug, thiserror::Error)]
pub enum DeltaFailure {
    #[error("no node offered a delta")]
    Unavailable,
    #[error("the sender of the delta stopped")]
    Broken,
    #[error("the delta or its base cannot be used: {0}")]
    Unusable(io::Error),
    #[error("the delta gave bytes that do not belong to the blob")]
    Wrong,
}
