//! Reads what a bucket has: its backups and its blobs. Changes nothing.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::pin::pin;

use futures::TryStreamExt as _;
use macros::boxed;
use outgoing::{Bucket, BucketError};
use proto::backup::{BackupError, BackupHeader, Decoder, Frame};
use proto::blob::BlobCopy;
use proto::bucket::layout::{BACKUPS, BLOBS, BlobKey, backup_object, parse_backup_object, parse_blob_object};
use proto::encrypted_backup::{DecryptError, Decryptor, HEADER_SIZE, RecoveryKey, SavedKey};
use tokio::task::block_in_place;

use super::error::BucketBackupError;
use crate::backup::names::is_scheduled_name;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBackup {
    /// Time of a scheduled backup, or the name of a copy that an operator made.
    pub name: String,
    pub(crate) size: u64,
}

/// Returns all backups: first the copies with other names, then the scheduled ones, the newest last.
#[boxed]
pub async fn list_backups(bucket: &Bucket) -> Result<Vec<StoredBackup>, BucketError> {
    let mut backups = Vec::new();
    let list = bucket.list(BACKUPS, |object| {
        let name = parse_backup_object(&object.name);
        backups.extend(name.map(|name| StoredBackup { name: name.to_owned(), size: object.size }));
    });
    list.await?;
    backups.sort_by_cached_key(|backup| (is_scheduled_name(&backup.name), backup.name.clone()));
    backups.dedup_by(|one, other| one.name == other.name);
    Ok(backups)
}

impl StoredBackup {
    /// Returns the first bytes, which show the recovery key that the backup needs.
    pub(super) async fn header(&self, bucket: &Bucket) -> Result<Vec<u8>, BucketError> {
        let pieces = bucket.read(&backup_object(&self.name), 0..self.size.min(HEADER_SIZE as u64));
        Ok(pieces.try_collect::<Vec<_>>().await?.concat())
    }

    /// Decrypts the backup, and passes the pieces of its file to `receive`, which may block. Returns the keys of the
    /// cluster's secrets once all is read, or the value with which `receive` stopped.
    pub async fn decrypt<Stop>(
        &self,
        bucket: &Bucket,
        key: &RecoveryKey,
        mut receive: impl FnMut(&[u8]) -> ControlFlow<Stop>,
    ) -> Result<ControlFlow<Stop, Vec<SavedKey>>, BucketBackupError> {
        let failed = |reason: DecryptError| BucketBackupError::Decrypt { name: self.name.clone(), reason };
        let mut decryptor = Decryptor::new(key, &self.header(bucket).await?).map_err(failed)?;
        let mut pieces = pin!(bucket.read(&backup_object(&self.name), HEADER_SIZE as u64..self.size));
        while let Some(piece) = pieces.try_next().await? {
            let step = block_in_place(|| decryptor.push(&piece).map(|content| receive(&content)));
            if let ControlFlow::Break(stop) = step.map_err(failed)? {
                return Ok(ControlFlow::Break(stop));
            }
        }
        let (rest, keys) = decryptor.finish().map_err(failed)?;
        Ok(receive(&rest).map_continue(|()| keys))
    }

    /// Returns the header of the backup file. `None`: it is damaged.
    pub(crate) async fn file_header(
        &self,
        bucket: &Bucket,
        key: &RecoveryKey,
    ) -> Result<Option<BackupHeader>, BucketBackupError> {
        let mut decoder = Decoder::default();
        let read = self.decrypt(bucket, key, |content| {
            decoder.push(content);
            match decoder.next_frame() {
                Ok(None) => ControlFlow::Continue(()),
                Ok(Some(Frame::Head(header))) => ControlFlow::Break(Some(header)),
                _ => ControlFlow::Break(None),
            }
        });
        match read.await {
            Err(BucketBackupError::Decrypt { name, reason: DecryptError::WrongKey }) => {
                Err(BucketBackupError::ReplacedKey(name))
            }
            read => Ok(unless_unreadable(read)?.and_then(ControlFlow::break_value).flatten()),
        }
    }

    /// Reads all of the backup.
    pub(crate) async fn is_good(&self, bucket: &Bucket, key: &RecoveryKey) -> Result<bool, BucketError> {
        Ok(unless_unreadable(self.decrypt(bucket, key, |_| ControlFlow::<()>::Continue(())).await)?.is_some())
    }

    /// Calls `visit` for each blob that the backup needs. Reads only the beginning of the file, where they are listed.
    pub(crate) async fn for_each_blob(
        &self,
        bucket: &Bucket,
        key: &RecoveryKey,
        mut visit: impl FnMut(BlobKey),
    ) -> Result<(), BucketBackupError> {
        let mut decoder = Decoder::default();
        let read = self.decrypt(bucket, key, |content| {
            decoder.push(content);
            loop {
                match decoder.next_frame() {
                    Ok(None) => return ControlFlow::Continue(()),
                    Ok(Some(Frame::Head(_))) => {}
                    Ok(Some(Frame::Blob(blob))) => match (blob.digest.parse(), blob.generation.parse()) {
                        (Ok(digest), Ok(generation)) => visit((digest, generation)),
                        _ => return ControlFlow::Break(Err(BackupError::Damaged)),
                    },
                    Ok(Some(Frame::Pair(..))) => return ControlFlow::Break(Ok(())),
                    Err(reason) => return ControlFlow::Break(Err(reason)),
                }
            }
        });
        let result = read.await?.break_value().unwrap_or_else(|| decoder.finish());
        result.map_err(|reason| BucketBackupError::Content { name: self.name.clone(), reason })
    }
}

/// Only an outage stays an error.
fn unless_unreadable<T>(read: Result<T, BucketBackupError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(BucketBackupError::Bucket(BucketError::NoObject(_) | BucketError::Archived(_))) => Ok(None),
        Err(BucketBackupError::Bucket(error)) => Err(error),
        read => Ok(read.ok()),
    }
}

/// Objects with blobs that a bucket had at one time, and their sizes.
pub struct StoredBlobs(pub(super) HashMap<BlobKey, u64>);

impl StoredBlobs {
    #[boxed]
    pub async fn list(bucket: &Bucket) -> Result<Self, BucketError> {
        let mut sizes = HashMap::new();
        let list = bucket.list(BLOBS, |object| {
            sizes.extend(parse_blob_object(&object.name).map(|key| (key, object.size)))
        });
        list.await?;
        Ok(Self(sizes))
    }

    /// Returns the size of a blob's object. `None`: there is none.
    pub fn size(&self, copy: &BlobCopy) -> Option<u64> {
        self.0.get(&(copy.digest, copy.generation)).copied()
    }
}
