//! Backups in a bucket. `proto::bucket::layout` names the objects.

mod error;
pub(crate) mod metadata;
pub(super) mod prune;
pub(crate) mod setup;
mod stored;
pub(super) mod unfinished;

use outgoing::Bucket;
use proto::admin::bucket::BucketLocation;
use proto::encrypted_backup::RecoveryKey;
use proto::secret::{EncryptedSecret, SecretOwner};
use store::Store;

use crate::job_run::error::JobError;
pub use error::BucketBackupError;
pub use stored::{StoredBackup, StoredBlobs, list_backups};

pub(super) async fn open(store: &Store, location: &BucketLocation) -> Result<Bucket, JobError> {
    Ok(store.outbound().bucket(store.metadata(), location).await?)
}

/// Decrypts the recovery key of a schedule. `None`: there is none, or no node has the key that encrypted it.
pub(crate) async fn decrypt_recovery_key(
    store: &Store,
    encrypted: Option<&EncryptedSecret>,
) -> Option<RecoveryKey> {
    let text = store.outbound().secrets.unseal(&SecretOwner::recovery_key(), encrypted?).await.ok()?;
    String::from_utf8(text).ok()?.parse().ok()
}
