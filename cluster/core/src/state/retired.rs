//! Applies the commands that only old log entries contain. Never change what they do: a node that applies such an entry
//! again must get the same bytes.

use proto::digest::Digest;
use proto::lifecycle::Action;

use super::collection::is_needed;
use super::image::delete::{delete_manifest, delete_tag, delete_with_roles, names};
use super::image::protection::is_protected;
use super::image::relations::{holding_indexes, parent_indexes};
use super::image::{ParentIndexes, image, last_use_ms, storage_class, trash};
use super::manifest::manifest;
use super::records::{ApplyContext, StateResult};
use super::{blob, link, tag};
use crate::command::image::ImageIdentifier;
use crate::command::retired::{DeleteOrArchive, RetiredCommand};
use crate::command::{ImageRefusal, Response};
use crate::format_level;
use crate::key::RepositoryId;
use crate::record::{ManifestRecord, StorageClass, TagRecord};
use crate::view::{View, ViewMut};

pub(super) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: RetiredCommand,
) -> StateResult<Response, V> {
    match command {
        RetiredCommand::UnlinkUnused { repository, digest } => {
            unlink_unused(view, context, &repository, &digest)
        }
        // The others do not ask for the reasons to keep. Their planner has seen an earlier level, and plans again.
        _ if context.entry_level >= format_level::KEEPING => {
            Ok(Response::ImageRefused(ImageRefusal::Changed))
        }
        RetiredCommand::Delete { repository, image } => delete(view, context, &repository, image),
        RetiredCommand::DeleteManifest { repository, digest } => {
            delete_unprotected(view, context, &repository, &digest)
        }
        RetiredCommand::DeleteTag { repository, tag, digest } => {
            let expected = digest.filter(|_| context.entry_level >= format_level::CONDITIONAL_UNTAGGING);
            delete_tag(view, context, &repository, &tag, expected)
        }
        RetiredCommand::Archive { repository, digest } => archive(view, context, &repository, &digest),
        RetiredCommand::DeleteOrArchive(change) => delete_or_archive(view, context, change),
    }
}

/// Deletes a tag, or an image with all its tags. An image is also deleted with its last tag.
fn delete<V: ViewMut>(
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

/// Deletes an image with all its tags, unless it is protected or an index contains it.
fn delete_image<V: ViewMut>(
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

/// Deletes a manifest with its tags, even if an index lists it. Refused if the image is protected.
fn delete_unprotected<V: ViewMut>(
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

fn delete_or_archive<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    change: DeleteOrArchive,
) -> StateResult<Response, V> {
    let DeleteOrArchive {
        repository: id,
        digest,
        tags,
        pushed_ms,
        activated_ms,
        last_pull_ms,
        idle_since_ms,
        action,
        only_tags,
    } = change;
    let Some(image) = image(view, &id, &digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    let state = image.state;
    let has_changed = (image.manifest.pushed_ms, state.activated_ms, state.last_pull_ms)
        != (pushed_ms, activated_ms, last_pull_ms);
    if has_changed || tag::tags_of_manifest(view, &id, &digest)? != tags {
        return Ok(Response::ImageRefused(ImageRefusal::Changed));
    }
    if let Some(idle_since_ms) = idle_since_ms
        && context.entry_level >= format_level::IMAGE_USE
        && last_use_ms(view, &id, &image)?.max(state.untagged_ms.unwrap_or(0)) > idle_since_ms
    {
        return Ok(Response::ImageRefused(ImageRefusal::Changed));
    }
    if !only_tags.is_empty() {
        for name in &only_tags {
            delete_tag(view, context, &id, name, Some(digest))?;
        }
        return Ok(Response::Deleted);
    }
    match action {
        Action::Expire => {
            let trashed = trash::trash_record(view, context, &id, &digest, &image, tags)?;
            let response = delete_image(view, context, &id, digest)?;
            if let (Response::ImagesDeleted(_), Some(trashed)) = (&response, trashed) {
                trash::put(view, &id, &digest, trashed)?;
            }
            Ok(response)
        }
        Action::Archive => archive(view, context, &id, &digest),
    }
}

fn archive<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some(image) = image(view, id, digest)? else {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    };
    if image.state.class == StorageClass::Archived {
        return Ok(Response::ImageChanged);
    }
    if is_protected(view, context.now_ms, id, digest)? {
        return Ok(Response::ImageRefused(ImageRefusal::Protected));
    }
    // Clients that pull the index also pull its children.
    if let Some(index) = blocking_indexes(view, context, id, digest, &image.manifest)?.active {
        return Ok(Response::ImageRefused(ImageRefusal::IndexNotArchived(index)));
    }
    storage_class::change(view, context, id, digest, &image, StorageClass::Archived)?;
    Ok(Response::ImageChanged)
}

/// Returns the indexes that keep a command from deleting or archiving a manifest. In entries of older levels, lists do
/// so too.
fn blocking_indexes<V: View>(
    view: &V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    record: &ManifestRecord,
) -> StateResult<ParentIndexes, V> {
    if context.entry_level >= format_level::IMAGE_ROLES {
        return holding_indexes(view, id, digest, record);
    }
    parent_indexes(view, id, digest, |_| Ok(true))
}

/// Unlinks a blob that the repository does not need, if its lease is over. Deleting the last link starts a new lease.
fn unlink_unused<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    match (blob::link(view, id, digest)?, blob::blob(view, digest)?) {
        (Some(link), Some(record))
            if record.lease_until_ms < context.now_ms && !is_needed(view, id, digest, &link)? => {}
        _ => return Ok(Response::Unchanged),
    }
    let unlinked = link::unlink(view, id, digest)?;
    if blob::blob(view, digest)?.is_some_and(|record| record.links == 0) {
        link::renew_lease(view, context, digest)?;
    }
    Ok(unlinked)
}
