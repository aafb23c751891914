//! Rows that are derived from manifests: the order in which they were pushed, and the indexes that contain each child.
//! A manifest's foreign layers get the same rows as an index's children.

use proto::digest::Digest;

use super::super::page::first_page;
use super::super::records::StateResult;
use crate::key::{self, RepositoryId};
use crate::record::ManifestRecord;
use crate::view::{View, ViewMut};

/// Writes the rows of a manifest, which may exist already.
pub(super) fn write(view: &mut impl ViewMut, id: &RepositoryId, digest: &Digest, record: &ManifestRecord) {
    view.put(key::push(id, record.pushed_ms, digest), Vec::new());
    for child in record.children.iter().chain(&record.foreign_layers) {
        view.put(key::index_of_child(id, child, digest), Vec::new());
    }
}

pub(super) fn remove(view: &mut impl ViewMut, id: &RepositoryId, digest: &Digest, record: &ManifestRecord) {
    view.delete(key::push(id, record.pushed_ms, digest));
    for child in record.children.iter().chain(&record.foreign_layers) {
        view.delete(key::index_of_child(id, child, digest));
    }
}

/// Returns the indexes that contain an image, or the manifests that name a foreign layer, at most `limit`. A statement
/// about an index, such as a signature, applies to the image, too.
pub fn manifests_containing<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    limit: usize,
) -> StateResult<Vec<Digest>, V> {
    Ok(first_page(view, &key::indexes_of_child(id, digest), limit, |row| row.digest())?.items)
}
