//! Decides who may continue an upload.

use blobs::{BlobError, Upload, UploadOwner};
use cluster_core::access::Caller;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::upload::UploadId;

use crate::Store;
use crate::error::Result;

/// Returns who may continue an upload that `caller` begins now: the same principal, in the same repository. If the
/// principal or the repository is deleted, nobody can continue the upload, even if a new principal or repository
/// gets the same name.
pub fn upload_owner(store: &Store, caller: &Caller, repository: &RepositoryId) -> Result<UploadOwner> {
    let reader = store.metadata.read_local()?;
    let principal_created_ms = match caller {
        Caller::User(account, name) => {
            state::principal::user::user(&reader, account, name)?.map(|user| user.head.created_ms)
        }
        Caller::Session { account, role, .. } => {
            state::principal::role::role(&reader, account, role)?.map(|role| role.head.created_ms)
        }
        Caller::Root(_) | Caller::Anonymous | Caller::Service(_) | Caller::TeamRobot { .. } => None,
    };
    let found = state::repository::repository(&reader, repository)?;
    let newest_event = match found {
        Some(_) => None,
        None => Some(state::event::newest_number(&reader)?),
    };
    Ok(UploadOwner {
        principal: caller.to_string(),
        repository: repository.to_string(),
        principal_created_ms,
        repository_created_ms: found.map(|found| found.created_ms),
        newest_event,
    })
}

/// Returns the open upload `id` of this owner. Cancels an upload that began before its repository existed, if the
/// repository was created and deleted since.
pub fn find_upload(
    store: &Store,
    repository: &RepositoryId,
    id: UploadId,
    owner: &UploadOwner,
) -> Result<Upload> {
    let upload = store.blobs.upload(id, owner)?;
    let Some(newest) = upload.owner().newest_event else { return Ok(upload) };
    let reader = store.metadata.read_local()?;
    let was_deleted = || state::event::was_repository_deleted(&reader, repository, newest);
    if tokio::task::block_in_place(was_deleted)? {
        upload.cancel();
        return Err(BlobError::UploadUnknown.into());
    }
    Ok(upload)
}
