//! Restores images from the trash, or deletes them permanently.

use cluster::{ReadError, StorageError};
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::state::image::{KeepReason, deletable_trash, trashed_owner, trashed_whole};
use cluster_core::state::{self, StateError};
use proto::digest::Digest;
use proto::image_manifests::TooManyManifests;
use proto::name::Tag;
use store::image_deletion::DeletionRefusal;
use store::push::restore_manifest;
use store::{ManifestRefusal, RefusableResult, RegistryResult as Result, Store};

use crate::storage::freed_space::{FreedSpace, Scope, TrashedBlobs};

pub(crate) enum RestoreError {
    /// The image is not in the trash.
    NotFound,
    TooMany(TooManyManifests),
    /// The repository refuses the image, as it would refuse a push.
    Refused(ManifestRefusal),
}

/// Restores an image from the trash, and returns its restored tags: `only_tag`, or all of its tags. Tags that point
/// to another image now are not restored.
///
/// First it restores everything in the trash that belongs to the image. For lifecycle rules, this is the last
/// push of all restored manifests. After a crash, some manifests may still be in the trash; a repeated call continues.
pub(crate) async fn restore(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    only_tag: Option<&Tag>,
    by: &Author,
) -> RefusableResult<Vec<Tag>, RestoreError> {
    let order = {
        let reader = store.metadata().read().await?;
        match tokio::task::block_in_place(|| trashed_whole(&reader, repository, digest))? {
            Ok(order) => order,
            Err(refusal) => return Ok(Err(RestoreError::TooMany(refusal))),
        }
    };
    let mut tags = Vec::new();
    for one in &order {
        match restore_manifest(store, repository, one, only_tag.map(std::slice::from_ref), by).await? {
            Ok(Some(own)) if one == digest => tags = own,
            Ok(None) if one == digest => return Ok(Err(RestoreError::NotFound)),
            Ok(_) => {}
            Err(refusal) => return Ok(Err(RestoreError::Refused(refusal))),
        }
    }
    Ok(if order.is_empty() { Err(RestoreError::NotFound) } else { Ok(tags) })
}

/// Returns the image in the trash of which a manifest there is a platform or an attachment. Returns the manifest
/// itself if there is none, or if it has a tag of its own.
pub(crate) async fn whole_image_in_trash(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<Digest> {
    let reader = store.metadata().read().await?;
    Ok(tokio::task::block_in_place(|| trashed_owner(&reader, repository, digest))?)
}

/// Returns the tags that [`restore`] may restore.
pub(crate) async fn tags_in_trash(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Vec<Tag>, ReadError> {
    let reader = store.metadata().read().await?;
    let tags = || {
        let mut tags = Vec::new();
        for image in trashed_whole(&reader, repository, digest)?.unwrap_or_else(|_| vec![*digest]) {
            let record = state::image::trashed(&reader, repository, &image)?;
            tags.extend(record.into_iter().flat_map(|record| record.tags));
        }
        Ok::<_, StateError<StorageError>>(tags)
    };
    Ok(tokio::task::block_in_place(tags)?)
}

/// Plans the permanent deletion of an image in the trash, with the images that [`restore`] would restore
/// with it, except the platforms of other indexes there. If these are too many, they stay until they expire. Returns
/// the digests for [`store::removal::drop_trashed`].
pub(crate) async fn plan_emptying_trash(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    scope: Scope,
) -> RefusableResult<(Vec<Digest>, FreedSpace), DeletionRefusal> {
    let reader = store.metadata().read().await?;
    Ok(tokio::task::block_in_place(|| {
        let images = match deletable_trash(&reader, repository, digest)? {
            Ok(images) if images.is_empty() => return Ok(Err(DeletionRefusal::NotFound)),
            Ok(images) => images,
            Err(index) => return Ok(Err(DeletionRefusal::Kept(KeepReason::InIndex(index)))),
        };
        let mut blobs = TrashedBlobs::default();
        for image in &images {
            let record = state::image::trashed(&reader, repository, image)?;
            record.into_iter().for_each(|record| blobs.add(repository, record));
        }
        let freed = FreedSpace::of_trash(&reader, blobs, scope)?;
        Ok::<_, StateError<StorageError>>(Ok((images, freed)))
    })?)
}
