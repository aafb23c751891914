//! Restores images from the trash, or deletes them permanently.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{ReadError, StateReader, StorageError};
use cluster_core::command::{Author, Condition};
use cluster_core::key::RepositoryId;
use cluster_core::record::TrashRecord;
use cluster_core::state::{self, StateError, StateResult};
use proto::digest::Digest;
use proto::image_manifests::{ManifestLinks, TooManyManifests, manifests_of_image};
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::referrer::{fallback_tag, is_fallback_tag, is_fallback_tag_of};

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
        match tokio::task::block_in_place(|| related_images(&reader, repository, digest))? {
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
    Ok(tokio::task::block_in_place(|| whole_image(&reader, repository, digest))?)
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
        for image in related_images(&reader, repository, digest)?.unwrap_or_else(|_| vec![*digest]) {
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
        let images = match deletable_images(&reader, repository, digest)? {
            Ok(images) => images,
            Err(refusal) => return Ok(Err(refusal)),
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
    let (reader, mut missing) = (registry.metadata.read().await?, Vec::new());
    let record = state::manifest::manifest(&reader, repository, index)?;
    for platform in record.into_iter().flat_map(|record| record.children) {
        if state::manifest::manifest(&reader, repository, &platform)?.is_none() {
            missing.push(platform);
        }
    }
    Ok(missing)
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
        let Some((record, content)) = trashed(&reader, repository, digest)? else {
            return Ok(Err(RestoreError::NotFound));
        };
        let mut tags = Vec::new();
        for tag in record.tags {
            // Attached manifests are found by their fallback tags only.
            let is_wanted = only_tag.is_none_or(|only| *only == tag) || is_fallback_tag(&tag);
            if is_wanted && state::tag::tag(&reader, repository, &tag)?.is_none() {
                tags.push(tag);
            }
        }
        drop(reader);
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        let manifest = manifest.map_err(|_| RegistryError::Unexpected)?;
        // No existing tag may move. Without tags, it does not matter whether the image exists already.
        let condition = (!tags.is_empty()).then_some(Condition::IfNoneMatchAny);
        let (digest, by) = (*digest, by.clone());
        let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
        match registry.put_manifest(repository, put).await? {
            Ok(()) => return Ok(Ok(tags)),
            Err(refusal @ ManifestRefusal::ConditionFailed(_)) => refused = refusal,
            Err(refusal) => return Ok(Err(RestoreError::Refused(refusal))),
        }
    }
    Ok(Err(RestoreError::Refused(refused)))
}

fn trashed(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<(TrashRecord, Vec<u8>)>, StateReader> {
    let record = state::image::trashed(reader, repository, digest)?;
    Ok(record.zip(state::image::trashed_content(reader, repository, digest)?))
}

/// Returns for each platform of these images in the trash the last of them that contains it.
fn indexes_of_platforms(
    reader: &StateReader,
    repository: &RepositoryId,
    images: &[(Digest, TrashRecord)],
) -> StateResult<BTreeMap<Digest, Digest>, StateReader> {
    let mut indexes = BTreeMap::new();
    for (index, record) in images {
        let content = state::image::trashed_content(reader, repository, index)?.unwrap_or_default();
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        indexes.extend(
            manifest.into_iter().flat_map(|manifest| manifest.children).map(|child| (child.digest, *index)),
        );
    }
    Ok(indexes)
}

/// Like [`related_images`], without those that another index in the trash needs. Refuses if the image is one of these.
fn deletable_images(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> StateResult<Result<Vec<Digest>, DeletionRefusal>, StateReader> {
    let related = related_images(reader, repository, digest)?.unwrap_or_else(|_| vec![*digest]);
    if related.is_empty() {
        return Ok(Err(DeletionRefusal::NotFound));
    }
    let own = BTreeSet::from_iter(&related);
    let mut others = state::image::trash(reader, repository, None, usize::MAX)?.items;
    // A list of referrers only helps to find them.
    others.retain(|(other, record)| !own.contains(other) && !record.tags.iter().any(is_fallback_tag));
    let indexes = indexes_of_platforms(reader, repository, &others)?;
    if let Some((index, record)) = others.into_iter().find(|(other, _)| indexes.get(digest) == Some(other)) {
        return Ok(Err(DeletionRefusal::NeededByIndex { index, tags: record.tags }));
    }
    let mut needed = BTreeSet::new();
    for platform in related.iter().filter(|image| indexes.contains_key(image)) {
        needed.extend(related_images(reader, repository, platform)?.unwrap_or_else(|_| vec![*platform]));
    }
    Ok(Ok(related.into_iter().filter(|image| !needed.contains(image)).collect()))
}

fn whole_image(
    reader: &StateReader,
    repository: &RepositoryId,
    mut digest: Digest,
) -> StateResult<Digest, StateReader> {
    let mut all = state::image::trash(reader, repository, None, usize::MAX)?.items;
    // A platform of several indexes was deleted with the last of them.
    all.sort_by_key(|(_, record)| record.deleted_ms);
    let indexes = indexes_of_platforms(reader, repository, &all)?;
    // Each record is visited once, because tags can form a circle.
    let mut unvisited = BTreeMap::from_iter(all);
    while let Some(part) = unvisited.remove(&digest).filter(|part| part.tags.iter().all(is_fallback_tag)) {
        let named =
            part.tags.first().and_then(|tag| unvisited.keys().find(|other| is_fallback_tag_of(tag, other)));
        let whole = part.subject.or(named.or(indexes.get(&digest)).copied());
        digest = whole.filter(|whole| unvisited.contains_key(whole)).unwrap_or(digest);
    }
    Ok(digest)
}

/// Returns the manifests in the trash that belong to an image, followed by the image itself. Empty if the image is not
/// in the trash.
fn related_images(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> StateResult<Result<Vec<Digest>, TooManyManifests>, StateReader> {
    let mut referrers: BTreeMap<Digest, Vec<Digest>> = BTreeMap::new();
    // Manifests with fallback tags, by the part of the tag that names the subject.
    let mut attached: BTreeMap<String, Vec<Digest>> = BTreeMap::new();
    for (referrer, record) in state::image::trash(reader, repository, None, usize::MAX)?.items {
        if let Some(subject) = record.subject {
            referrers.entry(subject).or_default().push(referrer);
        }
        for tag in record.tags.iter().filter(|tag| is_fallback_tag(tag)) {
            let start = tag.as_str().split('.').next().unwrap_or_default();
            attached.entry(start.to_owned()).or_default().push(referrer);
        }
    }
    let manifests = manifests_of_image(*digest, |one| -> StateResult<_, StateReader> {
        let Some((record, content)) = trashed(reader, repository, one)? else { return Ok(None) };
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        let children = manifest.into_iter().flat_map(|manifest| manifest.children).map(|child| child.digest);
        let mut referrers = referrers.remove(one).unwrap_or_default();
        referrers.extend(fallback_tag(one).and_then(|tag| attached.remove(tag.as_str())).unwrap_or_default());
        Ok(Some(ManifestLinks { children: children.collect(), fallback_tags: Vec::new(), referrers }))
    })?;
    Ok(manifests.map(|manifests| manifests.into_iter().map(|manifest| manifest.digest).collect()))
}
