//! Pending tags: tags of caches and imports whose images have not arrived yet. [`super::fetched`] moves them.
//!
//! An index lists the pending tags of each manifest, so that they are deleted with it.

use proto::digest::Digest;
use proto::name::Tag;

use super::page::{all_rows, first_page, has_at_least};
use super::records::{StateResult, read, write};
use crate::key::{self, RepositoryId};
use crate::record::PendingTag;
use crate::view::{View, ViewMut};

pub fn pending_tag<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<Option<PendingTag>, V> {
    read(view, &key::pending_tag(id, name))
}

/// Returns the first pending tags of the cluster.
pub fn all<V: View>(view: &V, limit: usize) -> StateResult<Vec<(RepositoryId, Tag, PendingTag)>, V> {
    let page = first_page(view, key::PENDING_TAGS, limit, |row| {
        let (id, name) = row.check(key::parse_pending_tag(row.key))?;
        Ok((id, name, row.record()?))
    })?;
    Ok(page.items)
}

pub(super) fn has_any<V: View>(view: &V, id: &RepositoryId) -> StateResult<bool, V> {
    has_at_least(view, &key::pending_tags(id), 1)
}

pub(super) fn of_manifest<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Vec<Tag>, V> {
    all_rows(view, &key::pending_tags_of_manifest(id, digest), |row| row.parse())
}

pub(super) fn put<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    name: &Tag,
    record: &PendingTag,
) -> StateResult<(), V> {
    delete(view, id, name)?;
    write(view, key::pending_tag(id, name), record);
    view.put(key::pending_tag_of_manifest(id, &record.digest, name), Vec::new());
    Ok(())
}

pub(super) fn delete<V: ViewMut>(view: &mut V, id: &RepositoryId, name: &Tag) -> StateResult<(), V> {
    if let Some(record) = pending_tag(view, id, name)? {
        view.delete(key::pending_tag(id, name));
        view.delete(key::pending_tag_of_manifest(id, &record.digest, name));
    }
    Ok(())
}
