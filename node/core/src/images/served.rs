//! Images that an edge has served. It keeps what their gates read, so that these decide while the edge is cut off.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use blobs::{BlobCopy, Shard};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use lru::LruCache;
use macros::boxed;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::prefetch::ImageSelector;
use store::error::{RegistryError, Result};
use store::prefetch::add_copies;
use store::tagged_images::{self, TaggedImage};

use super::Images;

/// Maximum number of images. Those that were served longest ago are forgotten.
const CAPACITY: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();

/// Clones share the images.
#[derive(Clone)]
pub struct ServedImages(Arc<Mutex<Inner>>);

struct Inner {
    images: LruCache<(RepositoryId, Digest), ()>,
    /// Number of images that were ever added.
    added: u64,
}

impl Default for ServedImages {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Inner { images: LruCache::sparse(CAPACITY), added: 0 })))
    }
}

impl ServedImages {
    pub fn add(&self, repository: &RepositoryId, digest: Digest) {
        let mut inner = self.0.lock();
        inner.added += u64::from(inner.images.put((repository.clone(), digest), ()).is_none());
    }

    /// Returns a number that changes with each new image.
    pub fn version(&self) -> u64 {
        self.0.lock().added
    }
}

/// Adds the images that an earlier process has served: those whose blobs are all on this disk.
#[boxed]
pub async fn find_served_images(images: &Images) -> Result<()> {
    let mut on_disk = BTreeSet::new();
    for shard in Shard::all() {
        on_disk.extend(images.store().blobs().files_in(shard).await?.into_iter().map(|file| file.digest));
    }
    let (reader, served) = (images.store().metadata().read_local()?, images.served().clone());
    let find = move || {
        for (repository, digest) in
            state::manifest::with_all_blobs(&reader, |blob| on_disk.contains(blob), CAPACITY.get())?
        {
            served.add(&repository, digest);
        }
        Ok(())
    };
    tokio::task::spawn_blocking(find).await.map_err(|_| RegistryError::Unexpected)?
}

/// Adds the images of a prefetch rule while there is room: they stay on the disk after the rule is removed. Blocks.
pub fn add_prefetched_images(images: &Images, selector: &ImageSelector) -> Result<()> {
    let reader = images.store().metadata().read_local()?;
    for TaggedImage { repository, digest, tags } in
        tagged_images::images(&reader, selector.registry(), |name| selector.matches_repository(name))?
    {
        let known = &mut images.served().0.lock().images;
        if known.len() < CAPACITY.get() && selector.matches(&digest, tags.iter()) {
            known.put((repository, digest), ());
        }
    }
    Ok(())
}

/// Returns the blobs that gates read for the served images. Blocks.
pub fn needs_of_served_images(images: &Images) -> Result<BTreeMap<Digest, BlobCopy>> {
    let served: Vec<_> = images.served().0.lock().images.iter().map(|(image, ())| image.clone()).collect();
    let (reader, mut found) = (images.store().metadata().read_local()?, BTreeMap::new());
    for (repository, digest) in served {
        add_copies(
            &reader,
            gates::needs(images.store(), &repository, &digest)?.blobs(&reader, &repository)?,
            &mut found,
        )?;
    }
    Ok(found)
}
