//! Shared steps of the backup and the sweep: both write only while the cluster owns the bucket, and store their results.

use cluster::ReadError;
use cluster::documents::{Replacing, retry};
use copies::bucket::{Connection, CurrentBucket, ObjectError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::admin::bucket::{BucketMode, StoredBucket};
use proto::encrypted_backup::RecoveryKey;
use proto::settings::DocumentId;
use store::{RegistryError, Store};

use crate::backup::recovery_key;
use crate::job_run::error::JobError;

pub(super) const NOT_ACTIVE: &str = "the cluster writes nothing to the bucket now: see `shoal bucket status`";
/// Objects that are deleted after one reading of `OWNER`.
const BATCH_SIZE: usize = 1000;
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 16;

pub(super) struct BucketJob<'a> {
    pub(super) store: &'a Store,
    pub(super) bucket: Connection,
    pub(super) key: RecoveryKey,
}

impl<'a> BucketJob<'a> {
    /// `None`: the cluster only reads the bucket, or removes it.
    pub(super) async fn start(store: &'a Store) -> Result<Option<Self>, JobError> {
        let current = CurrentBucket::read(&store.metadata().read().await?)?;
        if current.is_none_or(|current| current.mode() != BucketMode::Active) {
            return Ok(None);
        }
        let bucket = store.copies().bucket().clone().connect().await?;
        bucket.check_owner().await?;
        let key = recovery_key::decrypt(store, Some(&bucket.current.stored.encrypted_recovery_key)).await?;
        let advice =
            "the recovery key cannot be decrypted: run `shoal bucket update --recovery-key-file FILE`";
        Ok(Some(Self { store, bucket, key: key.ok_or_else(|| ObjectError::Unavailable(advice.into()))? }))
    }

    pub(super) async fn delete(&self, objects: &[String]) -> Result<(), JobError> {
        for batch in objects.chunks(BATCH_SIZE) {
            self.bucket.check_owner().await?;
            let deletions: Vec<_> = batch.iter().map(|object| self.bucket.client.delete(object)).collect();
            stream::iter(deletions).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect::<()>().await?;
        }
        Ok(())
    }

    /// Changes the document, unless the bucket was set anew since the start.
    pub(super) async fn store(&self, change: impl Fn(&mut StoredBucket)) -> Result<(), JobError> {
        let (metadata, began) = (self.store.metadata(), &self.bucket.current);
        let (documents, id) = (metadata.documents(&began.registry), DocumentId::singleton());
        let attempt = || async {
            let previous = documents.record::<StoredBucket>(&id).await?;
            // This state is at least as new as `previous`, which is replaced only if it is still current.
            let current = CurrentBucket::read(&metadata.read_local()?).map_err(ReadError::from)?;
            let Some(mut current) = current.filter(|current| current.record == began.record) else {
                return Ok(());
            };
            change(&mut current.stored);
            documents.store(&id, &current.stored, Replacing::AsRead(previous.as_ref())).await.map(drop)
        };
        Ok(retry(attempt).await.map_err(RegistryError::from)?)
    }
}
