//! Finds the images that contain a blob. The state has no index for this.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestRecord;
use cluster_core::state::{self, Page};
use proto::digest::Digest;

use crate::registry::error::Result;

/// Images read at once.
const PAGE_SIZE: usize = 500;

/// Searches at most `max_pages` of a repository's images, newest first. Blocks.
pub(super) fn images_with_blob(
    reader: &StateReader,
    repository: &RepositoryId,
    blob: &Digest,
    max_pages: usize,
) -> Result<Page<Digest>> {
    let names_blob =
        |manifest: &ManifestRecord| manifest.blobs.contains(blob) || manifest.foreign_layers.contains(blob);
    let (mut items, mut before) = (Vec::new(), None);
    for _ in 0..max_pages {
        let page = state::image::newest_images(reader, repository, before.as_ref(), PAGE_SIZE)?;
        let containing = page.items.into_iter().filter(|listed| names_blob(&listed.image.manifest));
        items.extend(containing.map(|listed| listed.digest));
        before = page.next;
        if before.is_none() {
            break;
        }
    }
    Ok(Page { items, more: before.is_some() })
}
