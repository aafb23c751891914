//! Backups in a bucket. `proto::bucket::layout` names the objects.

mod error;
pub(crate) mod metadata;
pub(super) mod prune;
pub(crate) mod setup;
mod stored;
pub(super) mod unfinished;

use outgoing::Bucket;
use proto::admin::bucket::BucketLocation;
use store::Store;

use crate::job_run::error::JobError;
pub use error::BucketBackupError;
pub use stored::{StoredBackup, StoredBlobs, list_backups};

pub(super) async fn open(store: &Store, location: &BucketLocation) -> Result<Bucket, JobError> {
    Ok(store.outbound().bucket(store.metadata(), location).await?)
}
