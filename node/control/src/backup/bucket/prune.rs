//! Deletes old backups from a bucket, and the blobs that no other backup needs.
//!
//! Only objects that the bucket had before this run copied anything are candidates. If the new backup does not need one,
//! its record is gone, and no later backup can need it. So no waiting time is necessary, provided that no other run is
//! active: [`WriteGuard`] checks that before each batch. If a backup cannot be read, no blob is deleted.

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
use super::stored::{StoredBackup, StoredBlobs};
use crate::backup::retention;
use crate::backup::schedule::CurrentSchedule;
use crate::job_run::error::JobError;

/// Objects that are deleted after one check of the guard.
const BATCH_SIZE: usize = 1000;
const MAX_CONCURRENT_DELETIONS: usize = 16;

/// Facts that must still hold when a run publishes a backup or deletes objects.
#[derive(PartialEq, Eq)]
pub(super) struct WriteGuard {
    cluster_id: String,
    run_number: Option<u64>,
    encrypted_recovery_key: Option<EncryptedSecret>,
}

impl WriteGuard {
    fn read(reader: &StateReader) -> Result<Option<Self>, JobError> {
        let run = state::job::job(reader, &Job::Backup)?.and_then(|job| job.run);
        Ok(CurrentSchedule::read(reader)?.map(|current| Self::new(&current, run.map(|run| run.number))))
    }

    pub(super) fn new(current: &CurrentSchedule, run_number: Option<u64>) -> Self {
        let encrypted_recovery_key = current.stored.encrypted_recovery_key.clone();
        Self { cluster_id: current.stored.cluster_id.clone(), run_number, encrypted_recovery_key }
    }

    /// Fails if another cluster owns the bucket, or if the cluster has started another run.
    pub(super) async fn check(&self, store: &Store, bucket: &Bucket) -> Result<(), JobError> {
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

pub(super) struct Pruning<'a> {
    pub(super) store: &'a Store,
    pub(super) bucket: &'a Bucket,
    pub(super) key: &'a RecoveryKey,
    pub(super) guard: &'a WriteGuard,
}

impl Pruning<'_> {
    /// `backups` are all that the bucket has. `candidates` are the blobs that the backup `new` does not need.
    pub(super) async fn run(
        &self,
        backups: Vec<StoredBackup>,
        new: &str,
        keep: usize,
        mut candidates: StoredBlobs,
    ) -> Result<(), JobError> {
        let expired = retention::expired(backups.iter().map(|backup| backup.name.as_str()), new, keep);
        self.delete(expired.iter().map(|name| backup_object(name)).collect()).await?;
        for backup in backups.iter().filter(|backup| backup.name != new && !expired.contains(&&*backup.name))
        {
            if candidates.0.is_empty() {
                break;
            }
            let keep_blob = |blob| {
                candidates.0.remove(&blob);
            };
            backup.for_each_blob(self.bucket, self.key, keep_blob).await?;
        }
        self.delete(candidates.0.keys().map(blob_object).collect()).await?;
        if !expired.is_empty() || !candidates.0.is_empty() {
            let (backups, blobs, size_bytes) =
                (expired.len(), candidates.0.len(), candidates.0.values().sum::<u64>());
            let bucket = self.bucket.url();
            tracing::info!(%bucket, backups, blobs, size_bytes, "deleted old backups and their blobs");
        }
        Ok(())
    }

    async fn delete(&self, objects: Vec<String>) -> Result<(), JobError> {
        for batch in objects.chunks(BATCH_SIZE) {
            self.guard.check(self.store, self.bucket).await?;
            let deletions: Vec<_> = batch.iter().map(|object| self.bucket.delete(object)).collect();
            stream::iter(deletions).buffer_unordered(MAX_CONCURRENT_DELETIONS).try_collect::<()>().await?;
        }
        Ok(())
    }
}
