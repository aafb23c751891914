//! Stores and deletes images. The API or the job has authorized the change.

use cluster_core::command::image::ImageIdentifier;
use cluster_core::command::{Author, ImageRefusal};
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::name::Tag;

use crate::registry::image_deletion::ImageDeletion;
use crate::registry::{ManifestPut, ManifestRefusal, RefusableResult, Registry, Source};

/// Stores a manifest and moves tags to it, all or none. An edge gets the push of an OCI client only if it cannot forward
/// it, and keeps it in its outbox.
#[boxed]
pub async fn put(
    registry: &Registry,
    repository: &RepositoryId,
    put: ManifestPut,
    source: Source<'_>,
) -> RefusableResult<(), ManifestRefusal> {
    match (&registry.outbox, source) {
        (Some(outbox), Source::Oci { host }) => {
            if let Some(recalled) =
                registry.refuse_recalled_manifest(repository, &put.digest, &put.manifest)?
            {
                return Ok(Err(ManifestRefusal::Recalled(recalled)));
            }
            Ok(outbox.add_push(repository.clone(), put, host.to_owned()).await?)
        }
        _ => registry.store_manifest(repository, put, source).await,
    }
}

pub enum Deletion {
    /// Only the tag. Its image stays.
    Tag(Tag),
    /// One manifest, or one of its tags, by the rules of ECR's `BatchDeleteImage`. It bypasses the trash. Call
    /// [`Registry::wait_until_applied`] after the last one of a request.
    Manifest(ImageIdentifier),
    /// An image with everything that only it needs, as planned. Refused with [`ImageRefusal::Changed`] if the image has
    /// changed since.
    Whole { plan: ImageDeletion, is_permanent: bool },
}

/// Returns the deleted manifests, each once for each of its tags. For a tag that was deleted alone, the list can be
/// empty.
#[boxed]
pub async fn delete(
    registry: &Registry,
    repository: &RepositoryId,
    deletion: Deletion,
    by: &Author,
) -> RefusableResult<Vec<(Digest, Option<Tag>)>, ImageRefusal> {
    Ok(match deletion {
        Deletion::Tag(tag) => {
            registry.delete_tag(repository, tag, None, by).await?.then(Vec::new).ok_or(ImageRefusal::NotFound)
        }
        Deletion::Manifest(image) => registry.delete_image(repository, image, by).await?,
        Deletion::Whole { plan, is_permanent } => {
            let deleted = registry.delete_planned(repository, plan, is_permanent, by).await?;
            deleted.map(|deleted| deleted.names()).ok_or(ImageRefusal::Changed)
        }
    })
}
