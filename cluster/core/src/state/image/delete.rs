//! Deletes images: by the rules of Amazon ECR's BatchDeleteImage, or just the manifest with its tags.

use proto::digest::Digest;
use proto::name::Tag;

use super::super::manifest::manifest;
use super::super::page::delete_rows;
use super::super::records::{ApplyContext, StateResult};
use super::super::{link, pending_tag, tag};
use super::protection::is_protected;
use super::relations::blocking_indexes;
use super::{count, last_use, rows, scan};
use crate::command::image::ImageIdentifier;
use crate::command::{ImageRefusal, Response};
use crate::key::{self, RepositoryId};
use crate::record::{ManifestRecord, TagRecord};
use crate::view::ViewMut;

/// Deletes a tag, or an image with all its tags. An image is also deleted with its last tag.
pub(in crate::state) fn delete<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    image: ImageIdentifier,
) -> StateResult<Response, V> {
    let (expected, name) = match image {
        ImageIdentifier::Digest(digest) => return delete_image(view, context, id, digest),
        ImageIdentifier::Tag(name) => (None, name),
        ImageIdentifier::DigestAndTag(digest, name) => (Some(digest), name),
    };
    let Some(TagRecord { digest, .. }) = tag::tag(view, id, &name)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    if expected.is_some_and(|expected| expected != digest) {
        return Ok(Response::ImageRefused(ImageRefusal::TagDoesNotMatchDigest));
    }
    if tag::tags_of_manifest_after(view, id, &digest, None, 2)?.items.len() < 2 {
        return delete_image(view, context, id, digest);
    }
    tag::delete(view, id, &name)?;
    Ok(Response::ImagesDeleted(vec![(digest, Some(name))]))
}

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

/// Deletes an image with all its tags, unless it is protected or an index contains it.
pub(super) fn delete_image<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: Digest,
) -> StateResult<Response, V> {
    let Some(record) = manifest(view, id, &digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    if is_protected(view, context.now_ms, id, &digest)? {
        return Ok(Response::ImageRefused(ImageRefusal::Protected));
    }
    // This includes archived indexes, since they still contain their children.
    if let Some(index) = blocking_indexes(view, context, id, &digest, &record)?.any {
        return Ok(Response::ImageRefused(ImageRefusal::ReferencedByIndex(index)));
    }
    let tags = tag::tags_of_manifest(view, id, &digest)?;
    delete_with_roles(view, context, id, &digest, &record)?;
    Ok(Response::ImagesDeleted(names(digest, tags)))
}

/// Returns a manifest once for each of its tags, or once without a tag.
pub(super) fn names(digest: Digest, tags: Vec<Tag>) -> Vec<(Digest, Option<Tag>)> {
    let names = if tags.is_empty() { vec![None] } else { tags.into_iter().map(Some).collect() };
    names.into_iter().map(|tag| (digest, tag)).collect()
}

/// Deletes a manifest with its tags. The entries of an index that stay become leftovers.
pub(super) fn delete_with_roles<V: ViewMut>(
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

/// Deletes a manifest with its tags, even if an index lists it. Refused if the image is protected.
pub(in crate::state) fn delete_unprotected<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    if is_protected(view, context.now_ms, id, digest)? {
        return Ok(Response::ImageRefused(ImageRefusal::Protected));
    }
    delete_manifest(view, id, digest)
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
