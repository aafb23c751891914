//! Mounts layers from other repositories, so that clients need not upload them again.

use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Author, MountBlob, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::name::RepositoryName;

use crate::Store;
use crate::creation::{creation_error, propose_push};
use crate::error::{RegistryError, Result};
use crate::safety::may_skip_blob;

/// Links `digest` to `repository` if one of `from` has it. The caller must be allowed to read `from`. Blobs that
/// are damaged or not safe are not mounted, so that the client pushes them again.
#[boxed]
pub async fn mount_blob(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
    from: Vec<RepositoryName>,
    by: &Author,
) -> Result<bool> {
    if from.is_empty() || store.blobs.is_damaged(&digest) {
        return Ok(false);
    }
    let record = state::blob::blob(&store.metadata.read_local()?, &digest)?;
    if let Some(record) = record
        && !may_skip_blob(store, &record.to_copy(digest), &record).await?
    {
        return Ok(false);
    }
    let mount = ImageCommand::MountBlob(MountBlob { repository: repository.clone(), digest, from });
    match propose_push(store, repository, mount.into(), by).await? {
        Response::Mounted { .. } => Ok(true),
        Response::NotMounted => Ok(false),
        Response::RepositoryRefused(refusal) => Err(creation_error(store, repository, refusal)),
        _ => Err(RegistryError::Unexpected),
    }
}
