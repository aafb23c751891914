//! Why a fetch has failed, and what follows from that.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use blobs::BlobError;
use outgoing::{Fault, RemoteError, ServerError as _};
use proto::digest::Digest;
use store::outbound::OutboundError;
use store::{ManifestRefusal, RegistryError};

use crate::MAX_PREFETCHED_TAGS;

pub type UpstreamResult<T> = Result<T, Arc<UpstreamError>>;

#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The upstream registry responded with an error or did not respond.
    #[error("{host}")]
    Remote {
        host: String,
        #[source]
        source: RemoteError,
    },
    #[error("{url} has the image, but not its layer {layer}: ask its publisher to push it again")]
    MissingLayer { url: String, layer: Digest },
    /// No request can be sent to the registry.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// The image cannot be stored.
    #[error(transparent)]
    Refused(#[from] ManifestRefusal),
    /// This registry failed, not the upstream one.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(
        "{0} tags of the upstream registry match the rule, which may fetch at most {max}: use a narrower pattern",
        max = MAX_PREFETCHED_TAGS
    )]
    TooManyTags(usize),
    #[error(
        "the image is new, and the cache's cool-down holds it back until {}: pull an older one, or ask an operator for \
         `shoal cache refresh --skip-cool-down`",
        humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(*.release_ms))
    )]
    CoolingDown { release_ms: u64 },
    #[error("other fetches keep changing the tag, or taking the room of the image: try again")]
    Contended,
    #[error("the node is shutting down")]
    Stopping,
}

impl UpstreamError {
    pub fn fault(&self) -> Fault {
        match self {
            Self::Remote { source, .. } => source.fault(),
            Self::MissingLayer { .. } => Fault::Missing,
            Self::Refused(_) | Self::CoolingDown { .. } => Fault::Unusable,
            Self::Outbound(_)
            | Self::Registry(_)
            | Self::TooManyTags(_)
            | Self::Contended
            | Self::Stopping => Fault::Local,
        }
    }

    pub fn is_recalled(&self) -> bool {
        matches!(self, Self::Refused(ManifestRefusal::Recalled(_)))
    }

    /// Whether a quota has no room for the content.
    pub fn lacks_room(&self) -> bool {
        matches!(
            self,
            Self::Refused(ManifestRefusal::OverQuota(_)) | Self::Registry(RegistryError::OverQuota(_))
        )
    }

    /// Returns the message for clients if a quota, a recall or a cool-down has stopped the fetch.
    pub fn refusal(&self) -> Option<String> {
        match self {
            Self::Refused(ManifestRefusal::OverQuota(_) | ManifestRefusal::Recalled(_))
            | Self::CoolingDown { .. } => Some(self.to_string()),
            Self::Registry(error @ (RegistryError::OverQuota(_) | RegistryError::LayerTooLarge(_))) => {
                Some(error.to_string())
            }
            _ => None,
        }
    }

    /// Whether this cluster cannot store a layer at the moment, for example because a disk is full or a quota is used
    /// up. Upstream can still send it.
    pub fn is_storage_failure(&self) -> bool {
        use BlobError::{Full, Io, TooManyUploads, VolumeFailed};
        match self {
            Self::Registry(RegistryError::Propose(_) | RegistryError::TooFewCopies { .. }) => true,
            Self::Registry(RegistryError::OverQuota(exceeded)) => exceeded.limits_bytes(),
            Self::Registry(RegistryError::Blob(error)) => {
                matches!(error, Full | Io { .. } | VolumeFailed | TooManyUploads { .. })
            }
            _ => false,
        }
    }
}

/// Accepts that upstream lacks a part, or has one that cannot be stored.
pub(super) fn unless_absent(fetched: UpstreamResult<()>) -> UpstreamResult<()> {
    use Fault::{BadRequest, Hidden, Missing, Refused, Unusable};
    match fetched {
        Err(error) if error.lacks_room() => Err(error),
        Err(error) if matches!(error.fault(), Missing | Hidden | Unusable | BadRequest | Refused) => Ok(()),
        fetched => fetched,
    }
}
