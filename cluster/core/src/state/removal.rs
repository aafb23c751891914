//! Deletes repositories in steps of limited size: first their manifests, then their links, and then the repositories
//! themselves. Their contents go to the [trash for repositories](super::deleted_repository).
//!
//! One log entry deletes at most the requested number of rows. Its response tells whether rows are left, in which case
//! the proposer repeats the command. The state does not store that a deletion has begun. After a crash between two
//! entries, the repository still exists with the remaining rows, its settings and its documents, and a client must
//! delete it again. Manifests that are pushed in between are kept: the repository is not deleted, and the response says
//! so. If a push loses the links of its blobs, it is refused because of missing blobs. Unlinked blobs stay until their
//! leases are over.

use super::deleted_repository::{Bin, MAX_BYTES};
use super::page::{first_digests, first_page};
use super::records::{ApplyContext, StateResult, inconsistent, write};
use super::repository::{is_empty, refused, repository, repository_count};
use super::{blob, collection, image, job, link, tag};
use crate::command::{RepositoryRefusal, Response};
use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, Job, PinRecord, RepositoryDocument};
use crate::view::{View, ViewMut};

/// Returns the number of images that the next entry may delete, so that they have at most `max_tags` tags in total. At
/// least 1, because an image is deleted with all its tags.
pub fn clear_limit<V: View>(
    view: &V,
    id: &RepositoryId,
    max_images: u32,
    max_tags: usize,
) -> StateResult<u32, V> {
    let (mut images, mut tags_left) = (0u32, max_tags);
    for digest in first_digests(view, &key::manifests(id), max_images)?.items {
        let tags = tag::tags_of_manifest_after(view, id, &digest, None, tags_left)?;
        if tags.more {
            break;
        }
        tags_left -= tags.items.len();
        images += 1;
    }
    Ok(images.max(1))
}

/// Deletes manifests with their tags, referrers and references. Deletes none if one of the next manifests is protected.
pub(super) fn clear<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    limit: u32,
) -> StateResult<Response, V> {
    if let Some(refusal) = check_deletable(view, context, id)? {
        return Ok(refused(refusal));
    }
    let next = first_digests(view, &key::manifests(id), limit)?;
    for digest in &next.items {
        if image::protection::is_protected(view, context.now_ms, id, digest)? {
            return Ok(refused(RepositoryRefusal::Protected));
        }
    }
    let (bin, mut bytes) = (Bin::open(view, context, id)?, 0);
    for digest in &next.items {
        if bytes >= MAX_BYTES {
            return Ok(Response::RepositoryCleared { is_done: false });
        }
        bytes += bin.as_ref().map_or(Ok(0), |bin| bin.add_image(view, digest))?;
        image::delete::delete_manifest(view, id, digest)?;
    }
    Ok(Response::RepositoryCleared { is_done: !next.more })
}

/// Deletes links, and after the last one the repository and its documents.
pub(super) fn delete<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    limit: u32,
) -> StateResult<Response, V> {
    if let Some(refusal) = check_deletable(view, context, id)? {
        return Ok(refused(refusal));
    }
    if !is_empty(view, id)? {
        return Ok(refused(RepositoryRefusal::NotEmpty));
    }
    let (bin, mut bytes) = (Bin::open(view, context, id)?, 0);
    let trashed = first_digests(view, &key::trash(id), limit)?;
    for digest in &trashed.items {
        if bytes < MAX_BYTES {
            bytes += bin.as_ref().map_or(Ok(0), |bin| bin.add_trashed(view, digest))?;
            image::trash::remove(view, id, digest)?;
        }
    }
    let pins = first_page(view, &key::pins(id), limit.max(1) as usize, |row| {
        Ok((row.parse()?, row.record::<PinRecord, _>()?.digest))
    })?;
    if !pins.items.is_empty() {
        pins.items.iter().for_each(|(name, _)| view.delete(key::pin(id, name)));
        bin.as_ref().map_or(Ok(()), |bin| bin.add_pins(view, pins.items.into_iter().collect()))?;
    }
    if !trashed.items.is_empty() || pins.more {
        return Ok(Response::RepositoryCleared { is_done: false });
    }
    let next = first_digests(view, &key::links(id), limit)?;
    for digest in &next.items {
        if let Some((bin, link)) = bin.as_ref().zip(blob::link(view, id, digest)?)
            && collection::is_needed(view, id, digest, &link)?
        {
            bin.add_logo(view, *digest)?;
        }
        if link::unlink(view, id, digest)? != Response::Unlinked {
            return Err(inconsistent(key::link(id, digest), "an empty repository has a referenced link"));
        }
    }
    if !next.more {
        for kind in RepositoryDocument::ALL {
            delete_with_job(view, id, kind)?;
        }
        view.delete(key::image_count(id));
        view.delete(key::repository_bytes(id));
        let count = repository_count(view, &id.registry)?.saturating_sub(1);
        write(view, key::repository_count(&id.registry), &CountRecord { count });
        view.delete(key::repository(id));
    }
    Ok(Response::RepositoryCleared { is_done: !next.more })
}

fn check_deletable<V: View>(
    view: &V,
    context: ApplyContext,
    id: &RepositoryId,
) -> StateResult<Option<RepositoryRefusal>, V> {
    Ok(match repository(view, id)? {
        None => Some(RepositoryRefusal::NotFound),
        Some(record) if record.protected_until_ms > Some(context.now_ms) => {
            Some(RepositoryRefusal::Protected)
        }
        Some(_) => None,
    })
}

/// Deletes a document of a repository, and the job that exists only for it.
pub(super) fn delete_with_job<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    kind: RepositoryDocument,
) -> StateResult<(), V> {
    view.delete(key::repository_document(id, kind));
    if kind == RepositoryDocument::LifecyclePolicy {
        job::delete(view, &Job::Lifecycle(id.clone()))?;
    }
    Ok(())
}
