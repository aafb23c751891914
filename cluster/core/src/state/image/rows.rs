//! Rows that are derived from manifests: the order in which they were pushed, and the indexes that contain each child.
//! A manifest's foreign layers get the same rows as an index's children.

use proto::digest::Digest;

use super::super::page::{first_page, has_match};
use super::super::records::StateResult;
use super::lookup::state;
use crate::key::{self, RepositoryId};
use crate::record::{ManifestRecord, StorageClass};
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

/// Indexes of a repository that contain an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ParentIndexes {
    /// Any of the indexes. It must be deleted before the image can be deleted.
    pub any: Option<Digest>,
    /// Any of the indexes that is not archived. It must be archived before the image can be archived.
    pub active: Option<Digest>,
}

/// Returns indexes that contain the image.
pub fn parent_indexes<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<ParentIndexes, V> {
    let mut indexes = ParentIndexes::default();
    has_match(view, &key::indexes_of_child(id, digest), |row| {
        let index = row.digest()?;
        indexes.any.get_or_insert(index);
        let is_active = state(view, id, &index)?.class == StorageClass::Active;
        indexes.active = is_active.then_some(index);
        Ok(is_active)
    })?;
    Ok(indexes)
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
