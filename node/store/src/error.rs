//! Reasons why a valid request could not be executed.

use std::io;
use std::sync::Arc;

use blobs::BlobError;
use cluster::documents::{DocumentError, DocumentRefusal};
use cluster::{ProposeError, ReadError, StorageError};
use cluster_core::state::StateError;
use peer::exchange::FetchError;
use proto::admin::recall::Recalled;
use proto::digest::Digest;
use proto::gate::GateError;
use proto::replication::ReplicationError;
use proto::settings::TemplateError;
use proto::upstream::StoredRuleError;

use crate::quota::ExceededQuota;

pub type Result<T, E = RegistryError> = std::result::Result<T, E>;

/// Result of an operation that can be refused. `Err`: the operation failed, because of this node or the cluster.
/// `Ok(Err(refusal))`: it was refused for a reason that the caller can handle.
pub type RefusableResult<T, Refusal> = Result<Result<T, Refusal>>;

#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("the metadata could not be read")]
    Read(#[from] ReadError),
    /// The cluster did not confirm the change. It may still take effect.
    #[error("the cluster did not confirm the change")]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error("the layer is too large: {0}")]
    LayerTooLarge(ExceededQuota),
    #[error("the image is protected from deletion")]
    Protected,
    /// A client has uploaded or mounted a recalled layer.
    #[error(transparent)]
    Recalled(Arc<Recalled>),
    #[error("the index {0} of this repository contains the image: delete the index first, then the image")]
    ReferencedByIndex(Digest),
    #[error(transparent)]
    OverQuota(ExceededQuota),
    #[error("too many requests per second: {0}")]
    TooManyRequests(ExceededQuota),
    /// The upload stays open, so that the client can repeat its last request.
    #[error("too many uploads are waiting to be stored: try again in a few seconds")]
    Overloaded,
    /// The upload took so long that its bytes may be deleted. The client must push again.
    #[error("the staged upload has expired")]
    StagingExpired,
    /// Too few nodes could store a copy in time. Nothing became visible.
    #[error("too few copies of the blob: {copies} copies in {zones} zones")]
    TooFewCopies { copies: u32, zones: u32 },
    #[error("the blob could not be fetched")]
    Fetch(#[from] FetchError),
    /// In this registry, pushes create repositories only if a template allows it.
    #[error("the repository does not exist, and no creation template allows a push to create it")]
    NotCreated,
    /// A stored creation template that this release does not accept; an older one did.
    #[error("a creation template cannot be used")]
    Template(#[from] TemplateError),
    /// A stored replication configuration that this release does not accept; an older one did.
    #[error("the replication configuration cannot be used")]
    Replication(#[from] ReplicationError),
    /// A stored pull-through cache rule that this release does not accept; an older one did.
    #[error("a pull-through cache rule cannot be used")]
    Rule(#[from] StoredRuleError),
    /// The advisories are damaged or belong to another release.
    #[error("the advisories cannot be used: import them again")]
    Advisories(#[source] ::advisories::DataError),
    /// A stored gate that this release does not accept; an older one did.
    #[error("a gate of the registry cannot be used")]
    Gate(#[from] GateError),
    #[error("a layer could not be scanned")]
    Scan(#[source] scanner::ScanError),
    /// Another registry did not send an image.
    #[error(transparent)]
    Remote(outgoing::RemoteError),
    /// The outbox of this edge cannot be read.
    #[error(transparent)]
    Outbox(#[from] OutboxError),
    #[error("a document could not be stored")]
    Document(#[source] DocumentRefusal),
    /// The state machine returned the response of another command.
    #[error("unexpected response of the state machine")]
    Unexpected,
}

impl From<StateError<StorageError>> for RegistryError {
    fn from(error: StateError<StorageError>) -> Self {
        Self::Read(error.into())
    }
}

impl From<DocumentError> for RegistryError {
    fn from(error: DocumentError) -> Self {
        match error {
            DocumentError::Refused(refusal) => Self::Document(refusal),
            DocumentError::Read(error) => error.into(),
            DocumentError::Propose(error) => error.into(),
        }
    }
}

/// Reasons why an edge cannot use its outbox.
#[derive(Debug, thiserror::Error)]
pub enum OutboxError {
    /// The push exceeds the size of the outbox.
    #[error(
        "the outbox of this site is full: it would need {}, and {} are allowed. \
         Push again when the cluster can be reached, or start the edge with a larger --outbox",
        proto::size::format(*needed),
        proto::size::format(*allowed)
    )]
    Full { needed: u64, allowed: u64 },
    /// The outbox would have too many records. Their number is limited because all are kept in memory.
    #[error(
        "the outbox of this site is full: it would have {needed} {records}, and {allowed} are allowed. \
         Push again when the cluster can be reached, or remove pushes with `shoal edge outbox drop`"
    )]
    TooManyRecords { records: &'static str, needed: usize, allowed: usize },
    #[error("the disk of this site is full")]
    DiskFull,
    #[error("cannot read or write the outbox")]
    Io(#[source] io::Error),
    /// This edge's copy of the metadata cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<io::Error> for OutboxError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull,
            _ => Self::Io(error),
        }
    }
}

impl From<StateError<StorageError>> for OutboxError {
    fn from(error: StateError<StorageError>) -> Self {
        Self::Read(error.into())
    }
}
