//! Applies [`RemoveImage`]: judges the image, and then each of its parts, by the [reasons to keep](super::keeping).

use std::slice;

use proto::digest::Digest;
use proto::name::Tag;

use super::keeping::{KeepReason, Threat, keep_reasons, part_reasons, tag_reasons};
use super::last_use::last_use_ms;
use super::lookup::{Image, image, is_archived};
use super::relations::subjects;
use super::whole::{Extent, whole};
use super::{delete, pinned_tag, storage_class, trash};
use crate::command::removal::{MAX_REMOVED_MANIFESTS, Planned, Removal, RemoveImage};
use crate::command::{ImageRefusal, Response};
use crate::format_level;
use crate::key::RepositoryId;
use crate::record::{Cause, StorageClass};
use crate::state::document::settings_version;
use crate::state::records::{ApplyContext, StateResult};
use crate::state::{pending_tag, tag};
use crate::view::{View, ViewMut};

/// What a command removes first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Tags with their images, which stay. Never empty.
    Tags(Vec<(Digest, Tag)>),
    Image(Digest),
    /// The command has only parts.
    Nothing,
}

type Judged<V> = StateResult<Result<Target, ImageRefusal>, V>;

impl Planned {
    /// Returns a manifest that stays if its tags change.
    pub fn with_tags<V: View>(view: &V, id: &RepositoryId, digest: Digest) -> StateResult<Self, V> {
        Ok(Self { tags: Some(tag::tags_of_manifest(view, id, &digest)?), ..digest.into() })
    }

    /// Returns what goes with an image, for [`RemoveImage::parts`].
    pub fn parts_of<V: View>(view: &V, id: &RepositoryId, image: &Digest) -> StateResult<Vec<Self>, V> {
        let manifests = whole(view, id, image, Extent::Delete)?.unwrap_or_default();
        manifests.digests().rev().skip(1).map(|part| Self::with_tags(view, id, part)).collect()
    }
}

impl RemoveImage {
    /// Returns the removal as planners judge it.
    pub fn threat(&self) -> Threat<'_> {
        self.threat_at(format_level::NEXT)
    }

    fn threat_at(&self, level: u32) -> Threat<'_> {
        let Self { repository, cause, removal, settings, .. } = self;
        Threat { repository, cause, removal, settings, level }
    }

    /// Returns what the command would remove before its parts, or why it would change nothing.
    pub fn judge<V: View>(&self, view: &V, level: u32) -> Judged<V> {
        let id = &self.repository;
        if self.cause != Cause::User && self.settings.version != settings_version(view)? {
            return Ok(Err(ImageRefusal::Changed));
        }
        if let Some(planned) = &self.image
            && let Some(found) = image(view, id, &planned.digest)?
            && has_changed(view, id, planned, &found)?
        {
            return Ok(Err(ImageRefusal::Changed));
        }
        let expected = self.image.as_ref().map(|planned| planned.digest);
        match &self.removal {
            Removal::Tags(tags) => self.judge_tags(view, level, tags, expected),
            Removal::TagOrImage(name) => match tag::tag(view, id, name)?.map(|record| record.digest) {
                None => self.judge_tags(view, level, slice::from_ref(name), expected),
                Some(digest) if expected.is_some_and(|expected| expected != digest) => {
                    Ok(Err(ImageRefusal::TagDoesNotMatchDigest))
                }
                Some(digest) if tag::tags_of_manifest_after(view, id, &digest, None, 1)?.more => {
                    self.judge_tags(view, level, slice::from_ref(name), None)
                }
                Some(digest) => self.judge_image(view, level, digest),
            },
            Removal::Archive | Removal::Trash | Removal::Delete => {
                expected.map_or(Ok(Ok(Target::Nothing)), |digest| self.judge_image(view, level, digest))
            }
        }
    }

    fn judge_image<V: View>(&self, view: &V, level: u32, digest: Digest) -> Judged<V> {
        let Some(found) = image(view, &self.repository, &digest)? else {
            return Ok(Err(ImageRefusal::NotFound));
        };
        if (&self.removal, found.state.class) == (&Removal::Archive, StorageClass::Archived) {
            return Ok(Ok(Target::Nothing));
        }
        let reason = keep_reasons(view, self.threat_at(level), &digest)?.into_iter().next();
        Ok(reason.map_or(Ok(Target::Image(digest)), |reason| Err(self.refusal(reason))))
    }

    /// Refuses only if no tag can go. A user also deletes a name that is only reserved.
    fn judge_tags<V: View>(&self, view: &V, level: u32, tags: &[Tag], expected: Option<Digest>) -> Judged<V> {
        let (id, mut removed, mut refusal) = (&self.repository, Vec::new(), ImageRefusal::NotFound);
        for name in tags {
            let mut named = tag::tag(view, id, name)?.map(|record| record.digest);
            if named.is_none() && self.cause == Cause::User {
                named = pinned_tag::reserved_for(view, id, name)?;
            }
            let Some(digest) = named.filter(|_| expected.is_none() || named == expected) else { continue };
            match tag_reasons(view, self.threat_at(level), &digest, name)?.pop() {
                Some(reason) => refusal = self.refusal(reason),
                None => removed.push((digest, name.clone())),
            }
        }
        Ok(if removed.is_empty() { Err(refusal) } else { Ok(Target::Tags(removed)) })
    }

    fn refusal(&self, reason: KeepReason) -> ImageRefusal {
        match reason {
            KeepReason::Protected => ImageRefusal::Protected,
            KeepReason::InIndex(index) if self.removal == Removal::Archive => {
                ImageRefusal::IndexNotArchived(index)
            }
            KeepReason::InIndex(index) => ImageRefusal::ReferencedByIndex(index),
            reason => ImageRefusal::Kept(reason.to_string()),
        }
    }

    /// Whether a part may go now: it is unchanged, its subjects have gone, and there is no reason to keep it.
    pub fn takes_part<V: View>(&self, view: &V, level: u32, planned: &Planned) -> StateResult<bool, V> {
        let (id, digest) = (&self.repository, &planned.digest);
        let Some(part) = image(view, id, digest)? else { return Ok(false) };
        let archives = self.removal == Removal::Archive;
        for subject in subjects(view, id, digest, &part.manifest)?.0 {
            if !(archives && is_archived(view, id, &subject)?) {
                return Ok(false);
            }
        }
        let is_done = archives && part.state.class == StorageClass::Archived;
        Ok(!is_done
            && !has_changed(view, id, planned, &part)?
            && part_reasons(view, self.threat_at(level), digest, &part)?.is_empty())
    }
}

fn has_changed<V: View>(
    view: &V,
    id: &RepositoryId,
    planned: &Planned,
    found: &Image,
) -> StateResult<bool, V> {
    if let Some(tags) = &planned.tags
        && tag::tags_of_manifest(view, id, &planned.digest)? != *tags
    {
        return Ok(true);
    }
    let Some(idle_since_ms) = planned.idle_since_ms else { return Ok(false) };
    Ok(last_use_ms(view, id, found)?.max(found.state.untagged_ms.unwrap_or(0)) > idle_since_ms)
}

/// The response has each removed manifest once for each of its tags, or once without a tag.
pub(in crate::state) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: &RemoveImage,
) -> StateResult<Response, V> {
    let (mut removed, mut parts) = (Vec::new(), command.parts.as_slice());
    match command.judge(view, context.entry_level)? {
        Err(refusal) => return Ok(Response::ImageRefused(refusal)),
        Ok(Target::Tags(tags)) => {
            for (digest, name) in tags {
                pinned_tag::before_removal(view, context, &command.repository, &name, &command.cause)?;
                delete::delete_tag(view, context, &command.repository, &name, None)?;
                removed.push((digest, Some(name)));
            }
            parts = &[];
        }
        Ok(Target::Image(digest)) => removed = remove(view, context, command, &digest)?,
        Ok(Target::Nothing) => {}
    }
    for part in parts.iter().take(MAX_REMOVED_MANIFESTS) {
        if command.takes_part(view, context.entry_level, part)? {
            removed.append(&mut remove(view, context, command, &part.digest)?);
        }
    }
    // An eviction may just make room for the image that the tag waits for.
    for name in
        removed.iter().filter_map(|(_, name)| name.as_ref()).filter(|_| command.cause != Cause::Eviction)
    {
        pending_tag::delete(view, &command.repository, name)?;
    }
    Ok(Response::ImagesDeleted(removed))
}

/// Removes one manifest that was judged. Returns its names.
fn remove<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: &RemoveImage,
    digest: &Digest,
) -> StateResult<Vec<(Digest, Option<Tag>)>, V> {
    let id = &command.repository;
    let Some(found) = image(view, id, digest)? else { return Ok(Vec::new()) };
    let tags = tag::tags_of_manifest(view, id, digest)?;
    let names = delete::names(*digest, tags.clone());
    if command.removal == Removal::Archive {
        storage_class::change(view, context, id, digest, &found, StorageClass::Archived)?;
        return Ok(names);
    }
    tags.iter().try_for_each(|name| pinned_tag::before_removal(view, context, id, name, &command.cause))?;
    let is_next = context.entry_level >= format_level::NEXT;
    // The signature of an image that has gone was not withdrawn, so it returns with that image.
    let is_left_over = is_next && subjects(view, id, digest, &found.manifest)?.0.is_empty();
    let mut trashed = None;
    if command.removal == Removal::Trash || (is_next && command.cause != Cause::Eviction) {
        trashed = trash::trash_record(view, context, id, digest, &found, tags)?;
    }
    delete::delete_with_roles(view, context, id, digest, &found.manifest)?;
    if let Some((mut record, content)) = trashed {
        let is_named = command.image.as_ref().is_some_and(|image| image.digest == *digest)
            || matches!(command.removal, Removal::TagOrImage(_));
        if is_left_over || !is_named {
            record.removed_with = trash::named_subjects(digest, &record);
        }
        trash::put(view, id, digest, (record, content))?;
    }
    Ok(names)
}

#[cfg(test)]
#[path = "removal_test.rs"]
mod tests;
