//! Deletes tags and manifests with all their rows. The caller has judged whether they may go.

use proto::digest::Digest;
use proto::name::Tag;

use super::super::manifest::manifest;
use super::super::page::delete_rows;
use super::super::records::{ApplyContext, StateResult};
use super::super::{link, pending_tag, tag};
use super::{count, last_use, rows, scan};
use crate::command::Response;
use crate::key::{self, RepositoryId};
use crate::record::ManifestRecord;
use crate::view::ViewMut;

/// Deletes a tag, unless it points to another image than `expected`. The image stays.
pub(in crate::state) fn delete_tag<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    name: &Tag,
    expected: Option<Digest>,
) -> StateResult<Response, V> {
    let current = tag::tag(view, id, name)?.map(|record| record.digest);
    let Some(digest) = current.filter(|_| expected.is_none() || current == expected) else {
        return Ok(Response::NotFound);
    };
    last_use::record_lost_tag(view, context, id, &digest)?;
    tag::delete(view, id, name)
}

/// Returns a manifest once for each of its tags, or once without a tag.
pub(in crate::state) fn names(digest: Digest, tags: Vec<Tag>) -> Vec<(Digest, Option<Tag>)> {
    let names = if tags.is_empty() { vec![None] } else { tags.into_iter().map(Some).collect() };
    names.into_iter().map(|tag| (digest, tag)).collect()
}

/// Deletes a manifest with its tags. The entries of an index that stay become leftovers.
pub(in crate::state) fn delete_with_roles<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<(), V> {
    if context.entry_level >= crate::format_level::IMAGE_ROLES
        && record.is_index()
        && !super::is_list(view, id, digest)?
    {
        for entry in &record.children {
            last_use::record_lost_index(view, context, id, entry)?;
        }
    }
    delete_manifest(view, id, digest).map(drop)
}

pub(in crate::state) fn delete_manifest<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some(record) = manifest(view, id, digest)? else {
        return Ok(Response::NotFound);
    };
    for name in tag::tags_of_manifest(view, id, digest)? {
        tag::delete(view, id, &name)?;
    }
    for name in pending_tag::of_manifest(view, id, digest)? {
        pending_tag::delete(view, id, &name)?;
    }
    for blob in &record.blobs {
        link::unreference(view, id, blob)?;
    }
    if let Some(subject) = &record.subject {
        view.delete(key::referrer(id, subject, digest));
    }
    view.delete(key::manifest(id, digest));
    view.delete(key::manifest_content(id, digest));
    count::change_and_count(view, id, digest, &record, |view| {
        rows::remove(view, id, digest, &record);
        view.delete(key::image(id, digest));
        scan::delete(view, id, digest)?;
        delete_rows(view, &key::leases(id, digest))?;
        delete_rows(view, &key::replicas(id, digest))
    })?;
    Ok(Response::Deleted)
}
