//! Finds the images of a repository that contain a blob, with an index in memory.
//!
//! The index cannot be out of date. A new image always has the log time of its push, which never goes back, so each
//! search first adds the images that were pushed since the last one. Layers that arrive after their manifest have rows
//! in the state. Deleted images stay in the index, so a result is only a list of candidates for [`contains_blob`].

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use cluster_core::key::RepositoryId;
use cluster_core::record::{ManifestRecord, RewindRecord};
use cluster_core::state::image::ImageCursor;
use cluster_core::state::{self, Page, StateResult};
use cluster_core::view::{ReverseView, View};
use lru::LruCache;
use proto::digest::Digest;

/// Pairs of a blob and an image in the indexes of all repositories. An image with ten blobs takes about 400 bytes, so
/// these take 40 MB.
const MAX_PAIRS: usize = 1_000_000;
const MAX_REPOSITORIES: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// Images read at once. Small, because most searches find no new image.
const PAGE_SIZE: usize = 16;

/// Indexes of the repositories that were searched last.
pub(super) struct BlobIndexes {
    repositories: LruCache<RepositoryId, BlobIndex>,
    max_pairs: usize,
}

#[derive(Default)]
struct BlobIndex {
    /// [`short_key`] of a blob, and an image that had it when it was added.
    pairs: BTreeSet<(u64, Arc<ImageCursor>)>,
    /// Log time of the last update. More images may have been pushed within that millisecond.
    updated_ms: u64,
    /// See [`state::last_rewind`], after which pushes have other times.
    rewind: Option<RewindRecord>,
    /// Whether images were left out for lack of room.
    is_partial: bool,
}

impl Default for BlobIndexes {
    fn default() -> Self {
        Self { repositories: LruCache::sparse(MAX_REPOSITORIES), max_pairs: MAX_PAIRS }
    }
}

impl BlobIndexes {
    /// Returns the images that may contain a blob, mostly the newest first. If `more` is set, only [`search_all`] finds
    /// the others. `view` must not be older than that of an earlier call. The first call for a repository reads all its
    /// images. Blocks.
    pub(super) fn candidates<V: ReverseView>(
        &mut self,
        view: &V,
        repository: &RepositoryId,
        blob: &Digest,
    ) -> StateResult<Page<Digest>, V> {
        // After an error, the index is dropped.
        let rewind = state::last_rewind(view)?;
        let known = self.repositories.pop(repository).filter(|index| index.rewind == rewind);
        let mut index = known.unwrap_or_else(|| BlobIndex { rewind, ..BlobIndex::default() });
        // Half of the room, so that the index of a large repository can grow before it is dropped and built again.
        index.add_new_images(view, repository, self.max_pairs / 2)?;
        let (mut items, more) = (index.images(blob), index.is_partial);
        self.repositories.put(repository.clone(), index);
        let mut pairs: usize = self.repositories.iter().map(|(_, index)| index.pairs.len()).sum();
        while pairs > self.max_pairs
            && let Some((_, oldest)) = self.repositories.pop_lru()
        {
            pairs -= oldest.pairs.len();
        }
        items.extend(state::image::manifests_containing(view, repository, blob, usize::MAX)?);
        Ok(Page { items, more })
    }
}

impl BlobIndex {
    /// Adds the images that were pushed since the last update, the newest first, until about `limit` pairs are added.
    fn add_new_images<V: ReverseView>(
        &mut self,
        view: &V,
        repository: &RepositoryId,
        limit: usize,
    ) -> StateResult<(), V> {
        let since_ms = std::mem::replace(&mut self.updated_ms, state::log_time(view)?);
        let (max_pairs, mut before) = (self.pairs.len() + limit, None);
        loop {
            let page = state::image::newest_cursors(view, repository, before.as_ref(), PAGE_SIZE)?;
            before = page.items.last().copied();
            for image in page.items {
                if image.pushed_ms < since_ms {
                    return Ok(());
                }
                if self.pairs.len() >= max_pairs {
                    self.is_partial = true;
                    return Ok(());
                }
                let (manifest, image) =
                    (state::manifest::manifest(view, repository, &image.digest)?, Arc::new(image));
                let blobs = manifest.iter().flat_map(|manifest| &manifest.blobs);
                self.pairs.extend(blobs.map(|blob| (short_key(blob), image.clone())));
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    fn images(&self, blob: &Digest) -> Vec<Digest> {
        // No image has the log time 0, so this comes before all pairs of the blob.
        let first = (short_key(blob), Arc::new(ImageCursor { pushed_ms: 0, digest: *blob }));
        let pairs = self.pairs.range(&first..).take_while(|(key, _)| *key == first.0);
        let mut images: Vec<Digest> = pairs.map(|(_, image)| image.digest).collect();
        images.reverse();
        images
    }
}

/// Returns the first bytes of a digest's hash. A collision only adds a candidate.
fn short_key(blob: &Digest) -> u64 {
    blob.hash().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

fn names_blob(manifest: &ManifestRecord, blob: &Digest) -> bool {
    manifest.blobs.contains(blob) || manifest.foreign_layers.contains(blob)
}

/// Returns whether an image exists and contains a blob.
pub(super) fn contains_blob<V: View>(
    view: &V,
    repository: &RepositoryId,
    image: &Digest,
    blob: &Digest,
) -> StateResult<bool, V> {
    Ok(state::manifest::manifest(view, repository, image)?
        .is_some_and(|manifest| names_blob(&manifest, blob)))
}

/// Reads all images of a repository, and returns those that contain a blob. Blocks.
pub(super) fn search_all<V: ReverseView>(
    view: &V,
    repository: &RepositoryId,
    blob: &Digest,
) -> StateResult<Vec<Digest>, V> {
    let (mut images, mut before) = (Vec::new(), None);
    loop {
        let page = state::image::newest_images(view, repository, before.as_ref(), PAGE_SIZE)?;
        let containing = page.items.into_iter().filter(|listed| names_blob(&listed.image.manifest, blob));
        images.extend(containing.map(|listed| listed.digest));
        before = page.next;
        if before.is_none() {
            return Ok(images);
        }
    }
}

#[cfg(test)]
#[path = "images_with_blob_test.rs"]
mod tests;
