//! Reasons why backups in a bucket cannot be read or written.

use outgoing::BucketError;
use proto::backup::BackupError;
use proto::encrypted_backup::DecryptError;

use crate::job_run::error::JobError;

#[derive(Debug, thiserror::Error)]
pub enum BucketBackupError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("the backup {name} cannot be read: {reason}")]
    Decrypt { name: String, reason: DecryptError },
    #[error(
        "the backup {name} cannot be read: {reason}; if it is damaged, move it out of the folder backups/"
    )]
    Content { name: String, reason: BackupError },
    #[error(
        "the cluster {0} has taken over the backups in the bucket, so this one writes nothing there: run `shoal backup \
         schedule` with another prefix. If that was a mistake, stop that cluster and run `shoal backup update --take-over`"
    )]
    OtherOwner(String),
    #[error(
        "the prefix is the home of a cluster's blobs, which has backups of its own: choose another prefix"
    )]
    HomeOfBlobs,
    #[error(
        "the object OWNER is missing in the bucket, so nothing is written or deleted there: was it emptied, or does a \
         lifecycle rule delete objects? To continue, run `shoal backup schedule` with --take-over"
    )]
    NoOwner,
    #[error(
        "the bucket does not list the backup {0} that it has just stored: does its server work correctly?"
    )]
    NotListed(String),
    #[error(
        "the recovery key cannot be decrypted: run `shoal backup schedule` again with --recovery-key-file, or with \
         another prefix"
    )]
    NoRecoveryKey,
    #[error(
        "the backup {0} has a later recovery key than this cluster, so nothing is written or deleted: give that key to \
         `shoal bucket update` or `shoal backup update`, with --recovery-key-file"
    )]
    ReplacedKey(String),
    #[error("the schedule was changed, or another node makes the backup now")]
    Superseded,
}

impl From<BucketBackupError> for JobError {
    fn from(error: BucketBackupError) -> Self {
        match error {
            BucketBackupError::Bucket(error) => Self::Bucket(error),
            error => Self::Integration(Box::new(error)),
        }
    }
}
