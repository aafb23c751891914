//! Selects the manifests that an export sends with an image.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::TagSelection;
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use proto::digest::Digest;
use proto::image_manifests::{ImageManifest, TooManyManifests};
use proto::integration::ImageFilter;

use node_core::registry::Registry;
use node_core::registry::tagged_images::tags_pointing_to;
use node_core::registry::{RefusableResult, RegistryResult as Result};

/// Returns all manifests that belong to an image. The image itself comes last, with the tags to set in the other
/// registry: those of `tags` that the filter selects. Empty if the filter leaves the image out.
///
/// Signatures and other attached manifests have no tag of their own that a filter would match, so they go with the
/// image that they are attached to.
pub(super) fn selected_manifests(
    registry: &Registry,
    filter: &ImageFilter,
    repository: &RepositoryId,
    digest: &Digest,
    tags: &TagSelection,
) -> RefusableResult<Vec<ImageManifest>, TooManyManifests> {
    let reader = &registry.metadata.read_local()?;
    let is_selected = |image: Option<Digest>| match image {
        Some(image) => has_selected_tag(reader, filter, repository, image),
        None => Ok(false),
    };
    let mut selected_tags = Vec::new();
    for tag in tags_pointing_to(reader, repository, digest, tags)? {
        let subject =
            state::image::subject_of_tag(reader, repository, &tag)?.filter(|subject| subject != digest);
        let is_attached = !filter.excepts_tag(&tag) && is_selected(subject)?;
        if is_attached || filter.matches_tag(&tag) {
            selected_tags.push(tag);
        }
    }
    if selected_tags.is_empty()
        && filter.requires_tags()
        && !is_selected(state::referrer::listed_under(reader, repository, digest)?)?
    {
        return Ok(Ok(Vec::new()));
    }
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
            .any(|tag| filter.matches_tag(tag))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
