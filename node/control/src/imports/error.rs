//! Reasons why an image or a repository of a source cannot be copied.

use std::sync::Arc;
use std::time::Duration;

use cluster::{ProposeError, ReadError, StorageError};
use cluster_core::state::StateError;
use outgoing::{Fault, JOB_PATIENCE, OutgoingError, RemoteError};
use proto::digest::Digest;
use proto::manifest::ManifestError;
use runtime::telemetry::log::error_chain;
use store::{ManifestRefusal, RegistryError};
use upstream::{UpstreamError, advice};

pub(super) type ImportResult<T> = Result<T, ImportError>;

#[derive(Debug, thiserror::Error)]
pub(super) enum ImportError {
    /// Failure of the source, or of this cluster.
    #[error(transparent)]
    Upstream(#[from] Arc<UpstreamError>),
    #[error("the source does not send the blob {0}: push the image there again, or delete it there")]
    MissingBlob(Digest),
    #[error("the source has no such repository, or does not show it to this login")]
    NoRepository,
    #[error("the source's manifest cannot be stored")]
    Manifest(#[from] ManifestError),
    #[error("the image has too many platforms or attached artifacts")]
    TooLarge,
    #[error("the name is not valid here: rename the repository, or choose a shorter prefix")]
    Name,
    #[error("the repository belongs to a cache here: remove the cache, or choose another prefix")]
    OfCache,
    /// Two registries that mirror each other would make names grow forever.
    #[error("it is the source's copy of a repository of this mirror: leave it out with --repository")]
    Cycle,
    #[error("the settings of the import have changed")]
    SettingsChanged,
}

/// Extent of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impact {
    /// Concerns one item, and lasts until the source or the settings change.
    Lasting,
    /// Concerns one item, and may pass.
    Passing,
    /// Ends the pass.
    All,
}

impl ImportError {
    pub(super) fn fault(&self) -> Fault {
        if let Self::Upstream(error) = self { error.fault() } else { Fault::Local }
    }

    /// Returns the time after which the request can be repeated, if it was only held back.
    pub(super) fn pause(&self) -> Option<Duration> {
        let Self::Upstream(error) = self else { return None };
        match &**error {
            UpstreamError::Remote { source: RemoteError::Outgoing(OutgoingError::Paused(pause)), .. }
                if pause.fault == Fault::Down =>
            {
                Some(pause.left)
            }
            _ => error.fault().retry_after(),
        }
    }

    /// Returns whether a new run can continue at once, as after an election in this cluster.
    pub(super) fn is_interruption(&self) -> bool {
        use RegistryError::{Propose, Read};
        match self {
            Self::Upstream(error) => matches!(
                **error,
                UpstreamError::Registry(
                    Read(ReadError::Unavailable(_)) | Propose(ProposeError::Unavailable(_))
                )
            ),
            error => matches!(error, Self::SettingsChanged),
        }
    }

    pub(super) fn impact(&self) -> Impact {
        use RegistryError::{LayerTooLarge, NotCreated, OverQuota};
        let error = match self {
            Self::Upstream(error) => error,
            Self::SettingsChanged => return Impact::All,
            Self::NoRepository => return Impact::Passing,
            _ => return Impact::Lasting,
        };
        match &**error {
            UpstreamError::Remote { source: RemoteError::Schema1, .. }
            | UpstreamError::Refused(
                ManifestRefusal::TagImmutable(_)
                | ManifestRefusal::TagKept { .. }
                | ManifestRefusal::SizeMismatch(_)
                | ManifestRefusal::Recalled(_),
            ) => Impact::Lasting,
            // The request was repeated in vain. Another Shoal answers so for a layer that it has lost.
            UpstreamError::Remote { source: RemoteError::Busy(after), .. } if *after <= JOB_PATIENCE => {
                Impact::Passing
            }
            UpstreamError::Remote { source: RemoteError::OwnCluster, .. } => Impact::All,
            _ if error.fault().stops_all() => Impact::All,
            UpstreamError::Remote { .. }
            | UpstreamError::Refused(_)
            | UpstreamError::Registry(OverQuota(_) | LayerTooLarge(_) | NotCreated) => Impact::Passing,
            _ => Impact::All,
        }
    }

    /// Returns one line for the operator.
    pub(super) fn reason(&self, has_login: bool) -> String {
        match self {
            Self::Upstream(error) => advice(error, has_login),
            error => error_chain(error),
        }
    }
}

macro_rules! from_errors {
    ($($error:ty => $convert:expr),+) => {$(
        impl From<$error> for ImportError {
            fn from(error: $error) -> Self {
                Self::Upstream(Arc::new($convert(error)))
            }
        }
    )+};
}

from_errors!(
    UpstreamError => std::convert::identity,
    RegistryError => UpstreamError::Registry,
    ManifestRefusal => UpstreamError::Refused,
    ReadError => |error| UpstreamError::Registry(RegistryError::from(error)),
    ProposeError => |error| UpstreamError::Registry(RegistryError::from(error)),
    StateError<StorageError> => |error| UpstreamError::Registry(RegistryError::from(error))
);
