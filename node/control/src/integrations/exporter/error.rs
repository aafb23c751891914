//! Errors of exports, and whether they concern one image or all.

use std::sync::Arc;

use outgoing::{RegistryClient, RemoteError};
use proto::digest::Digest;
use proto::image_manifests::TooManyManifests;
use proto::name::{RepositoryName, Tag};
use store::RegistryError;
use store::outbound::OutboundError;
use upstream::UpstreamError;

use crate::job_run::error::JobError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    /// The registry will never accept this image.
    #[error("{host} refuses the image")]
    ImageRefused {
        host: String,
        #[source]
        source: RemoteError,
    },
    #[error("{host} has no repository {name}, and creates none for a push: create it there")]
    NoRepository { host: String, name: RepositoryName },
    /// The registry works, and may accept this image later.
    #[error("{host} fails at this image")]
    ImageFailed {
        host: String,
        #[source]
        source: RemoteError,
    },
    /// The registry accepts no image at the moment.
    #[error("cannot send images to {host}")]
    RegistryUnavailable {
        host: String,
        #[source]
        source: RemoteError,
    },
    /// Everything else that belongs to the image was sent.
    #[error(
        "{host} has other signatures or documents under the tag {tag}: delete that tag there, then export again"
    )]
    TagInUse { host: String, tag: Tag },
    #[error("{host} still has the image {image}, so what is attached to it stays too")]
    SubjectRemains { host: String, image: Digest },
    #[error(transparent)]
    TooMany(#[from] TooManyManifests),
    #[error("{0}: delete the image here, or remove the recall")]
    Recalled(Arc<proto::admin::recall::Recalled>),
    #[error("no node has the layer {0}")]
    LayerLost(Digest),
    #[error("parts of the cached image cannot be fetched from its upstream registry")]
    Upstream(#[source] Arc<UpstreamError>),
    /// This node repairs the damaged copy, so a retry can succeed.
    #[error("the layer {digest} cannot be sent")]
    LayerUnreadable {
        digest: Digest,
        #[source]
        source: RemoteError,
    },
    /// The image may have come from the other registry, so exporting it could start a cycle.
    #[error("the repository's name already contains the export's prefix: the image may have come from there")]
    Cycle,
    #[error("the export's prefix makes the repository's name invalid")]
    InvalidName,
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

impl From<ExportError> for JobError {
    fn from(error: ExportError) -> Self {
        Self::Integration(error.into())
    }
}

impl ExportError {
    pub(super) fn of(remote: &RegistryClient, source: RemoteError) -> Self {
        let host = remote.host();
        match source {
            RemoteError::Refused(..) | RemoteError::InvalidResponse(_) | RemoteError::NotFound => {
                Self::ImageRefused { host, source }
            }
            source => Self::RegistryUnavailable { host, source },
        }
    }

    /// Whether the next images would fail too.
    pub(crate) fn concerns_all_images(&self) -> bool {
        matches!(self, Self::RegistryUnavailable { .. } | Self::Outbound(_))
    }

    /// Such an error is final, so that it never holds up other images, but it ends with the recall.
    pub(crate) fn is_recall(&self) -> bool {
        matches!(self, Self::Recalled(_))
    }

    /// Whether a retry would fail again. The error concerns only this image, so the next images can be sent.
    pub(crate) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::ImageRefused { .. }
                | Self::NoRepository { .. }
                | Self::TagInUse { .. }
                | Self::SubjectRemains { .. }
                | Self::TooMany(_)
                | Self::LayerLost(_)
                | Self::Recalled(_)
                | Self::Cycle
                | Self::InvalidName
        )
    }
}
