//! Reads prefetch rules, and finds the blobs of the images that they select. `cluster_core::plan::prefetch` decides
//! which of these a node fetches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use blobs::BlobCopy;
use cluster::StateReader;
use cluster_core::record::{ManifestRecord, RegistryDocument};
use cluster_core::state::image::{Extent, whole};
use cluster_core::state::{self, StateResult};
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::prefetch::{ImageSelector, MAX_RULES, Prefetch};

use crate::recall::Recalls;
use crate::tagged_images::{TaggedImage, images};

/// The rules are checked again after each event.
static RECALLED_LOG: peer::LogThrottle = peer::LogThrottle::new();

/// A stored rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefetchRule {
    /// Images to which the rule applies.
    pub images: ImageSelector,
    pub prefetch: Prefetch,
    /// Log time of the rule's last change.
    pub changed_ms: u64,
    /// Log index of the rule's last change.
    pub changed_index: u64,
}

/// Returns all rules, sorted by their images. Rules that only a newer release can read are left out.
pub fn rules(reader: &StateReader) -> StateResult<Vec<PrefetchRule>, StateReader> {
    let Some(cluster) = state::cluster::cluster(reader)? else { return Ok(Vec::new()) };
    let kind = RegistryDocument::Prefetch;
    let stored = state::document::documents(reader, &cluster.registry, kind, None, MAX_RULES)?;
    let rules = stored.items.into_iter().filter_map(|(id, document)| {
        Some(PrefetchRule {
            images: id.as_str().parse().ok()?,
            prefetch: serde_json::from_str(&document.text).ok()?,
            changed_ms: document.changed_ms,
            changed_index: document.changed_index,
        })
    });
    Ok(rules.collect())
}

/// An image with everything that a node prefetches for it.
#[derive(Clone, Debug)]
pub struct SelectedImage {
    pub image: TaggedImage,
    pub pushed_ms: u64,
    pub blobs: BTreeMap<Digest, BlobCopy>,
}

impl SelectedImage {
    /// `None`: the image is missing, or has too many parts.
    pub fn read(reader: &StateReader, image: TaggedImage) -> StateResult<Option<Self>, StateReader> {
        let (TaggedImage { repository, digest, .. }, mut blobs) = (&image, BTreeMap::new());
        match whole(reader, repository, digest, Extent::Copy)? {
            Ok(whole) if whole.manifests.is_empty() => return Ok(None),
            Ok(whole) => add_copies(reader, whole.blobs, &mut blobs)?,
            Err(reason) => {
                tracing::warn!(%repository, %digest, %reason, "image not prefetched");
                return Ok(None);
            }
        }
        let record = state::manifest::manifest(reader, repository, digest)?;
        Ok(record.map(|record| Self { image, pushed_ms: record.pushed_ms, blobs }))
    }
}

/// Returns all images that `selector` matches, except recalled ones.
pub fn selected_images(
    reader: &StateReader,
    recalls: &Recalls,
    selector: &ImageSelector,
) -> StateResult<Vec<SelectedImage>, StateReader> {
    let all = images(reader, selector.registry(), |name| selector.matches_repository(name))?.into_iter();
    let (recalls, mut selected) = (recalls.at(reader)?, Vec::new());
    for image in all.filter(|image| selector.matches(&image.digest, image.tags.iter())) {
        let TaggedImage { repository, digest, .. } = &image;
        if recalls.check_image(reader, repository, digest)?.is_none() {
            selected.extend(SelectedImage::read(reader, image)?);
        } else if RECALLED_LOG.count(tokio::time::Instant::now()).is_some() {
            tracing::info!(%repository, %digest, "image not prefetched: it is recalled");
        }
    }
    Ok(selected)
}

/// Returns the blobs of all images that `selector` matches.
pub fn blobs_of(
    reader: &StateReader,
    recalls: &Recalls,
    selector: &ImageSelector,
) -> StateResult<BTreeMap<Digest, BlobCopy>, StateReader> {
    Ok(selected_images(reader, recalls, selector)?.into_iter().flat_map(|image| image.blobs).collect())
}

/// Whether an image that `selector` matches has come from an upstream registry after `since_ms`, and still lacks layers.
/// No event tells when they arrive.
pub fn awaits_layers(
    reader: &StateReader,
    selector: &ImageSelector,
    since_ms: u64,
) -> StateResult<bool, StateReader> {
    let kind = RegistryDocument::PullThroughCacheRule;
    if state::document::documents(reader, selector.registry(), kind, None, 1)?.items.is_empty() {
        return Ok(false);
    }
    for TaggedImage { repository, digest, tags } in
        images(reader, selector.registry(), |name| selector.matches_repository(name))?
    {
        if !selector.matches(&digest, tags.iter()) {
            continue;
        }
        for part in whole(reader, &repository, &digest, Extent::Copy)?.unwrap_or_default().manifests {
            let record = state::manifest::manifest_with_late_layers(reader, &repository, &part.digest)?;
            let lacks_layers = |record: &ManifestRecord| {
                record.foreign_layers.iter().any(|layer| !record.blobs.contains(layer))
            };
            if record.is_some_and(|record| record.pushed_ms > since_ms && lacks_layers(&record)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Adds what the cluster's nodes have of these blobs to `found`.
pub fn add_copies(
    reader: &StateReader,
    blobs: Vec<Digest>,
    found: &mut BTreeMap<Digest, BlobCopy>,
) -> StateResult<(), StateReader> {
    for blob in blobs {
        found.extend(state::blob::blob(reader, &blob)?.map(|record| (blob, record.to_copy(blob))));
    }
    Ok(())
}

/// Blobs that this node keeps because of prefetch rules.
#[derive(Clone, Debug, Default)]
pub struct PinnedBlobs {
    /// Replaced as a whole after each check of the rules.
    pub digests: Arc<BTreeSet<Digest>>,
    /// Size of all these blobs.
    pub bytes: u64,
    /// Size of the blobs that are not on this node yet.
    pub missing_bytes: u64,
}

/// Result of the last check of the rules. Clones share it.
#[derive(Clone, Default)]
pub struct PinnedBlobsCache(Arc<Mutex<Option<Arc<PinnedBlobs>>>>);

impl PinnedBlobsCache {
    /// `None` before the first check.
    pub fn get(&self) -> Option<Arc<PinnedBlobs>> {
        self.0.lock().clone()
    }

    pub fn set(&self, pinned: PinnedBlobs) {
        *self.0.lock() = Some(Arc::new(pinned));
    }
}
