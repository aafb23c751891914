//! Writes one scheduled backup to a bucket.

use blobs::{BlobCopy, Reader};
use outgoing::ObjectWriter;
use proto::bucket::layout::blob_object;
use store::{RegistryError, Store};

use super::metadata;
use super::prune::OwnBucket;
use super::stored::StoredBlobs;
use crate::backup::state_export::StateExport;
use crate::job_run::error::JobError;

/// Unfinished backup in a bucket. `finish` makes it appear.
pub(in crate::backup) struct BucketBackup<'a> {
    own: &'a OwnBucket,
    /// Encrypted metadata.
    state: ObjectWriter,
    /// Blobs that the bucket had at the start.
    stored: StoredBlobs,
}

impl<'a> BucketBackup<'a> {
    /// Encrypts and sends the metadata.
    pub(in crate::backup) async fn start(
        store: &Store,
        own: &'a OwnBucket,
        name: &str,
        export: StateExport,
    ) -> Result<Self, JobError> {
        let state = metadata::send(store, &own.bucket, &own.key, name, export).await?;
        Ok(Self { own, state, stored: StoredBlobs::list(&own.bucket).await? })
    }

    /// Returns whether the bucket has the blob. Does not check its content: `shoal backup verify` does.
    pub(in crate::backup) fn has_blob(&self, copy: &BlobCopy) -> bool {
        self.stored.size(copy) == Some(copy.size)
    }

    pub(in crate::backup) async fn put_blob(&self, blob: &Reader) -> Result<(), JobError> {
        let object = blob_object(&(blob.copy().digest, blob.copy().generation));
        let read = |range| async { Ok(blob.read_all(range).await.map_err(RegistryError::from)?) };
        self.own.bucket.upload(&object, blob.size(), read).await
    }

    /// Makes the backup appear and reads it back. Returns the blobs that the bucket had at the start.
    pub(in crate::backup) async fn finish(self, store: &Store, name: &str) -> Result<StoredBlobs, JobError> {
        self.own.check_guard(store).await?;
        metadata::publish(&self.own.bucket, &self.own.key, name, self.state).await?;
        Ok(self.stored)
    }
}
