//! Uploads of layers.

use blobs::{Upload, UploadOwner};
use bytes::Bytes;
use cluster_core::command::Author;
use cluster_core::command::image::PushRules;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::upload::UploadId;

use crate::auth::actor::Actor;
use crate::registry::{Registry, RegistryError, RegistryResult};

/// Refuses an upload if it may not create the missing repository. Returns whether layers can be mounted instead. An edge
/// gets here only while it is cut off, and can neither check nor mount.
#[boxed]
pub async fn check_start(registry: &Registry, repository: &RepositoryId) -> RegistryResult<bool> {
    if registry.edge.is_some() {
        return Ok(false);
    }
    registry.check_may_create_repository(repository).await.map(|()| true)
}

/// Returns how many bytes may follow the first `offset` bytes of a layer. Fails if `announced` more would be too many.
pub fn room(
    registry: &Registry,
    repository: &RepositoryId,
    offset: u64,
    announced: Option<u64>,
) -> RegistryResult<u64> {
    if let Some(outbox) = &registry.outbox {
        outbox.check_room(offset.saturating_add(announced.unwrap_or(0)))?;
    }
    registry.room_in_layer(repository, offset, announced)
}

/// Turns an upload into a blob of the repository. An edge has uploads only if it could not forward
/// them, and keeps their blobs in its outbox.
#[boxed]
pub async fn commit(
    registry: &Registry,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
    rules: PushRules,
    by: &Author,
) -> RegistryResult<()> {
    if let Some(recalled) = registry.refuse_recalled_digest(repository, &digest)? {
        upload.cancel();
        return Err(RegistryError::Recalled(recalled));
    }
    let Some(outbox) = &registry.outbox else {
        return registry.finish_upload(repository, upload, digest, rules, by).await;
    };
    registry.room_in_layer(repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
    Ok(outbox.add_blob(repository, upload.finish(digest).await?).await?)
}

/// Repeats [`commit`] for an upload that is not open any more. The first request may still run, or have stopped when its
/// client disconnected. Returns whether the repository has the blob.
///
/// `may_read`: whether the caller may learn which blobs others have pushed.
#[boxed]
pub async fn commit_again(
    registry: &Registry,
    repository: &RepositoryId,
    (id, owner): (UploadId, &UploadOwner),
    digest: Digest,
    (by, may_read): (&Author, bool),
) -> RegistryResult<bool> {
    let find = || registry.find_before_push(registry.find_blob(repository, &digest));
    match (registry.blobs.finished(id, owner), &registry.outbox) {
        (Some(staged), _) if staged.digest != digest => Ok(false),
        (Some(staged), None) => registry.repeat_finish_upload(repository, &staged, PushRules::Oci, by).await,
        (Some(_), Some(_)) if find().await?.is_some() => Ok(true),
        (Some(staged), Some(outbox)) => {
            let is_staged = registry.blobs.has_copy(&digest, staged.generation).await?;
            if is_staged {
                outbox.add_blob(repository, staged).await?;
            }
            Ok(is_staged)
        }
        // This node does not know the upload any more, as after a restart.
        (None, _) => {
            let Some((copy, record)) = find().await? else { return Ok(false) };
            // The commit of a new blob has checked its copies, and an outbox promises only one.
            let is_durable =
                record.generation == id || registry.outbox.is_some() || registry.is_safe(&record.copies)?;
            Ok((record.generation == id || may_read)
                && is_durable
                && registry.may_skip_upload(repository, &copy, &record).await?)
        }
    }
}

/// Starts an upload whose id can be written as a UUID, as ECR's API needs it.
#[boxed]
pub async fn start_ecr_upload(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
) -> RegistryResult<Upload> {
    registry.check_storage_quota(repository)?;
    Ok(registry.blobs.start_uuid_upload(registry.upload_owner(actor.caller(), repository)?).await?)
}

/// Returns an open upload of the caller on this node.
pub fn find_ecr_upload(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    id: UploadId,
) -> RegistryResult<Upload> {
    Ok(registry.blobs.upload(id, &registry.upload_owner(actor.caller(), repository)?)?)
}

/// Appends a part that begins at `offset`. Returns the new size.
#[boxed]
pub async fn append(
    registry: &Registry,
    repository: &RepositoryId,
    upload: &Upload,
    offset: u64,
    part: Bytes,
) -> RegistryResult<u64> {
    let length = part.len() as u64;
    room(registry, repository, offset, Some(length))?;
    let body = registry.copies.send_ahead(
        upload.id(),
        offset,
        futures::stream::iter([Ok::<_, std::io::Error>(part)]),
    );
    Ok(upload.append(Some(offset), Some(length), body).await?)
}

/// Whether an upload of the layer can be discarded: the repository has it, with the copies that a push needs. Keeps it
/// for that push.
#[boxed]
pub async fn is_safely_stored(
    registry: &Registry,
    repository: &RepositoryId,
    digest: Digest,
) -> RegistryResult<bool> {
    let Some((copy, record)) = registry.find_blob(repository, &digest).await? else { return Ok(false) };
    Ok(registry.current_recalls()?.check_digest(&digest).is_none()
        && registry.is_safe(&record.copies)?
        && registry.may_skip_upload(repository, &copy, &record).await?)
}

/// Whether an upload of ECR's API has already created this layer, so that the client repeats a request whose response
/// was lost.
#[boxed]
pub async fn was_completed(
    registry: &Registry,
    actor: &Actor,
    repository: &RepositoryId,
    id: UploadId,
    digest: Digest,
) -> RegistryResult<bool> {
    let finished = registry.blobs.finished(id, &registry.upload_owner(actor.caller(), repository)?);
    let Some(copy) = finished.filter(|copy| copy.digest == digest) else { return Ok(false) };
    registry.repeat_finish_upload(repository, &copy, PushRules::Ecr, &actor.author()).await
}

/// Whether an upload that this node does not know any more, as after a restart, has created this layer.
#[boxed]
pub async fn was_committed(
    registry: &Registry,
    repository: &RepositoryId,
    id: UploadId,
    digest: Digest,
) -> RegistryResult<bool> {
    Ok(registry.find_blob(repository, &digest).await?.is_some_and(|(_, record)| record.generation == id))
}
