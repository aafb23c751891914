//! Converts the errors of other modules, which do not know this API, into its error responses.

use axum::http::{StatusCode, header};
use blobs::BlobError;
use cluster::{ProposeError, ReadError};
use peer::exchange::FetchError;
use proto::manifest::ManifestError;
use runtime::telemetry::log::error_chain;
use store::RegistryError;

use super::error::{Code, OciError};
use super::operation::OperationError;
use crate::forwarder::ForwardError;

impl From<OperationError> for OciError {
    fn from(reason: OperationError) -> Self {
        match reason {
            OperationError::NotFound => {
                Self::new(Code::Unsupported, "there is nothing at this path").status(StatusCode::NOT_FOUND)
            }
            OperationError::MethodNotAllowed(allow) => {
                Self::new(Code::Unsupported, "this path has no such method").header(header::ALLOW, allow)
            }
            OperationError::InvalidName => {
                Self::new(Code::NameInvalid, proto::name::NameError::Repository.to_string())
            }
            OperationError::InvalidDigest => {
                Self::new(Code::DigestInvalid, "a digest is sha256:<64 hex> or sha512:<128 hex>")
            }
            OperationError::InvalidTag => {
                Self::new(Code::TagInvalid, proto::name::NameError::Tag.to_string())
            }
            OperationError::NoSuchTag => Self::no_such_manifest(),
        }
    }
}

impl From<ProposeError> for OciError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::TooLarge => Self::new(Code::ManifestInvalid, "too large to be stored")
                .status(StatusCode::PAYLOAD_TOO_LARGE),
            ProposeError::Full => Self::out_of_space(),
            other => {
                tracing::warn!(reason = %error_chain(&other), "the cluster did not confirm a write");
                Self::unavailable("the cluster did not confirm the write; it may still take effect")
            }
        }
    }
}

impl From<ReadError> for OciError {
    fn from(error: ReadError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "cannot read the metadata");
        Self::unavailable("the metadata cannot be read at the moment")
    }
}

impl From<ForwardError> for OciError {
    /// The uploads of a removed node are lost, but a node that is away may return with them.
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::UnknownNode => Self::no_such_upload(),
            ForwardError::Unreachable(_) | ForwardError::Broken(_) => {
                tracing::warn!(reason = %error_chain(&error), "cannot forward a request about an upload");
                Self::unavailable("the node that holds the upload cannot be reached")
            }
        }
    }
}

impl From<BlobError> for OciError {
    /// Errors whose response needs the session's offset are converted in `upload`, which knows it.
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::UploadUnknown => Self::no_such_upload(),
            BlobError::Superseded => Self::new(Code::RangeInvalid, error.to_string()),
            BlobError::OffsetMismatch { .. } => {
                Self::new(Code::RangeInvalid, "the chunk does not begin at the upload's offset")
            }
            BlobError::LengthMismatch { .. } => {
                Self::new(Code::SizeInvalid, "the length of the body differs from the announced one")
            }
            BlobError::TooManyUploads { .. } => {
                let text = format!("{error}; finish some, or end them with `shoal upload cancel`");
                Self::new(Code::TooManyRequests, text).header(header::RETRY_AFTER, "60")
            }
            BlobError::DigestMismatch { .. } => {
                Self::new(Code::DigestInvalid, "the content does not match the digest")
            }
            BlobError::Body(_) => Self::new(Code::BlobUploadInvalid, "the body ended early"),
            BlobError::Full => Self::out_of_space(),
            BlobError::Missing | BlobError::Damaged => {
                Self::unavailable("this blob's copy is damaged: push it again")
            }
            other => {
                tracing::error!(reason = %error_chain(&other), "blob storage failed");
                Self::unavailable("blob storage does not work at the moment")
            }
        }
    }
}

impl From<ManifestError> for OciError {
    fn from(error: ManifestError) -> Self {
        let (code, status) = match &error {
            ManifestError::Digest { .. } => (Code::DigestInvalid, StatusCode::BAD_REQUEST),
            ManifestError::TooLarge { .. } => (Code::ManifestInvalid, StatusCode::PAYLOAD_TOO_LARGE),
            _ => (Code::ManifestInvalid, StatusCode::BAD_REQUEST),
        };
        Self::new(code, error_chain(&error)).status(status)
    }
}

impl From<RegistryError> for OciError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Read(error) => error.into(),
            RegistryError::Propose(error) => error.into(),
            RegistryError::Blob(error) => error.into(),
            RegistryError::LayerTooLarge(_) => {
                Self::new(Code::SizeInvalid, error.to_string()).status(StatusCode::PAYLOAD_TOO_LARGE)
            }
            RegistryError::NotCreated => Self::new(Code::NameUnknown, error.to_string()),
            RegistryError::Recalled(_) => Self::recalled(error.to_string()),
            RegistryError::OverQuota(_) | RegistryError::Protected => {
                Self::new(Code::Denied, error.to_string())
            }
            RegistryError::TooManyRequests(_) => {
                Self::new(Code::TooManyRequests, error.to_string()).header(header::RETRY_AFTER, "1")
            }
            RegistryError::Overloaded => {
                Self::new(Code::TooManyRequests, error.to_string()).header(header::RETRY_AFTER, "5")
            }
            // The specification knows only 400 and 405 for a deletion that the registry does not support.
            RegistryError::ReferencedByIndex(_) => {
                Self::new(Code::Unsupported, error.to_string()).header(header::ALLOW, "GET, HEAD, PUT")
            }
            // The client is not at fault: the commit took an hour, or the clock of the leader jumped.
            RegistryError::StagingExpired => {
                Self::unavailable("the blob was not committed in time: push it again")
            }
            RegistryError::TooFewCopies { copies, zones } => {
                tracing::warn!(copies, zones, "too few copies to accept a blob");
                Self::unavailable("too few nodes could store a copy of the blob: push it again")
            }
            RegistryError::Fetch(FetchError::NoRoom) => Self::out_of_space(),
            RegistryError::Fetch(FetchError::Source(reason)) => {
                tracing::warn!(%reason, "cannot read a blob from the bucket");
                Self::bucket_unavailable()
            }
            RegistryError::Fetch(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot fetch a blob from other nodes");
                let is_far = matches!(error, FetchError::Budget);
                let far = "the blob is in another region, and this node's transfer budget for other regions is used up";
                Self::unavailable(if is_far { far } else { "the nodes that have the blob cannot be reached" })
            }
            RegistryError::Template(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot create a repository");
                Self::unavailable("the repository creation template cannot be used: store it again")
            }
            RegistryError::Replication(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot replicate images");
                Self::unavailable("the replication configuration cannot be used: store it again")
            }
            RegistryError::Rule(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot fetch from upstream");
                Self::unavailable("the pull-through cache rule cannot be used: create it again")
            }
            RegistryError::Scan(_) | RegistryError::Advisories(_) | RegistryError::Remote(_) => {
                tracing::warn!(reason = %error_chain(&error), "cannot scan an image");
                Self::unavailable("the image could not be scanned: try again")
            }
            RegistryError::Gate(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot check a gate");
                Self::unavailable("the gate of this repository cannot be used: set it again")
            }
            RegistryError::Outbox(error) => error.into(),
            RegistryError::Document(refusal) => {
                tracing::warn!(reason = %refusal, "cannot store a document");
                Self::unavailable("a record could not be stored: try again")
            }
            RegistryError::Unexpected => {
                tracing::error!("the state machine returned the response of another command");
                Self::unavailable("internal error: see the log of this node")
            }
        }
    }
}
