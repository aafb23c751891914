//! Deletes old backups from a bucket, and the blobs that no other backup needs.
//!
//! Only objects that the bucket had before this run copied anything are candidates. If a later state does not need one,
//! its record is gone, and no later backup can need it. So no waiting time is necessary, provided that no other run is
//! active: [`WriteGuard`] checks that before each batch. If a backup cannot be read, no blob is deleted.

use blobs::BlobCopy;
use cluster::StateReader;
use cluster_core::record::Job;
use cluster_core::state;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use outgoing::Bucket;
use proto::bucket::layout::{backup_object, blob_object};
use proto::encrypted_backup::RecoveryKey;
use proto::secret::EncryptedSecret;
use store::Store;

use super::error::BucketBackupError;
use super::stored::{StoredBlobs, list_backups};
use crate::backup::recovery_key;
use crate::backup::schedule::CurrentSchedule;
use crate::job_run::error::JobError;

/// Objects that are deleted after one check of the guard.
const BATCH_SIZE: usize = 1000;
const MAX_CONCURRENT_DELETIONS: usize = 16;

/// Facts that must still hold when a run publishes a backup or deletes objects.
#[derive(PartialEq, Eq)]
struct WriteGuard {
    cluster_id: String,
    run_number: Option<u64>,
    encrypted_recovery_key: Option<EncryptedSecret>,
}

impl WriteGuard {
    fn read(reader: &StateReader) -> Result<Option<Self>, JobError> {
        let run = state::job::job(reader, &Job::Backup)?.and_then(|job| job.run);
        Ok(CurrentSchedule::read(reader)?.map(|current| Self::new(&current, run.map(|run| run.number))))
    }

    fn new(current: &CurrentSchedule, run_number: Option<u64>) -> Self {
        let encrypted_recovery_key = current.stored.encrypted_recovery_key.clone();
        Self { cluster_id: current.stored.cluster_id.clone(), run_number, encrypted_recovery_key }
    }

    /// Fails if another cluster owns the bucket, or if the cluster has started another run.
    async fn check(&self, store: &Store, bucket: &Bucket) -> Result<(), JobError> {
        match bucket.owner().await? {
            None => return Err(BucketBackupError::NoOwner.into()),
            Some(owner) if owner.is_home => return Err(BucketBackupError::HomeOfBlobs.into()),
            Some(owner) if owner.cluster_id != self.cluster_id => {
                return Err(BucketBackupError::OtherOwner(owner.cluster_id).into());
            }
            Some(_) => {}
        }
        let now = Self::read(&store.metadata().read().await?)?;
        if now.as_ref() == Some(self) { Ok(()) } else { Err(BucketBackupError::Superseded.into()) }
    }
}

/// The bucket of a schedule, as one run may use it.
pub(in crate::backup) struct OwnBucket {
    pub(in crate::backup) bucket: Bucket,
    pub(in crate::backup) key: RecoveryKey,
    guard: WriteGuard,
    /// Reason why the uploads of earlier runs were not aborted.
    pub(in crate::backup) abort_failure: Option<String>,
}

impl OwnBucket {
    /// Also aborts the uploads of earlier runs.
    pub(in crate::backup) async fn open(
        store: &Store,
        current: &CurrentSchedule,
        run_number: Option<u64>,
    ) -> Result<Self, JobError> {
        let bucket = super::open(store, &current.stored.schedule.bucket()).await?;
        let guard = WriteGuard::new(current, run_number);
        guard.check(store, &bucket).await?;
        let aborted = bucket.abort_unfinished_uploads().await;
        if let Ok(uploads @ 1..) = aborted {
            tracing::info!(bucket = %bucket.url(), uploads, "aborted the unfinished uploads of earlier backups");
        }
        let key = recovery_key::decrypt(store, current.stored.encrypted_recovery_key.as_ref()).await?;
        let key = key.ok_or(BucketBackupError::NoRecoveryKey)?;
        Ok(Self { bucket, key, guard, abort_failure: aborted.err().map(|error| error.to_string()) })
    }

    pub(super) async fn check_guard(&self, store: &Store) -> Result<(), JobError> {
        self.guard.check(store, &self.bucket).await
    }

    /// Deletes the `expired` backups, and those of `candidates` that neither the others nor `needed` name. `needed` are the
    /// blobs of the backup `new`, which need not exist yet.
    pub(in crate::backup) async fn prune(
        &self,
        store: &Store,
        expired: &[String],
        (new, needed): (&str, &[BlobCopy]),
        mut candidates: StoredBlobs,
    ) -> Result<(), JobError> {
        self.delete(store, expired.iter().map(|name| backup_object(name)).collect()).await?;
        for copy in needed {
            candidates.0.remove(&(copy.digest, copy.generation));
        }
        let backups = list_backups(&self.bucket).await?;
        for backup in backups.iter().filter(|backup| backup.name != new && !expired.contains(&backup.name)) {
            if candidates.0.is_empty() {
                break;
            }
            let keep_blob = |blob| {
                candidates.0.remove(&blob);
            };
            backup.for_each_blob(&self.bucket, &self.key, keep_blob).await?;
        }
        self.delete(store, candidates.0.keys().map(blob_object).collect()).await?;
        if !expired.is_empty() || !candidates.0.is_empty() {
            let (backups, blobs, size_bytes) =
                (expired.len(), candidates.0.len(), candidates.0.values().sum::<u64>());
            let bucket = self.bucket.url();
            tracing::info!(%bucket, backups, blobs, size_bytes, "deleted old backups and their blobs");
        }
        Ok(())
    }

    async fn delete(&self, store: &Store, objects: Vec<String>) -> Result<(), JobError> {
        for batch in objects.chunks(BATCH_SIZE) {
            self.check_guard(store).await?;
            let deletions: Vec<_> = batch.iter().map(|object| self.bucket.delete(object)).collect();
            stream::iter(deletions).buffer_unordered(MAX_CONCURRENT_DELETIONS).try_collect::<()>().await?;
        }
        Ok(())
    }
}
