//! Place of a scheduled backup: a directory, or a repository in another registry.

use blobs::{BlobCopy, Reader};
use proto::admin::backup::BackupTarget;
use proto::bundle::SizedDigest;
use proto::settings::DocumentId;

use super::directory::BackupDirectory;
use super::remote::BackupRepository;
use super::schedule::CurrentSchedule;
use super::state_export::StateExport;
use crate::job_run::error::JobError;
use node_core::registry::Registry;
use node_core::registry::outbound::OutboundError;

/// Backup that has its metadata, but no name yet.
pub(super) enum Target {
    Directory(BackupDirectory),
    Registry(Box<BackupRepository>),
}

impl Target {
    /// Saves the metadata at the place that the schedule names.
    pub(super) async fn start(
        registry: &Registry,
        current: &CurrentSchedule,
        export: StateExport,
    ) -> Result<Self, JobError> {
        let schedule = &current.stored.schedule;
        let target: BackupTarget = schedule.target.parse().map_err(|_| OutboundError::Settings)?;
        match target {
            BackupTarget::Directory(path) => {
                let last = current.stored.last.as_ref();
                Ok(Self::Directory(BackupDirectory::start(path, last, export).await?))
            }
            BackupTarget::Registry { url, repository } => {
                let credential = schedule.credential.as_deref().map(str::parse::<DocumentId>).transpose();
                let credential = credential.map_err(|_| OutboundError::Settings)?;
                let remote = registry.outbound.remote(registry, &current.registry, &url, credential.as_ref());
                let (client, _) = remote.await?;
                Ok(Self::Registry(Box::new(BackupRepository::start(client, repository, export).await?)))
            }
        }
    }

    pub(super) async fn has_blob(&self, copy: &BlobCopy) -> Result<bool, JobError> {
        match self {
            Self::Directory(directory) => Ok(directory.has_blob(copy).await),
            Self::Registry(repository) => repository.has_blob(copy).await,
        }
    }

    pub(super) async fn put_blob(&self, blob: Reader) -> Result<(), JobError> {
        match self {
            Self::Directory(directory) => directory.put_blob(&blob).await,
            Self::Registry(repository) => repository.put_blob(blob).await,
        }
    }

    /// Makes the backup appear under its name. `blobs` are those that the target has.
    pub(super) async fn finish(self, name: &str, keep: u32, blobs: &[SizedDigest]) -> Result<(), JobError> {
        match self {
            Self::Directory(directory) => directory.finish(name, keep).await,
            Self::Registry(repository) => repository.finish(name, blobs).await,
        }
    }
}
