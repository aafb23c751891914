//! Writes one backup to a bucket. Its metadata is sent first, but the object appears only after all blobs.

use std::ops::{ControlFlow, Range};

use blobs::{BlobCopy, BlobError, Reader};
use bytes::Bytes;
use node_core::registry::{Registry, RegistryError};
use node_core::telemetry::log::error_chain;
use outgoing::{Bucket, ObjectWriter};
use proto::bucket::BucketUrl;
use proto::encrypted_backup::{Encryptor, RecoveryKey, SavedKey};

use super::error::BucketBackupError;
use super::layout::{backup_object, blob_object};
use super::prune::{Pruning, WriteGuard};
use super::stored::{StoredBackup, StoredBlobs, list_backups};
use crate::backup::schedule::CurrentSchedule;
use crate::backup::state_export::StateExport;
use crate::job_run::error::JobError;

/// Bytes of the metadata or of a blob that are read at once.
const CHUNK_SIZE: usize = 1 << 20;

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
        registry: &Registry,
        current: &CurrentSchedule,
        run_number: Option<u64>,
        url: BucketUrl,
        name: &str,
        mut export: StateExport,
    ) -> Result<Self, JobError> {
        let bucket = super::open(registry, &current.registry, &current.stored.schedule, url).await?;
        let guard = WriteGuard::new(current, run_number);
        guard.check(registry, &bucket).await?;
        let aborted = bucket.abort_unfinished_uploads().await;
        if let Ok(uploads @ 1..) = aborted {
            tracing::info!(bucket = %bucket.url(), uploads, "aborted the unfinished uploads of earlier backups");
        }
        // The keys are read after the state, so that they include those of all its secrets.
        let keys = registry.outbound.secrets.all_keys().await?;
        let keys: Vec<_> =
            keys.into_iter().map(|key| SavedKey { number: key.number, bytes: key.bytes }).collect();
        let key =
            super::decrypt_recovery_key(registry, current.stored.encrypted_recovery_key.as_deref()).await;
        let key = key.ok_or(BucketBackupError::NoRecoveryKey)?;
        let mut salt = [0; 32];
        getrandom::fill(&mut salt).map_err(|_| RegistryError::Unexpected)?;
        let (mut encryptor, mut state) =
            (Encryptor::new(&key, salt, &keys), bucket.writer(&backup_object(name)));
        loop {
            let (rest, part) = export.next_part(CHUNK_SIZE).await?;
            if part.is_empty() {
                break;
            }
            export = rest;
            state.write(&encryptor.push(&part)).await?;
        }
        state.write(&encryptor.finish()).await?;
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
        self.bucket.upload(&object, blob.size(), |range| read_range(blob, range)).await
    }

    /// Makes the backup appear and reads it back. Then deletes the oldest backups beyond `keep`, and returns the reason
    /// if that fails. `needed` are all blobs that the backup lists.
    pub(in crate::backup) async fn finish(
        self,
        registry: &Registry,
        name: &str,
        keep: u32,
        needed: &[BlobCopy],
    ) -> Result<Option<String>, JobError> {
        let Self { bucket, key, guard, state, stored: mut candidates, abort_failure } = self;
        guard.check(registry, &bucket).await?;
        state.finish().await?;
        let backups = list_backups(&bucket).await?;
        let new = backups.iter().find(|backup| backup.name == name);
        read_back(&bucket, &key, new.ok_or_else(|| BucketBackupError::NotListed(name.to_owned()))?).await?;
        for copy in needed {
            candidates.0.remove(&(copy.digest, copy.generation));
        }
        let pruning = Pruning { registry, bucket: &bucket, key: &key, guard: &guard };
        let pruned = pruning.run(backups, name, keep as usize, candidates).await;
        Ok(pruned.err().map(|error| error_chain(&error)).or(abort_failure))
    }
}

/// Checks that the bucket returns the backup as it was sent. Deletes it otherwise, because a restore takes the newest.
async fn read_back(
    bucket: &Bucket,
    key: &RecoveryKey,
    backup: &StoredBackup,
) -> Result<(), BucketBackupError> {
    let read = backup.decrypt(bucket, key, |_| ControlFlow::<()>::Continue(())).await;
    if let Err(BucketBackupError::Decrypt { .. }) = read {
        bucket.delete(&backup_object(&backup.name)).await?;
    }
    read.map(drop)
}

/// Reads a range of a blob. The bytes are checked against their hashes.
async fn read_range(blob: &Reader, mut range: Range<u64>) -> Result<Vec<Bytes>, JobError> {
    let mut pieces = Vec::new();
    while !range.is_empty() {
        let size = usize::try_from(range.end - range.start).unwrap_or(usize::MAX).min(CHUNK_SIZE);
        let piece = blob.read(range.start, size).await.map_err(RegistryError::from)?;
        if piece.is_empty() {
            return Err(RegistryError::from(BlobError::Damaged).into());
        }
        range.start += piece.len() as u64;
        pieces.push(piece);
    }
    Ok(pieces)
}
