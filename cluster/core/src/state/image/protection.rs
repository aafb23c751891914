//! Protects images and repositories from deletion, until a given time or until the protection is removed.
//!
//! A protected image cannot be archived either, and its repository cannot be deleted. Its tags can still be moved, except
//! those that a protection has [named](super::pinned_tag). The protection of a repository does not extend to its images.

use proto::digest::Digest;
use proto::name::Tag;

use super::super::page::has_match;
use super::super::records::{ApplyContext, StateResult, write};
use super::super::repository::repository;
use super::lookup::{MAX_READS, image, put_state};
use super::pinned_tag;
use super::rows::manifests_containing;
use crate::command::{ImageRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{ImageRecord, ImageState, RepositoryRecord};
use crate::state::tag;
use crate::view::{View, ViewMut};

/// Sets the protection of an image, or of the repository itself if `digest` is `None`.
pub(in crate::state) fn set<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    (digest, name): (Option<&Digest>, Option<&Tag>),
    protected_until_ms: Option<u64>,
) -> StateResult<Response, V> {
    let Some(record) = repository(view, id)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NoRepository));
    };
    let Some(digest) = digest else {
        write(view, key::repository(id), &RepositoryRecord { protected_until_ms, ..record });
        return Ok(Response::ImageChanged);
    };
    let Some(image) = image(view, id, digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    let name = name.filter(|_| context.entry_level >= format_level::NEXT && protected_until_ms.is_some());
    if let Some(name) = name
        && tag::tag(view, id, name)?.is_none_or(|record| record.digest != *digest)
    {
        return Ok(Response::ImageRefused(ImageRefusal::TagDoesNotMatchDigest));
    }
    // A new protection does not cover the tags that an earlier one has named.
    if image.state.protected_until_ms <= Some(context.now_ms) || protected_until_ms.is_none() {
        tag::tags_of_manifest(view, id, digest)?
            .iter()
            .try_for_each(|name| pinned_tag::delete(view, id, name))?;
    }
    name.into_iter().for_each(|name| pinned_tag::put(view, id, name, *digest));
    put_state(view, context, id, digest, &image.manifest, ImageState { protected_until_ms, ..image.state });
    Ok(Response::ImageChanged)
}

/// Returns whether the image is protected, or an index that contains it, directly or through other indexes. Also true
/// if there are too many indexes to check them all. False if the image does not exist.
pub(in crate::state) fn is_protected<V: View>(
    view: &V,
    now_ms: u64,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<bool, V> {
    let (mut unchecked, mut found) = (vec![*digest], 1);
    while let Some(digest) = unchecked.pop() {
        let Some(image) = image(view, id, &digest)? else { continue };
        if image.state.protected_until_ms > Some(now_ms) {
            return Ok(true);
        }
        let indexes = manifests_containing(view, id, &digest, MAX_READS)?;
        found += indexes.len();
        if found >= MAX_READS {
            return Ok(true);
        }
        unchecked.extend(indexes);
    }
    Ok(false)
}

/// Returns whether an image of the repository is protected at `now_ms`. May read every `ImageRecord` of the
/// repository, so it must run on a blocking thread.
pub fn has_protected<V: View>(view: &V, id: &RepositoryId, now_ms: u64) -> StateResult<bool, V> {
    has_match(view, &key::images(id), |row| {
        Ok(row.record::<ImageRecord, _>()?.state.protected_until_ms > Some(now_ms))
    })
}

#[cfg(test)]
#[path = "protection_test.rs"]
mod tests;
