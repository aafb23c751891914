//! Writes the encrypted metadata of one backup. It is sent first, but its object appears only after all blobs.

use std::ops::ControlFlow;

use outgoing::{Bucket, ObjectWriter};
use proto::bucket::layout::backup_object;
use proto::encrypted_backup::RecoveryKey;
use store::Store;

use super::error::BucketBackupError;
use super::stored::list_backups;
use crate::backup::recovery_key;
use crate::backup::state_export::StateExport;
use crate::job_run::error::JobError;

/// Bytes of the metadata that are read at once.
const CHUNK_SIZE: usize = 1 << 20;
/// Limit for the size of a backup, as a multiple of the metadata on disk. A backup also lists all blobs, and the file
/// system may compress.
const MAX_SIZE_FACTOR: u64 = 4;

pub(crate) async fn send(
    store: &Store,
    bucket: &Bucket,
    key: &RecoveryKey,
    name: &str,
    export: StateExport,
) -> Result<ObjectWriter, JobError> {
    let mut export = export.encrypted(recovery_key::encryptor(store, key).await?);
    let mut object =
        bucket.writer(&backup_object(name), store.metadata().status().disk_bytes * MAX_SIZE_FACTOR);
    loop {
        let (rest, part) = export.next_part(CHUNK_SIZE).await?;
        if part.is_empty() {
            return Ok(object);
        }
        export = rest;
        object.write(&part).await?;
    }
}

/// Makes the backup appear. Deletes it again if the bucket does not return it as it was sent,
/// because a restore takes the newest.
pub(crate) async fn publish(
    bucket: &Bucket,
    key: &RecoveryKey,
    name: &str,
    object: ObjectWriter,
) -> Result<(), BucketBackupError> {
    object.finish().await?;
    let backups = list_backups(bucket).await?;
    let new = backups.iter().find(|backup| backup.name == name);
    let new = new.ok_or_else(|| BucketBackupError::NotListed(name.to_owned()))?;
    let read = new.decrypt(bucket, key, |_| ControlFlow::<()>::Continue(())).await;
    if let Err(BucketBackupError::Decrypt { .. }) = read {
        bucket.delete(&backup_object(name)).await?;
    }
    read.map(drop)
}
