//! Selects the manifests that an export sends with an image.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::TagSelection;
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use proto::digest::Digest;
use proto::image_manifests::{ImageManifest, TooManyManifests, is_own_tag};
use proto::integration::ImageFilter;
use store::tagged_images::tags_pointing_to;
use store::{RefusableResult, RegistryResult as Result, Store};

/// Returns all manifests that belong to an image. The image itself comes last, with the tags to set in the other
/// registry: those of `tags` that the filter selects. Empty if the filter leaves the image out.
///
/// The filter judges images. Platforms, signatures and other attached manifests go with theirs. With any filter for
/// tags, an image needs a selected tag: an untagged manifest may be a platform whose index has not arrived yet.
pub(super) fn selected_manifests(
    store: &Store,
    filter: &ImageFilter,
    repository: &RepositoryId,
    digest: &Digest,
    tags: &TagSelection,
) -> RefusableResult<Vec<ImageManifest>, TooManyManifests> {
    let reader = &store.metadata().read_local()?;
    if filter.filters_tags() && !has_selected_tag(reader, filter, repository, *digest)? {
        return Ok(Ok(Vec::new()));
    }
    let mut selected_tags = tags_pointing_to(reader, repository, digest, tags)?;
    selected_tags.retain(|tag| {
        if is_own_tag(tag, digest) { filter.matches_tag(tag) } else { !filter.excepts_tag(tag) }
    });
    let mut manifests = match whole(reader, repository, digest, Extent::Copy)? {
        Ok(whole) => whole.manifests,
        Err(refusal) => return Ok(Err(refusal)),
    };
    for manifest in &mut manifests {
        manifest.tags.retain(|tag| !filter.excepts_tag(tag));
    }
    if let Some(image) = manifests.last_mut() {
        image.tags = selected_tags;
    }
    Ok(Ok(manifests))
}

/// Returns whether the filter selects a tag of the image, of an index that contains it, or of another manifest to which
/// it is attached.
fn has_selected_tag(
    reader: &StateReader,
    filter: &ImageFilter,
    repository: &RepositoryId,
    image: Digest,
) -> Result<bool> {
    for digest in state::image::owners(reader, repository, image)? {
        if state::tag::tags_of_manifest(reader, repository, &digest)?
            .iter()
            .any(|tag| is_own_tag(tag, &digest) && filter.matches_tag(tag))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
