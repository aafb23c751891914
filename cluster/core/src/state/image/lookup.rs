//! Look-ups of single images: manifests with their state.

use std::collections::BTreeSet;

use proto::digest::Digest;

use super::super::records::{ApplyContext, StateResult, read, write};
use super::super::{blob, manifest};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{ImageRecord, ImageState, ManifestRecord, StorageClass};
use crate::view::{View, ViewMut};

/// Manifest with the state that can change while the manifest stays the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub manifest: ManifestRecord,
    pub state: ImageState,
}

pub fn image<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<Image>, V> {
    let Some(manifest) = manifest::manifest(view, id, digest)? else {
        return Ok(None);
    };
    let state = state(view, id, digest)?;
    Ok(Some(Image { manifest, state }))
}

/// Returns whether the image exists, but is archived and cannot be pulled. Reads a single row.
pub fn is_archived<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    Ok(state(view, id, digest)?.class == StorageClass::Archived)
}

/// Whether the image exists, and is not archived.
pub fn is_active<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    Ok(image(view, id, digest)?.is_some_and(|image| image.state.class == StorageClass::Active))
}

pub(super) fn state<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<ImageState, V> {
    let record: Option<ImageRecord> = read(view, &key::image(id, digest))?;
    Ok(record.map(|record| record.state).unwrap_or_default())
}

pub(super) fn put_state(
    view: &mut impl ViewMut,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    manifest: &ManifestRecord,
    mut state: ImageState,
) {
    // A node that went back to an older release drops these fields here, and all nodes must write the same record.
    if context.cluster_level < format_level::IMAGE_USE {
        (state.pushed_again_ms, state.untagged_ms) = (None, None);
    }
    let key = key::image(id, digest);
    if state == ImageState::default() {
        view.delete(key);
    } else {
        write(view, key, &ImageRecord { pushed_ms: manifest.pushed_ms, state });
    }
}

/// Maximum nesting of indexes that [`size`] follows. Deeper ones are ignored.
const MAX_DEPTH: u32 = 3;

/// Returns the stored size of an image's configuration and layers, or of an index's largest stored child (ECR API,
/// ImageDetail). Layers that are stored elsewhere, such as those with URLs, are not included.
pub fn size<V: View>(view: &V, id: &RepositoryId, record: &ManifestRecord) -> StateResult<u64, V> {
    SizeCalculation { reads_left: MAX_READS, seen: BTreeSet::new() }.size(view, id, record, MAX_DEPTH)
}

/// Maximum number of records read for one response: an index can list another index 30 000 times, which can list a
/// third index as often.
pub(super) const MAX_READS: usize = 10_000;

/// State of the calculation in [`size`].
struct SizeCalculation {
    reads_left: usize,
    /// Children that were already read. Reading them again would not change the maximum.
    seen: BTreeSet<Digest>,
}

impl SizeCalculation {
    /// Returns whether one more record may be read, and counts it.
    fn take_read(&mut self) -> bool {
        let may_read = self.reads_left > 0;
        self.reads_left = self.reads_left.saturating_sub(1);
        may_read
    }

    fn size<V: View>(
        &mut self,
        view: &V,
        id: &RepositoryId,
        record: &ManifestRecord,
        depth: u32,
    ) -> StateResult<u64, V> {
        let mut blob_bytes: u64 = 0;
        for digest in &record.blobs {
            if !self.take_read() {
                break;
            }
            blob_bytes = blob_bytes.saturating_add(blob::blob(view, digest)?.map_or(0, |blob| blob.size));
        }
        let mut largest_child = 0;
        if let Some(depth) = depth.checked_sub(1) {
            for child in &record.children {
                if !self.seen.insert(*child) || !self.take_read() {
                    continue;
                }
                if let Some(child) = manifest::manifest(view, id, child)? {
                    largest_child = largest_child.max(self.size(view, id, &child, depth)?);
                }
            }
        }
        Ok(blob_bytes.saturating_add(largest_child))
    }
}
