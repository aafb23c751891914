//! Uploads of layers.

use auth::actor::Actor;
use blobs::{Upload, UploadOwner};
use bytes::Bytes;
use cluster_core::command::Author;
use cluster_core::command::image::PushRules;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::upload::UploadId;
use store::creation::{check_may_create_repository, check_storage_quota};
use store::layer::{finish_upload, repeat_finish_upload, room_in_layer};
use store::pull::{find_blob, may_skip_upload};
use store::recall::{current_recalls, refuse_recalled_digest};
use store::upload_owner::upload_owner;
use store::{RegistryError, RegistryResult, Store};

/// Refuses an upload if it may not create the missing repository. Returns whether layers can be mounted instead. An edge
/// gets here only while it is cut off, and can neither check nor mount.
#[boxed]
pub async fn check_start(store: &Store, repository: &RepositoryId) -> RegistryResult<bool> {
    if store.edge().is_some() {
        return Ok(false);
    }
    check_may_create_repository(store, repository).await.map(|()| true)
}

/// Returns how many bytes may follow the first `offset` bytes of a layer. Fails if `announced` more would be too many.
pub fn room(
    store: &Store,
    repository: &RepositoryId,
    offset: u64,
    announced: Option<u64>,
) -> RegistryResult<u64> {
    if let Some(outbox) = store.outbox() {
        outbox.check_room(offset.saturating_add(announced.unwrap_or(0)))?;
    }
    room_in_layer(store, repository, offset, announced)
}

/// Turns an upload into a blob of the repository. An edge has uploads only if it could not forward
/// them, and keeps their blobs in its outbox.
#[boxed]
pub async fn commit(
    store: &Store,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
    rules: PushRules,
    by: &Author,
) -> RegistryResult<()> {
    if let Some(recalled) = refuse_recalled_digest(store, repository, &digest)? {
        upload.cancel();
        return Err(RegistryError::Recalled(recalled));
    }
    let Some(outbox) = store.outbox() else {
        return finish_upload(store, repository, upload, digest, rules, by).await;
    };
    room_in_layer(store, repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
    Ok(outbox.add_blob(repository, upload.finish(digest).await?).await?)
}

/// Repeats [`commit`] for an upload that is not open any more. The first request may still run, or have stopped when its
/// client disconnected. Returns whether the repository has the blob.
///
/// `may_read`: whether the caller may learn which blobs others have pushed.
#[boxed]
pub async fn commit_again(
    store: &Store,
    repository: &RepositoryId,
    (id, owner): (UploadId, &UploadOwner),
    digest: Digest,
    (by, may_read): (&Author, bool),
) -> RegistryResult<bool> {
    let find = || store.find_before_push(find_blob(store, repository, &digest));
    match (store.blobs().finished(id, owner), store.outbox()) {
        (Some(staged), _) if staged.digest != digest => Ok(false),
        (Some(staged), None) => repeat_finish_upload(store, repository, &staged, PushRules::Oci, by).await,
        (Some(_), Some(_)) if find().await?.is_some() => Ok(true),
        (Some(staged), Some(outbox)) => {
            let is_staged = store.blobs().has_copy(&digest, staged.generation).await?;
            if is_staged {
                outbox.add_blob(repository, staged).await?;
            }
            Ok(is_staged)
        }
        // This node does not know the upload any more, as after a restart.
        (None, _) => {
            let Some((copy, record)) = find().await? else { return Ok(false) };
            Ok((record.generation == id || may_read)
                && may_skip_upload(store, repository, &copy, &record).await?)
        }
    }
}

/// Starts an upload whose id can be written as a UUID, as ECR's API needs it.
#[boxed]
pub async fn start_ecr_upload(
    store: &Store,
    actor: &Actor,
    repository: &RepositoryId,
) -> RegistryResult<Upload> {
    check_storage_quota(store, repository)?;
    Ok(store.blobs().start_uuid_upload(upload_owner(store, actor.caller(), repository)?).await?)
}

/// Returns an open upload of the caller on this node.
pub fn find_ecr_upload(
    store: &Store,
    actor: &Actor,
    repository: &RepositoryId,
    id: UploadId,
) -> RegistryResult<Upload> {
    Ok(store.blobs().upload(id, &upload_owner(store, actor.caller(), repository)?)?)
}

/// Appends a part that begins at `offset`. Returns the new size.
#[boxed]
pub async fn append(
    store: &Store,
    repository: &RepositoryId,
    upload: &Upload,
    offset: u64,
    part: Bytes,
) -> RegistryResult<u64> {
    let length = part.len() as u64;
    room(store, repository, offset, Some(length))?;
    let body = store.copies().send_ahead(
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
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
) -> RegistryResult<bool> {
    let Some((copy, record)) = find_blob(store, repository, &digest).await? else { return Ok(false) };
    Ok(current_recalls(store)?.check_digest(&digest).is_none()
        && may_skip_upload(store, repository, &copy, &record).await?)
}

/// Whether an upload of ECR's API has already created this layer, so that the client repeats a request whose response
/// was lost.
#[boxed]
pub async fn was_completed(
    store: &Store,
    actor: &Actor,
    repository: &RepositoryId,
    id: UploadId,
    digest: Digest,
) -> RegistryResult<bool> {
    let finished = store.blobs().finished(id, &upload_owner(store, actor.caller(), repository)?);
    let Some(copy) = finished.filter(|copy| copy.digest == digest) else { return Ok(false) };
    repeat_finish_upload(store, repository, &copy, PushRules::Ecr, &actor.author()).await
}

/// Whether an upload that this node does not know any more, as after a restart, has created this layer.
#[boxed]
pub async fn was_committed(
    store: &Store,
    repository: &RepositoryId,
    id: UploadId,
    digest: Digest,
) -> RegistryResult<bool> {
    Ok(find_blob(store, repository, &digest).await?.is_some_and(|(_, record)| record.generation == id))
}
