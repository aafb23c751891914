//! Writes one scheduled backup to a bucket.

use blobs::{BlobCopy, Reader};
use outgoing::{Bucket, ObjectWriter};
use proto::bucket::layout::blob_object;
use proto::encrypted_backup::RecoveryKey;
use runtime::telemetry::log::error_chain;
use store::{RegistryError, Store};

use super::error::BucketBackupError;
use super::metadata;
use super::prune::{Pruning, WriteGuard};
use super::stored::StoredBlobs;
use crate::backup::schedule::CurrentSchedule;
use crate::backup::state_export::StateExport;
use crate::job_run::error::JobError;

/// Unfinished backup in a bucket. `finish` makes it appear.
pub(in crate::backup) struct BucketBackup {
    bucket: Bucket,
    key: RecoveryKey,
    guard: WriteGuard,
    /// Encrypted metadata.
    state: ObjectWriter,
    /// Blobs that the bucket had at the start.
    stored: StoredBlobs,
    /// Reason why the uploads of earlier runs were not aborted.
    abort_failure: Option<String>,
}

impl BucketBackup {
    /// Encrypts and sends the metadata. `run_number` is that of the job at the time of `export`.
    pub(in crate::backup) async fn start(
        store: &Store,
        current: &CurrentSchedule,
        run_number: Option<u64>,
        name: &str,
        export: StateExport,
    ) -> Result<Self, JobError> {
        let bucket = super::open(store, &current.stored.schedule.bucket()).await?;
        let guard = WriteGuard::new(current, run_number);
        guard.check(store, &bucket).await?;
        let aborted = bucket.abort_unfinished_uploads().await;
        if let Ok(uploads @ 1..) = aborted {
            tracing::info!(bucket = %bucket.url(), uploads, "aborted the unfinished uploads of earlier backups");
        }
        let key = super::decrypt_recovery_key(store, current.stored.encrypted_recovery_key.as_ref()).await;
        let key = key.ok_or(BucketBackupError::NoRecoveryKey)?;
        let state = metadata::send(store, &bucket, &key, name, export).await?;
        let stored = StoredBlobs::list(&bucket).await?;
        Ok(Self {
            bucket,
            key,
            guard,
            state,
            stored,
            abort_failure: aborted.err().map(|error| error.to_string()),
        })
    }

    /// Returns whether the bucket has the blob. Does not check its content: `shoal backup verify` does.
    pub(in crate::backup) fn has_blob(&self, copy: &BlobCopy) -> bool {
        self.stored.size(copy) == Some(copy.size)
    }

    pub(in crate::backup) async fn put_blob(&self, blob: &Reader) -> Result<(), JobError> {
        let object = blob_object(&(blob.copy().digest, blob.copy().generation));
        let read = |range| async { Ok(blob.read_all(range).await.map_err(RegistryError::from)?) };
        self.bucket.upload(&object, blob.size(), read).await
    }

    /// Makes the backup appear and reads it back. Then deletes the oldest backups beyond `keep`, and returns the reason
    /// if that fails. `needed` are all blobs that the backup lists.
    pub(in crate::backup) async fn finish(
        self,
        store: &Store,
        name: &str,
        keep: u32,
        needed: &[BlobCopy],
    ) -> Result<Option<String>, JobError> {
        let Self { bucket, key, guard, state, stored: mut candidates, abort_failure } = self;
        guard.check(store, &bucket).await?;
        let backups = metadata::publish(&bucket, &key, name, state).await?;
        for copy in needed {
            candidates.0.remove(&(copy.digest, copy.generation));
        }
        let pruning = Pruning { store, bucket: &bucket, key: &key, guard: &guard };
        let pruned = pruning.run(backups, name, keep as usize, candidates).await;
        Ok(pruned.err().map(|error| error_chain(&error)).or(abort_failure))
    }
}
