//! Place of a scheduled backup: a directory, a bucket, or a repository in another registry.

use blobs::{BlobCopy, Reader};
use proto::admin::backup::BackupTarget;
use proto::bundle::SizedDigest;
use proto::settings::DocumentId;
use store::Store;
use store::outbound::OutboundError;

use super::bucket::unfinished::BucketBackup;
use super::directory::BackupDirectory;
use super::remote::BackupRepository;
use super::schedule::CurrentSchedule;
use super::state_export::StateExport;
use crate::job_run::error::JobError;

/// Backup that has its metadata, but no name yet.
pub(super) enum Target {
    Directory(BackupDirectory),
    Registry(Box<BackupRepository>),
    Bucket(Box<BucketBackup>),
}

impl Target {
    /// Saves the metadata at the place that the schedule names. `run_number` is that of the job at the time of `export`.
    pub(super) async fn start(
        store: &Store,
        current: &CurrentSchedule,
        run_number: Option<u64>,
        name: &str,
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
                let remote = store.outbound().remote(store, &current.registry, &url, credential.as_ref());
                let client = remote.await?;
                Ok(Self::Registry(Box::new(BackupRepository::start(client, repository, export).await?)))
            }
            BackupTarget::Bucket(_) => {
                let backup = BucketBackup::start(store, current, run_number, name, export).await?;
                Ok(Self::Bucket(Box::new(backup)))
            }
        }
    }

    pub(super) async fn has_blob(&self, copy: &BlobCopy) -> Result<bool, JobError> {
        match self {
            Self::Directory(directory) => Ok(directory.has_blob(copy).await),
            Self::Registry(repository) => repository.has_blob(copy).await,
            Self::Bucket(bucket) => Ok(bucket.has_blob(copy)),
        }
    }

    pub(super) async fn put_blob(&self, blob: Reader) -> Result<(), JobError> {
        match self {
            Self::Directory(directory) => directory.put_blob(&blob).await,
            Self::Registry(repository) => repository.put_blob(blob).await,
            Self::Bucket(bucket) => bucket.put_blob(&blob).await,
        }
    }

    /// Makes the backup appear under its name, and deletes old ones. Returns the reason if only the deletion fails.
    /// `needed` are the blobs that the backup lists, `saved` those of them that the target has.
    pub(super) async fn finish(
        self,
        store: &Store,
        name: &str,
        keep: u32,
        needed: &[BlobCopy],
        saved: &[SizedDigest],
    ) -> Result<Option<String>, JobError> {
        match self {
            Self::Directory(directory) => directory.finish(name, keep).await,
            Self::Registry(repository) => repository.finish(name, saved).await.map(|()| None),
            Self::Bucket(bucket) => bucket.finish(store, name, keep, needed).await,
        }
    }
}
