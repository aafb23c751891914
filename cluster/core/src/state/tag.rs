//! Tags: movable names of manifests in a repository.
//!
//! An index lists the tags of each manifest, so that they can be deleted with it.

use proto::digest::Digest;
use proto::name::Tag;

use super::page::{Page, all_rows, names_with_prefix, page, page_with_prefix};
use super::pending_tag;
use super::records::{StateResult, read, write};
use crate::command::Response;
use crate::key::{self, RepositoryId};
use crate::record::TagRecord;
use crate::view::{View, ViewMut};

/// Points a tag to `record.digest`, wherever it pointed or was about to. Returns the other manifest that has lost the tag.
pub(super) fn point<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    name: &Tag,
    record: &TagRecord,
) -> StateResult<Option<Digest>, V> {
    let before = tag(view, id, name)?.map(|before| before.digest);
    pending_tag::delete(view, id, name)?;
    if let Some(before) = &before {
        view.delete(key::tag_of_manifest(id, before, name));
    }
    write(view, key::tag(id, name), record);
    view.put(key::tag_of_manifest(id, &record.digest, name), Vec::new());
    Ok(before.filter(|before| *before != record.digest))
}

pub(super) fn delete<V: ViewMut>(view: &mut V, id: &RepositoryId, name: &Tag) -> StateResult<Response, V> {
    let Some(record) = tag(view, id, name)? else {
        return Ok(Response::NotFound);
    };
    view.delete(key::tag(id, name));
    view.delete(key::tag_of_manifest(id, &record.digest, name));
    Ok(Response::Deleted)
}

/// Returns the manifest to which a tag points.
pub fn tag<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<Option<TagRecord>, V> {
    read(view, &key::tag(id, name))
}

/// Returns the next tags of a repository after `after`, which may be any text.
pub fn tags<V: View>(
    view: &V,
    id: &RepositoryId,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<Tag>, V> {
    page(view, &key::tags(id), after, limit, |row| row.parse())
}

/// Returns the next tags of a repository that begin with `start`, after `after`, which may be any text.
pub fn tags_with_prefix<V: View>(
    view: &V,
    id: &RepositoryId,
    start: &str,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<Tag>, V> {
    names_with_prefix(view, &key::tags(id), start, after, limit)
}

/// Like [`tags_with_prefix`], with the manifests to which the tags point.
pub fn tag_records_with_prefix<V: View>(
    view: &V,
    id: &RepositoryId,
    start: &str,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<(Tag, TagRecord)>, V> {
    page_with_prefix(view, &key::tags(id), (start, after), limit, |row| Ok((row.parse()?, row.record()?)))
}

/// Returns the first tag that points to a manifest and begins with `start`.
pub fn first_tag_of_manifest<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    start: &str,
) -> StateResult<Option<Tag>, V> {
    Ok(names_with_prefix(view, &key::tags_of_manifest(id, digest), start, None, 1)?.items.pop())
}

/// Returns the tags that point to a manifest and begin with `start`, at most `limit`.
pub(super) fn tags_of_manifest_with_prefix<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    start: &str,
    limit: usize,
) -> StateResult<Vec<Tag>, V> {
    Ok(names_with_prefix(view, &key::tags_of_manifest(id, digest), start, None, limit)?.items)
}

/// Returns all tags that point to a manifest.
pub fn tags_of_manifest<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Vec<Tag>, V> {
    all_rows(view, &key::tags_of_manifest(id, digest), |row| row.parse())
}

/// Returns the next tags that point to a manifest, after `after`.
pub fn tags_of_manifest_after<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    after: Option<&Tag>,
    limit: usize,
) -> StateResult<Page<Tag>, V> {
    page(view, &key::tags_of_manifest(id, digest), after.map(Tag::as_str), limit, |row| row.parse())
}
