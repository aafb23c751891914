//! Reads, deletes and archives single manifests by ECR's rules. Deleted ones do not go to the trash.

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster_core::command::image::{ImageCommand, ImageIdentifier, ImageRefusal};
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::key::RepositoryId;
use cluster_core::record::StorageClass;
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use macros::boxed;
use node_core::images::{self, Deletion, ImageError, Purpose, ReadImage};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::image_manifests::is_own_tag;
use proto::name::{Reference, Tag};
use store::delete::wait_until_applied;
use store::removal::remove;
use upstream::upstream_of;

use crate::names::{identifying_tag, read_repository, resolve};
use crate::{Control, Error, Result};

/// Maximum size of all manifests that are read at once, in bytes. A hundred manifests could have 400 MiB.
const MAX_READ_SIZE: usize = 16 << 20;
/// Maximum number of tags that are deleted together with their images. The audit log has a line for each.
const MAX_DELETED_TAGS: usize = 10_000;

/// A manifest as it was pushed.
pub struct PulledManifest {
    pub digest: Digest,
    pub media_type: String,
    pub content: Vec<u8>,
}

pub enum NotPulled {
    Refused(ImageRefusal),
    /// The image exists, but cannot be pulled for this reason.
    Inaccessible(String),
    /// The image is not cached, and the upstream registry did not send it.
    Upstream,
}

/// Pulls the manifest of each of `images`.
#[boxed]
pub async fn get(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    images: &[ImageIdentifier],
) -> Result<Vec<Result<PulledManifest, NotPulled>>> {
    if images.is_empty() || images.iter().any(|image| identifying_tag(image).is_empty()) {
        actor.require(Ecr::BatchGetImage, repository)?;
    }
    let tags: Vec<Tag> = images.iter().flat_map(identifying_tag).cloned().collect();
    actor.require_each_tag(Ecr::BatchGetImage, repository, &tags)?;
    // A cache creates its repositories at the first pull.
    if upstream_of(&control.store, repository)?.is_none() {
        read_repository(control, repository).await?;
    }
    let (mut results, mut bytes) = (Vec::with_capacity(images.len()), 0);
    for image in images {
        let result = pull(control, actor, repository, image).await?;
        bytes += result.as_ref().map_or(0, |manifest| manifest.content.len());
        if bytes > MAX_READ_SIZE {
            let text =
                format!("The manifests have more than {MAX_READ_SIZE} bytes in total: request fewer images");
            return Err(Error::OverQuota(text));
        }
        results.push(result);
    }
    Ok(results)
}

async fn pull(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<Result<PulledManifest, NotPulled>> {
    let reference = match image {
        ImageIdentifier::Digest(digest) => Reference::Digest(*digest),
        ImageIdentifier::Tag(tag) | ImageIdentifier::DigestAndTag(_, tag) => Reference::Tag(tag.clone()),
    };
    Ok(match images::read_here(&control.images, actor, repository, &reference, Purpose::BatchGet).await {
        Ok(ReadImage { manifest: found, .. }) if matches!(image, ImageIdentifier::DigestAndTag(named, _) if *named != found.digest) => {
            Err(NotPulled::Refused(ImageRefusal::TagDoesNotMatchDigest))
        }
        Ok(ReadImage { manifest: found, content, .. }) => {
            Ok(PulledManifest { digest: found.digest, media_type: found.media_type, content })
        }
        Err(ImageError::NotFound) => {
            Err(match resolve(&control.metadata.read_local()?, repository, image)? {
                Ok(_) => NotPulled::Inaccessible("The image is archived".to_owned()),
                Err(refusal) => NotPulled::Refused(refusal),
            })
        }
        Err(refusal @ (ImageError::Gate(_) | ImageError::Recalled(_))) => {
            Err(NotPulled::Inaccessible(refusal.to_string()))
        }
        Err(ImageError::Upstream { source, .. }) => {
            Err(source.refusal().map_or(NotPulled::Upstream, NotPulled::Inaccessible))
        }
        Err(error) => return Err(error.into()),
    })
}

#[derive(Default)]
pub struct Deleted {
    /// The deleted images, each with one of its tags.
    pub images: Vec<(Digest, Option<Tag>)>,
    /// The position in the request of each image that stays.
    pub refused: Vec<(usize, ImageRefusal)>,
}

/// Deletes tags and images one after the other. Each one is checked when its command is applied. `images` may have an
/// index after the images that it contains, as a list of all untagged images can. So images that an index still needs
/// are tried again.
#[boxed]
pub async fn delete(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    images: &[ImageIdentifier],
) -> Result<Deleted> {
    tokio::task::block_in_place(|| authorize_deletion(control, actor, repository, images))?;
    control.refuse_on_edge()?;
    read_repository(control, repository).await?;
    let (mut deleted, author) = (Deleted::default(), actor.author());
    let mut left: Vec<usize> = (0..images.len()).collect();
    while !left.is_empty() {
        let (deleted_before, mut contained) = (deleted.images.len(), Vec::new());
        for position in left {
            match images::delete(
                &control.store,
                repository,
                Deletion::Manifest(images[position].clone()),
                &author,
            )
            .await?
            {
                Ok(removed) => deleted.images.extend(removed),
                Err(refusal @ ImageRefusal::ReferencedByIndex(_)) => contained.push((position, refusal)),
                Err(refusal) => deleted.refused.push((position, refusal)),
            }
        }
        if deleted.images.len() == deleted_before {
            deleted.refused.append(&mut contained);
        }
        left = contained.into_iter().map(|(position, _)| position).collect();
    }
    if !deleted.images.is_empty() {
        wait_until_applied(&control.store).await;
    }
    Ok(deleted)
}

/// Fails if the caller may not delete one of the tags. An image that is named by digest is deleted with all its tags.
fn authorize_deletion(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    images: &[ImageIdentifier],
) -> Result<()> {
    let reader = control.metadata.read_local()?;
    let (mut tags, mut has_untagged) = (BTreeSet::new(), images.is_empty());
    for image in images {
        tags.extend(identifying_tag(image).iter().cloned());
        if let ImageIdentifier::Digest(digest) = image {
            let room = MAX_DELETED_TAGS.saturating_sub(tags.len());
            let page = state::tag::tags_of_manifest_after(&reader, repository, digest, None, room)?;
            if page.more {
                actor.require_in_advance(Ecr::BatchDeleteImage, repository, None)?;
                let text = format!(
                    "The images have more than {MAX_DELETED_TAGS} tags: delete fewer at once, or tags first"
                );
                return Err(Error::invalid_member("imageIds", text));
            }
            has_untagged |= page.items.is_empty();
            tags.extend(page.items);
        }
    }
    if has_untagged {
        actor.require(Ecr::BatchDeleteImage, repository)?;
    }
    Ok(actor.require_each_tag(Ecr::BatchDeleteImage, repository, &Vec::from_iter(tags))?)
}

/// Archives an image, or makes an archived one active with its platforms and attachments. This affects all of its tags.
/// Returns its digest.
#[boxed]
pub async fn set_storage_class(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
    target: StorageClass,
) -> Result<Result<Digest, ImageRefusal>> {
    let reader = control.metadata.read().await?;
    let found = resolve(&reader, repository, image)?.ok();
    let tags = match &found {
        Some(digest) => state::tag::tags_of_manifest(&reader, repository, digest)?,
        None => identifying_tag(image).to_vec(),
    };
    actor.require_on_image(Ecr::UpdateImageStorageClass, repository, &tags)?;
    state::repository::repository(&reader, repository)?.ok_or(Error::NoRepository)?;
    let digest = found.ok_or(Error::NoImage)?;
    let mut archived = Vec::new();
    if target == StorageClass::Active {
        let whole = tokio::task::block_in_place(|| whole(&reader, repository, &digest, Extent::Restore))?
            .map_err(Error::invalid)?;
        for part in whole.digests().filter(|part| *part != digest) {
            if state::image::is_archived(&reader, repository, &part)? {
                let tags = state::tag::tags_of_manifest(&reader, repository, &part)?;
                let own: Vec<Tag> = tags.into_iter().filter(|tag| is_own_tag(tag, &part)).collect();
                actor.require_each_tag(Ecr::UpdateImageStorageClass, repository, &own)?;
                archived.push(part);
            }
        }
    }
    drop(reader);
    if target == StorageClass::Archived {
        control.refuse_on_edge()?;
        let command = RemoveImage::of_user(repository.clone(), Some(digest), Removal::Archive);
        return match remove(&control.store, command, Some(&actor.author())).await? {
            Err(ImageRefusal::NotFound) => Err(Error::NoImage),
            archived => Ok(archived.map(|_| digest)),
        };
    }
    // The image comes last, so that it can be pulled as soon as it is active.
    for part in archived {
        let command = ImageCommand::Activate { repository: repository.clone(), digest: part };
        match control.change_image(actor, command).await {
            Ok(_) | Err(Error::NoImage) => {}
            Err(error) => return Err(error),
        }
    }
    let command = ImageCommand::Activate { repository: repository.clone(), digest };
    Ok(control.change_image(actor, command).await?.map(|()| digest))
}
