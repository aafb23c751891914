//! Trash: deleted images that can be restored for some time.
//!
//! An image in the trash cannot be pulled, but its manifest, tags and blobs are kept. Restoring it means to push it
//! again, by the rules for any push. When its time is over, garbage collection deletes it
//! ([`crate::state::collection`]), and its blobs are no longer needed.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::referrer::fallback_tag;
use proto::settings::Quota;

use super::super::page::{Page, page};
use super::super::records::{ApplyContext, StateError, StateResult, read, write};
use super::super::{blob, link, manifest, quota};
use super::lookup::Image;
use super::source::keep_sources;
use crate::command::Response;
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::TrashRecord;
use crate::view::{View, ViewMut};

const HOUR_MS: u64 = 60 * 60 * 1000;

/// Returns until when the trash keeps what is deleted now. `None`: the registry has no trash.
pub fn trash_end_ms<V: View>(view: &V, id: &RepositoryId, now_ms: u64) -> StateResult<Option<u64>, V> {
    let hours = quota::limit(view, &id.registry, Quota::TrashHours)?;
    Ok((hours > 0).then(|| now_ms.saturating_add(hours.saturating_mul(HOUR_MS))))
}

/// Returns the record and the content with which an image is put into the trash after its deletion. `None`: the
/// registry has no trash.
pub(in crate::state) fn trash_record<V: View>(
    view: &V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    image: &Image,
    tags: Vec<Tag>,
) -> StateResult<Option<(TrashRecord, Vec<u8>)>, V> {
    let Image { manifest, state } = image;
    let Some((until_ms, content)) =
        trash_end_ms(view, id, context.now_ms)?.zip(manifest::manifest_content(view, id, digest)?)
    else {
        return Ok(None);
    };
    let mut blobs: BTreeSet<Digest> = manifest.blobs.iter().copied().collect();
    // An index can contain layers, too.
    for child in &manifest.children {
        blobs.extend(blob::link(view, id, child)?.map(|_| *child));
    }
    let mut record = TrashRecord {
        media_type: manifest.media_type.clone(),
        tags,
        blobs: blobs.into_iter().collect(),
        subject: manifest.subject,
        deleted_ms: context.now_ms,
        until_ms,
        ..TrashRecord::default()
    };
    record.was_part = state.was_part && context.entry_level >= format_level::IMAGE_ROLES;
    record.first_pushed_ms = (context.entry_level >= format_level::KEEPING).then(|| manifest.age_ms());
    if context.entry_level >= format_level::NEXT {
        record.holds_blobs = true;
        (record.first_pushed_ms, record.pushed_ms) =
            (Some(image.pushes().first_push_ms), Some(manifest.pushed_ms));
        (record.origin, record.last_pull_ms) = (manifest.origin.clone(), state.last_pull_ms);
    }
    keep_sources(view, context, id, digest, image, &mut record)?;
    Ok(Some((record, content)))
}

/// Returns the fallback tags, without an ending, of the subjects that a manifest in the trash names.
pub(super) fn named_subjects(digest: &Digest, record: &TrashRecord) -> Vec<Tag> {
    let by_tags = record.tags.iter().filter(|name| !is_own_tag(name, digest));
    let by_tags = by_tags.filter_map(|name| name.as_str().split('.').next()?.parse().ok());
    Vec::from_iter(BTreeSet::from_iter(by_tags.chain(record.subject.as_ref().and_then(fallback_tag))))
}

/// Puts an image into the trash. Replaces an earlier entry of the same image.
pub(in crate::state) fn put<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    (record, content): (TrashRecord, Vec<u8>),
) -> StateResult<(), V> {
    remove(view, id, digest)?;
    for blob in &record.blobs {
        if record.holds_blobs { link::hold(view, blob)? } else { link::reference(view, id, blob)? }
    }
    for subject in &record.removed_with {
        view.put(key::trashed_attachment(id, subject, digest), Vec::new());
    }
    write(view, key::trashed(id, digest), &record);
    view.put(key::trashed_content(id, digest), content);
    Ok(())
}

/// Deletes an image from the trash, whether or not its time is over. Returns whether it was there.
pub(in crate::state) fn remove<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<bool, V> {
    let Some(record) = trashed(view, id, digest)? else { return Ok(false) };
    for blob in &record.blobs {
        if record.holds_blobs { link::release(view, blob)? } else { link::unreference(view, id, blob)? }
    }
    for subject in &record.removed_with {
        view.delete(key::trashed_attachment(id, subject, digest));
    }
    view.delete(key::trashed(id, digest));
    view.delete(key::trashed_content(id, digest));
    Ok(true)
}

pub(in crate::state) fn remove_now<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    Ok(if remove(view, id, digest)? { Response::Dropped } else { Response::NotFound })
}

/// Like [`remove`], but only if the image's time is over.
pub(in crate::state) fn remove_expired<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    if trashed(view, id, digest)?.is_none_or(|record| record.until_ms >= context.now_ms) {
        return Ok(Response::Unchanged);
    }
    remove(view, id, digest)?;
    Ok(Response::Dropped)
}

/// Returns the record of an image in the trash.
pub fn trashed<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<TrashRecord>, V> {
    read(view, &key::trashed(id, digest))
}

/// Returns the manifest of an image in the trash, as it was pushed.
pub fn trashed_content<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<Vec<u8>>, V> {
    view.get(&key::trashed_content(id, digest)).map_err(StateError::View)
}

/// Returns the next images in a repository's trash after `after`, in the byte order of their digests.
pub fn trash<V: View>(
    view: &V,
    id: &RepositoryId,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<(Digest, TrashRecord)>, V> {
    page(view, &key::trash(id), after.map(Digest::to_bytes), limit, |row| Ok((row.digest()?, row.record()?)))
}
