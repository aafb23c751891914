//! Errors of jobs.

use std::path::PathBuf;

use auth::token::TokenError;
use cluster::{ProposeError, ReadError, StorageError};
use cluster_core::state::StateError;
use copies::bucket::ObjectError;
use gates::scan::{AdvisoryImportError, ScanError};
use member::secrets::SecretsError;
use outgoing::{BucketError, RemoteError};
use proto::lifecycle::LifecyclePolicyError;
use store::RegistryError;
use store::outbound::OutboundError;

/// Reason why a restored cluster makes no backups.
pub(crate) const RESTORED_SCHEDULE: &str = "this cluster was restored or recovered, and the schedule is that of the \
    old cluster: if this one replaces it, run `shoal backup resume`; otherwise `shoal backup schedule` with another \
    target";

#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    #[error("the metadata cannot be read")]
    Read(#[from] ReadError),
    #[error("the cluster did not commit a change")]
    Propose(#[from] ProposeError),
    /// Invalid policy, which an older release accepted.
    #[error("the lifecycle policy cannot be used")]
    Policy(#[from] LifecyclePolicyError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// Failure of a webhook, an export, a signature, another scanner or the backups in a bucket.
    #[error(transparent)]
    Integration(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Scan(ScanError),
    #[error(transparent)]
    Import(#[from] advisories::ImportError),
    #[error(transparent)]
    Advisories(AdvisoryImportError),

    #[error("the token for the scanner cannot be issued")]
    Token(#[from] TokenError),
    /// Wrong clock of this node or of the leader. Expiry depends on both.
    #[error(
        "this node's clock and the cluster's time differ by more than an hour: see `shoal time show`, or start the job by hand"
    )]
    ClockMismatch,
    #[error("an internal error ended the run: see the log of its node")]
    Panicked,
    /// The old cluster may still write to the same place.
    #[error("{}", RESTORED_SCHEDULE)]
    RestoredSchedule,
    #[error(
        "{} does not exist on this node: create it, mount it, or name the node that has it with `shoal backup \
         schedule --node`",
        .0.display()
    )]
    NoBackupDirectory(PathBuf),
    /// The directory lacks the last backup, so it is probably on the wrong volume.
    #[error(
        "{} is missing on this node: is the right volume mounted there? To begin anew, run `shoal backup unschedule`, \
         then `shoal backup schedule`",
        .0.display()
    )]
    LastBackupMissing(PathBuf),
    #[error(
        "the recovery key cannot be decrypted: run `shoal backup update` with --recovery-key-file or --new-recovery-key"
    )]
    LostRecoveryKey,
    #[error("the backup cannot be written to {}", .path.display())]
    BackupFile {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("the other registry did not take the backup")]
    Remote(#[from] RemoteError),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("the keys of the cluster's secrets cannot be added to the backup")]
    Secrets(#[from] SecretsError),
}

impl From<StateError<StorageError>> for JobError {
    fn from(error: StateError<StorageError>) -> Self {
        Self::Read(error.into())
    }
}
