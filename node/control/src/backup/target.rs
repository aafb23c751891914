//! Target of a scheduled backup: a directory, a bucket, or a repository in another registry.

use std::path::PathBuf;

use blobs::{BlobCopy, Reader};
use cluster::StateReader;
use cluster_core::format_level;
use outgoing::RegistryClient;
use proto::admin::backup::BackupTarget;
use proto::backup::BackupHeader;
use proto::bundle::SizedDigest;
use proto::encrypted_backup::{EncryptedKeys, RecoveryKey};
use proto::name::RepositoryName;
use proto::settings::DocumentId;
use store::Store;
use store::outbound::OutboundError;

use super::bucket::StoredBlobs;
use super::bucket::prune::OwnBucket;
use super::bucket::unfinished::BucketBackup;
use super::directory::{BackupDirectory, check_mounted, failed};
use super::place::Place;
use super::recovery_key;
use super::remote::BackupRepository;
use super::retention::delete_expired;
use super::schedule::CurrentSchedule;
use super::state_export::StateExport;
use crate::job_run::error::JobError;

/// Schedules of earlier releases have a recovery key only for a bucket.
pub(super) enum Target {
    Directory(PathBuf, Option<RecoveryKey>),
    Registry(Box<RegistryClient>, RepositoryName, Option<RecoveryKey>),
    Bucket(Box<OwnBucket>),
}

/// Backup that has its metadata, but no name yet.
pub(super) enum Unfinished<'a> {
    Directory(BackupDirectory),
    Registry(Box<BackupRepository>),
    Bucket(Box<BucketBackup<'a>>),
}

impl Target {
    /// Opens the target that the schedule names, for the run `run_number` of the job.
    pub(super) async fn open(
        store: &Store,
        current: &CurrentSchedule,
        run_number: Option<u64>,
    ) -> Result<Self, JobError> {
        let schedule = &current.stored.schedule;
        let encrypted_key = current.stored.encrypted_recovery_key.as_ref();
        match schedule.target.parse().map_err(|_| OutboundError::Settings)? {
            BackupTarget::Directory(path) => {
                check_mounted(&path, current.stored.last.as_ref()).await?;
                // A lost key is a problem in the status, and must not stop the backups of the images.
                Ok(Self::Directory(path, recovery_key::decrypt(store, encrypted_key).await?))
            }
            BackupTarget::Registry { url, repository } => {
                let key = recovery_key::decrypt(store, encrypted_key).await?;
                if key.is_none() && encrypted_key.is_some() {
                    return Err(JobError::LostRecoveryKey);
                }
                let credential = schedule.credential.as_deref().map(str::parse::<DocumentId>).transpose();
                let credential = credential.map_err(|_| OutboundError::Settings)?;
                let remote = store.outbound().remote(store, &current.registry, &url, credential.as_ref());
                Ok(Self::Registry(Box::new(remote.await?), repository, key))
            }
            BackupTarget::Bucket(_) => {
                Ok(Self::Bucket(Box::new(OwnBucket::open(store, current, run_number).await?)))
            }
        }
    }

    /// `None`: another registry decides how long backups stay.
    pub(super) fn place(&self) -> Option<Place<'_>> {
        match self {
            Self::Directory(path, _) => Some(Place::Directory(path)),
            Self::Registry(..) => None,
            Self::Bucket(own) => Some(Place::Bucket(&own.bucket, &own.key)),
        }
    }

    /// Returns the backup file of the state in `reader`, with the keys of its secrets.
    pub(super) async fn export(
        &self,
        store: &Store,
        reader: StateReader,
        mut header: BackupHeader,
    ) -> Result<StateExport, JobError> {
        match self {
            // Until all nodes are upgraded, the last release must be able to fetch the backup.
            Self::Registry(_, _, Some(key)) if header.level >= format_level::NEXT => {
                let encryptor = recovery_key::encryptor(store, key).await?;
                return Ok(StateExport::new(reader, &header).encrypted(encryptor));
            }
            Self::Directory(_, Some(key)) | Self::Registry(_, _, Some(key)) => {
                header.encrypted_keys = Some(EncryptedKeys::new(recovery_key::encryptor(store, key).await?));
            }
            // A bucket's file is encrypted when it is sent.
            Self::Directory(_, None) | Self::Registry(_, _, None) | Self::Bucket(_) => {}
        }
        Ok(StateExport::new(reader, &header))
    }

    /// Saves the metadata.
    pub(super) async fn start(
        &self,
        store: &Store,
        name: &str,
        export: StateExport,
    ) -> Result<Unfinished<'_>, JobError> {
        Ok(match self {
            Self::Directory(path, _) => {
                Unfinished::Directory(BackupDirectory::start(path.clone(), export).await?)
            }
            Self::Registry(client, repository, _) => {
                let backup = BackupRepository::start((**client).clone(), repository.clone(), export).await?;
                Unfinished::Registry(Box::new(backup))
            }
            Self::Bucket(own) => {
                Unfinished::Bucket(Box::new(BucketBackup::start(store, own, name, export).await?))
            }
        })
    }

    /// See [`OwnBucket::prune`]. Without `stored`, the blobs are listed now.
    pub(super) async fn prune(
        &self,
        store: &Store,
        expired: &[String],
        new: (&str, &[BlobCopy]),
        stored: Option<StoredBlobs>,
    ) -> Result<(), JobError> {
        match (self, stored) {
            (Self::Directory(path, _), _) => {
                tokio::task::block_in_place(|| delete_expired(path, expired)).map_err(failed(path))
            }
            (Self::Registry(..), _) => Ok(()),
            (Self::Bucket(own), Some(stored)) => own.prune(store, expired, new, stored).await,
            (Self::Bucket(own), None) => {
                own.prune(store, expired, new, StoredBlobs::list(&own.bucket).await?).await
            }
        }
    }

    /// Returns why the uploads of earlier runs were not aborted.
    pub(super) fn abort_failure(&self) -> Option<String> {
        if let Self::Bucket(own) = self { own.abort_failure.clone() } else { None }
    }
}

impl Unfinished<'_> {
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

    /// Makes the backup appear under its name. `saved` are the blobs of it that the target has. Returns the blobs that a
    /// bucket had at the start.
    pub(super) async fn finish(
        self,
        store: &Store,
        name: &str,
        saved: &[SizedDigest],
    ) -> Result<Option<StoredBlobs>, JobError> {
        match self {
            Self::Directory(directory) => directory.finish(name).await.map(|()| None),
            Self::Registry(repository) => repository.finish(name, saved).await.map(|()| None),
            Self::Bucket(bucket) => bucket.finish(store, name).await.map(Some),
        }
    }
}
