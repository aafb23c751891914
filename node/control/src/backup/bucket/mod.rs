//! Scheduled backups in a bucket. `layout` names the objects.

mod error;
mod layout;
mod prune;
pub(super) mod setup;
mod stored;
pub(super) mod unfinished;

use node_core::registry::Registry;
use node_core::registry::outbound::OutboundError;
use outgoing::{Bucket, BucketAddress, BucketLogin};
use proto::admin::backup::BackupSchedule;
use proto::bucket::BucketUrl;
use proto::encrypted_backup::RecoveryKey;
use proto::identity::RegistryId;

use crate::job_run::error::JobError;
pub use error::BucketBackupError;
pub use layout::blob_object;
pub use stored::{StoredBackup, StoredBlobs, list_backups};

/// Name for which the recovery key is encrypted in the schedule.
const ENCRYPTION_OWNER: &str = "recovery key";

/// Returns the client for the bucket of a schedule. Its credential belongs to the registry `registry_id`.
pub(super) async fn open(
    registry: &Registry,
    registry_id: &RegistryId,
    schedule: &BackupSchedule,
    url: BucketUrl,
) -> Result<Bucket, JobError> {
    let address = BucketAddress::new(url, schedule.endpoint.as_deref(), schedule.bucket_region.as_deref())?;
    let login = match (&schedule.credential, schedule.machine_role) {
        (Some(name), false) => {
            let id = name.parse().map_err(|_| OutboundError::Settings)?;
            let (login, _) = registry.outbound.login(registry, registry_id, address.server(), &id).await?;
            BucketLogin::Key { id: login.user, secret: login.password, session_token: None }
        }
        (None, true) => BucketLogin::MachineRole,
        _ => return Err(OutboundError::Settings.into()),
    };
    Ok(Bucket::new(registry.outbound.client()?, &address, login)?)
}

/// Decrypts the recovery key of a schedule. `None`: there is none, or no node has the key that encrypted it.
async fn decrypt_recovery_key(registry: &Registry, encrypted: Option<&str>) -> Option<RecoveryKey> {
    let text = registry.outbound.secrets.unseal_text(ENCRYPTION_OWNER, encrypted?).await?;
    String::from_utf8(text).ok()?.parse().ok()
}
