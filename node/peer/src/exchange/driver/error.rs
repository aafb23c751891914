//! Errors of a fetch.

use std::sync::Arc;

use crate::exchange::session::FetchFailure;

/// The sink cannot store the blob, for example because the disk is full or failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("this node cannot store the blob")]
pub struct SinkError(#[source] pub Arc<dyn std::error::Error + Send + Sync>);

/// Why a fetch ended without the blob.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FetchError {
    /// No holder sent the missing parts. Retry later.
    #[error("cannot fetch the blob from other nodes")]
    Failed(#[from] FetchFailure),
    /// This node cannot store the blob.
    #[error("cannot store the fetched blob")]
    Sink(#[from] SinkError),
    /// No node has the blob, and the source of the [`super::Producer`] did not send it.
    #[error("{0}")]
    Source(Arc<str>),
    /// The nodes that can read that source have no room for the blob.
    #[error("no disk has room for the blob")]
    NoRoom,
    /// Like [`FetchError::Failed`], while other regions must not be asked ([`crate::exchange::CrossRegionPolicy`]).
    #[error("no node in this region sent the blob, and the traffic budget for other regions is used up")]
    Budget,
    /// The blob is larger than the protocol allows.
    #[error("the blob is too large to be transferred between nodes")]
    TooLarge,
    /// The node is stopping, or every handle of the fetch was dropped.
    #[error("the fetch was stopped")]
    Stopped,
}
