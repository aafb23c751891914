//! Errors of exports, and whether they concern one image or all.

use std::sync::Arc;

use outgoing::{Fault, OutgoingError, RegistryClient, RemoteError, ServerError};
use proto::digest::Digest;
use proto::image_manifests::TooManyManifests;
use proto::name::{RepositoryName, Tag};
use store::RegistryError;
use store::outbound::OutboundError;
use upstream::UpstreamError;

use crate::dead_letter::Retry;
use crate::job_run::error::JobError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{}", describe(host, source))]
    Remote {
        host: String,
        #[source]
        source: RemoteError,
    },
    #[error("{host} has no repository {name}, and creates none for a push: create it there")]
    NoRepository { host: String, name: RepositoryName },
    /// Everything else that belongs to the image was sent.
    #[error(
        "{host} has other signatures or documents under the tag {tag}: delete that tag there, then export again"
    )]
    TagInUse { host: String, tag: Tag },
    #[error("{host} still has the image {image}, so what is attached to it stays too")]
    SubjectRemains { host: String, image: Digest },
    /// A pause, whose reason is an earlier error of this type.
    #[error(transparent)]
    Outgoing(#[from] OutgoingError),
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

fn describe(host: &str, error: &RemoteError) -> String {
    match Retry::after(error.fault()) {
        None => format!("cannot send images to {host}"),
        Some(Retry::Soon) => format!("{host} fails at this image"),
        Some(_) => format!("{host} refuses the image"),
    }
}

impl ServerError for ExportError {
    fn fault(&self) -> Fault {
        match self {
            Self::Remote { source, .. } => source.fault(),
            Self::Outgoing(error) => error.fault(),
            Self::NoRepository { .. } => Fault::Missing,
            Self::TagInUse { .. } | Self::SubjectRemains { .. } => Fault::Refused,
            _ => Fault::Local,
        }
    }
}

impl ExportError {
    pub(super) fn of(remote: &RegistryClient, source: RemoteError) -> Self {
        Self::Remote { host: remote.host(), source }
    }

    /// Returns when the image is tried again. `None`: the next images would fail too.
    pub(crate) fn retry(&self) -> Option<Retry> {
        match self {
            Self::Recalled(_) | Self::Upstream(_) | Self::LayerUnreadable { .. } | Self::Registry(_) => {
                Some(Retry::Soon)
            }
            Self::TooMany(_) | Self::LayerLost(_) | Self::Cycle | Self::InvalidName => Some(Retry::Rarely),
            error => Retry::after(error.fault()),
        }
    }
}
