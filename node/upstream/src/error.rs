//! Why a fetch has failed, and what follows from that.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use blobs::BlobError;
use outgoing::{OutgoingError, RemoteError};
use proto::digest::Digest;
use store::outbound::OutboundError;
use store::{ManifestRefusal, RegistryError};

use crate::MAX_PREFETCHED_TAGS;
use crate::circuit_breaker::{self, Pause, PauseReason, is_outage};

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
    #[error("requests to {host} are paused for another {} s because {}", .pause.left.as_secs(), .pause.reason)]
    Paused { host: String, pause: Pause },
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
    /// Whether the upstream registry does not have the content, or does not show it to this user.
    pub fn is_missing(&self) -> bool {
        matches!(
            self,
            Self::Remote { source: RemoteError::NotFound | RemoteError::Inaccessible(_), .. }
                | Self::MissingLayer { .. }
        )
    }

    /// Unlike for [`Self::is_missing`], a denial is not enough. See [`outgoing::RegistryClient::resolve_strictly`].
    pub fn is_deleted(&self) -> bool {
        matches!(self, Self::Remote { source: RemoteError::NotFound, .. })
    }

    pub fn is_recalled(&self) -> bool {
        matches!(self, Self::Refused(ManifestRefusal::Recalled(_)))
    }

    /// Whether the upstream registry may have the content, but does not send it to this user.
    pub fn is_withheld(&self) -> bool {
        match self {
            Self::Remote { source: RemoteError::Inaccessible(_) | RemoteError::Forbidden(_), .. } => true,
            // Some registries answer 400 for content that they do not have.
            Self::Remote { source: RemoteError::Refused(status, _), .. } => status.as_u16() != 400,
            _ => false,
        }
    }

    /// Whether the upstream registry is out of reach or limits requests, or requests are paused. The outage is logged
    /// once, so single requests need not log it.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Paused { .. } => true,
            Self::Remote { source, .. } => is_outage(source),
            _ => false,
        }
    }

    /// Returns the time to wait if the upstream registry limits requests.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Remote { source: RemoteError::RateLimited(after), .. } => {
                Some(after.unwrap_or(circuit_breaker::FIRST_RATE_LIMIT_PAUSE))
            }
            Self::Paused { pause: Pause { left, reason: PauseReason::RateLimit }, .. } => Some(*left),
            _ => None,
        }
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

    /// Whether the upstream registry sent content that is invalid or that this cluster refuses.
    pub(crate) fn is_unusable(&self) -> bool {
        use RemoteError::{InvalidResponse, Outgoing};
        match self {
            Self::Refused(_) | Self::CoolingDown { .. } => true,
            Self::Remote { source, .. } => {
                matches!(source, InvalidResponse(_) | Outgoing(OutgoingError::TooLarge(_)))
            }
            _ => false,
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
    match fetched {
        Err(error) if error.lacks_room() => Err(error),
        // Some registries answer 400 for a tag that they do not have.
        Err(error) if error.is_missing() || error.is_unusable() || is_bad_request(&error) => Ok(()),
        fetched => fetched,
    }
}

fn is_bad_request(error: &UpstreamError) -> bool {
    matches!(error, UpstreamError::Remote { source: RemoteError::Refused(..), .. })
}
