//! Restores images from the trash, or deletes them permanently.

use cluster::{ReadError, StorageError};
use cluster_core::command::{Author, Condition};
use cluster_core::key::RepositoryId;
use cluster_core::state::image::{
    Extent, deletable_trash, trashed_manifest, trashed_owner, trashed_whole, whole,
};
use cluster_core::state::{self, StateError};
use node_core::images;
use node_core::registry::Source;
use proto::digest::Digest;
use proto::image_manifests::TooManyManifests;
use proto::image_manifests::is_own_tag;
use proto::manifest::Manifest;
use proto::name::Tag;

use crate::freed_space::{FreedSpace, Scope};
use node_core::registry::Registry;
use node_core::registry::image_deletion::DeletionRefusal;
use node_core::registry::{ManifestPut, ManifestRefusal};
use node_core::registry::{RefusableResult, RegistryError, RegistryResult as Result};

/// Maximum number of attempts to restore an image. An attempt fails if a client pushes one of its tags meanwhile.
const MAX_ATTEMPTS: usize = 5;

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
/// First it restores everything in the trash that belongs to the image. Lifecycle policies treat all restored
/// manifests as pushed now. After a crash, some manifests may still be in the trash; a repeated call continues.
pub(crate) async fn restore(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
    only_tag: Option<&Tag>,
    by: &Author,
) -> RefusableResult<Vec<Tag>, RestoreError> {
    let order = {
        let reader = registry.metadata.read().await?;
        match tokio::task::block_in_place(|| trashed_whole(&reader, repository, digest))? {
            Ok(order) => order,
            Err(refusal) => return Ok(Err(RestoreError::TooMany(refusal))),
        }
    };
    let mut tags = Vec::new();
    for one in &order {
        match restore_one(registry, repository, one, only_tag, by).await? {
            Ok(own) if one == digest => tags = own,
            Ok(_) => {}
            Err(refusal) => return Ok(Err(refusal)),
        }
    }
    Ok(if order.is_empty() { Err(RestoreError::NotFound) } else { Ok(tags) })
}

/// Returns the image in the trash of which a manifest there is a platform or an attachment. Returns the manifest
/// itself if there is none, or if it has a tag of its own.
pub(crate) async fn whole_image_in_trash(
    registry: &Registry,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<Digest> {
    let reader = registry.metadata.read().await?;
    Ok(tokio::task::block_in_place(|| trashed_owner(&reader, repository, digest))?)
}

/// Returns the tags that [`restore`] may restore.
pub(crate) async fn tags_in_trash(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Vec<Tag>, ReadError> {
    let reader = registry.metadata.read().await?;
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
/// the digests for [`Registry::drop_trashed`].
pub(crate) async fn plan_emptying_trash(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
    scope: Scope,
) -> RefusableResult<(Vec<Digest>, FreedSpace), DeletionRefusal> {
    let reader = registry.metadata.read().await?;
    Ok(tokio::task::block_in_place(|| {
        let images = match deletable_trash(&reader, repository, digest)? {
            Ok(images) if images.is_empty() => return Ok(Err(DeletionRefusal::NotFound)),
            Ok(images) => images,
            Err((index, tags)) => return Ok(Err(DeletionRefusal::NeededByIndex { index, tags })),
        };
        let mut blobs = Vec::new();
        for image in &images {
            let record = state::image::trashed(&reader, repository, image)?;
            blobs.extend(record.into_iter().flat_map(|record| record.blobs));
        }
        let freed = FreedSpace::of_references(&reader, repository, blobs, scope)?;
        Ok::<_, StateError<StorageError>>(Ok((images, freed)))
    })?)
}

/// Returns the platforms of an index that the repository lacks. They may have been deleted while the index was in the
/// trash.
pub(crate) async fn missing_platforms(
    registry: &Registry,
    repository: &RepositoryId,
    index: &Digest,
) -> Result<Vec<Digest>> {
    // A cache fetches them when they are pulled.
    if registry.upstream_of_image(repository, index)?.is_some() {
        return Ok(Vec::new());
    }
    let reader = registry.metadata.read().await?;
    Ok(tokio::task::block_in_place(|| whole(&reader, repository, index, Extent::Parts))?
        .unwrap_or_default()
        .missing)
}

async fn restore_one(
    registry: &Registry,
    repository: &RepositoryId,
    digest: &Digest,
    only_tag: Option<&Tag>,
    by: &Author,
) -> RefusableResult<Vec<Tag>, RestoreError> {
    let mut refused = ManifestRefusal::ConditionFailed(None);
    for _ in 0..MAX_ATTEMPTS {
        let reader = registry.metadata.read().await?;
        let Some((record, content)) = trashed_manifest(&reader, repository, digest)? else {
            return Ok(Err(RestoreError::NotFound));
        };
        let mut tags = Vec::new();
        for tag in record.tags {
            // Attached manifests are found by their fallback tags only.
            let is_wanted = only_tag.is_none_or(|only| *only == tag) || !is_own_tag(&tag, digest);
            if is_wanted && state::tag::tag(&reader, repository, &tag)?.is_none() {
                tags.push(tag);
            }
        }
        drop(reader);
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        let mut manifest = manifest.map_err(|_| RegistryError::Unexpected)?;
        // A cache may not have had all layers. It fetches them when they are pulled.
        manifest.blobs.iter_mut().for_each(|blob| blob.foreign |= record.is_from_upstream);
        // No existing tag may move. Without tags, it does not matter whether the image exists already.
        let condition = (!tags.is_empty()).then_some(Condition::IfNoneMatchAny);
        let (digest, by) = (*digest, by.clone());
        let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
        match images::put(registry, repository, put, Source::Trash).await? {
            Ok(()) => return Ok(Ok(tags)),
            Err(refusal @ ManifestRefusal::ConditionFailed(_)) => refused = refusal,
            Err(refusal) => return Ok(Err(RestoreError::Refused(refusal))),
        }
    }
    Ok(Err(RestoreError::Refused(refused)))
}
