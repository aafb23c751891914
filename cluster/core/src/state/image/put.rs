//! Pushes of images. In addition to the general rules, each API has its own.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::settings::Quota;

use super::super::manifest::{self, manifest};
use super::super::records::{ApplyContext, StateResult, write};
use super::super::{blob, link, repository, tag, usage};
use super::arrival::{Arriving, gaps};
use super::immutability::is_immutable;
use super::lookup::{MAX_READS, image, put_state, state};
use super::pinned_tag::{self, TagObstacle};
use super::source::Sender;
use super::tag_quota::{self, TagCheck};
use super::{count, dates, last_use, rows, scan, trash};
use crate::command::image::{Provenance, PushRules, PutImage};
use crate::command::{ImageRefusal, PutManifest, RepositoryRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{ImageState, ManifestRecord, ReferrerRecord, Source, StorageClass, TrashRecord};
use crate::view::{View, ViewMut};

pub(in crate::state) fn push<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    put: PutImage,
) -> StateResult<Response, V> {
    let PutImage { manifest: mut put, rules, mut provenance } = put;
    let (id, digest) = (put.repository.clone(), put.digest);
    // A restore is no new source. Apply asks for the same attachments as after a push.
    let source = provenance.as_ref().map(|provenance| provenance.source.clone());
    let mut sender = Sender { rules, source, trashed: None };
    match rules {
        PushRules::Oci => {}
        PushRules::Ecr => {
            if let Some(refusal) = check_ecr_push(view, &put, provenance.is_some())? {
                return Ok(Response::ImageRefused(refusal));
            }
        }
        PushRules::Upstream => put.tags = sender.movable_tags(view, context, &put)?,
        PushRules::Trash => sender.trashed = trash::trashed(view, &id, &digest)?,
    }
    if let Some(trashed) = sender.trashed.as_ref().filter(|_| provenance.is_some()) {
        provenance = trashed.source.clone().map(Provenance::from);
    }
    // A cache also stores an image again when no client pulls it.
    let is_dated = context.entry_level >= format_level::NEXT && rules != PushRules::Upstream;
    let before = if is_dated { image(view, &id, &digest)?.map(|stored| stored.pushes()) } else { None };
    let copied = provenance.as_ref().and_then(|provenance| provenance.copied).filter(|_| is_dated);
    let response = put_manifest(view, context, put, &sender, provenance)?;
    if let Response::ManifestStored { created, .. } = response {
        sender.mark_image(view, context, &id, &digest, created)?;
        dates::merge(view, context, (&id, &digest), before, copied)?;
    }
    Ok(response)
}

/// Returns why Amazon ECR refuses the push, in addition to the general checks. With `has_source`, a tag brings back
/// what is in the trash.
fn check_ecr_push<V: View>(
    view: &V,
    put: &PutManifest,
    has_source: bool,
) -> StateResult<Option<ImageRefusal>, V> {
    let id = &put.repository;
    if repository::repository(view, id)?.is_none() {
        return Ok(Some(ImageRefusal::NoRepository));
    }
    let restores = has_source && put.tags.iter().any(|name| is_own_tag(name, &put.digest));
    let mut missing = BTreeSet::new();
    for child in &put.children {
        if manifest::manifest(view, id, child)?.is_none()
            && !(restores && trash::trashed(view, id, child)?.is_some())
        {
            missing.insert(*child);
        }
    }
    if !missing.is_empty() {
        return Ok(Some(ImageRefusal::MissingChildren(missing.into_iter().collect())));
    }
    let Some(image) = image(view, id, &put.digest)? else {
        return Ok(None);
    };
    for name in &put.tags {
        if tag::tag(view, id, name)?.is_none_or(|record| record.digest != put.digest) {
            return Ok(None);
        }
    }
    // Pushing an archived image makes it active, so it is allowed.
    let is_active = image.state.class == StorageClass::Active;
    Ok(is_active.then_some(ImageRefusal::AlreadyExists))
}

/// `sender` has proposed the command, and a new manifest gets `provenance`. They differ only in a restore.
pub(super) fn put_manifest<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    mut put: PutManifest,
    sender: &Sender,
    provenance: Option<Provenance>,
) -> StateResult<Response, V> {
    // The image also needs foreign layers that this repository links, and layers that an index lists, as build caches
    // do.
    for layer in put.foreign_layers.iter().chain(&put.children) {
        let linked = blob::linked_blob(view, &put.repository, layer)?;
        put.blobs.extend(linked.map(|(_, blob)| (*layer, blob.size)));
    }
    let stored = manifest(view, &put.repository, &put.digest)?;
    let replaces_list = context.entry_level >= format_level::ROUTES
        && provenance.as_ref().is_some_and(|provenance| provenance.replaces_list);
    if let Some(refusal) = check_push(view, &put, stored.is_some(), replaces_list)? {
        return Ok(refusal);
    }
    // Caches and imports follow their sources.
    if context.entry_level >= format_level::NEXT && sender.rules != PushRules::Upstream {
        for name in put.tags.iter().filter(|name| is_own_tag(name, &put.digest)) {
            if let Some(obstacle) =
                pinned_tag::kind_obstacle(view, &put.repository, name, put.artifact_type.as_deref())?
            {
                return Ok(tag_kept(name, &obstacle));
            }
        }
    }
    if repository::repository(view, &put.repository)?.is_none() {
        return Ok(Response::RepositoryRefused(RepositoryRefusal::NotFound));
    }
    if !context.has_room
        && let Some(quota) = count::exceeded_quota(view, &put)?
    {
        return Ok(Response::ImageRefused(ImageRefusal::OverQuota(quota)));
    }
    let TagCheck::Allowed(tag_bound) = tag_quota::check(view, &put, context.cluster_level)? else {
        return Ok(Response::ImageRefused(ImageRefusal::OverQuota(Quota::Tags)));
    };
    // For a cache, one platform is enough.
    if let Some(source) = sender.source.as_ref().filter(|source| !source.is_cache())
        && put.tags.iter().any(|name| is_own_tag(name, &put.digest))
    {
        let arriving = Arriving { digest: put.digest, entries: &put.children, source };
        if gaps(view, &put.repository, arriving, MAX_READS)?.has_dormant() {
            return Ok(Response::ImageRefused(ImageRefusal::NotWhole));
        }
    }
    usage::count_links(view, &put.repository)?;
    if context.entry_level >= format_level::NEXT {
        usage::count_shared(view)?;
    }
    let created = stored.is_none();
    let record = match stored {
        Some(record) => {
            note_sender(view, context, &put, sender.source.as_ref())?;
            add_new_blobs(view, &put, record)?
        }
        None => store(view, context, &put, provenance, sender.trashed.as_ref())?,
    };
    for name in &put.tags {
        let tag = sender.tag_record(context, name, put.digest, &record);
        pinned_tag::before_push(view, &put.repository, name, &put.digest)?;
        if let Some(former) = tag::point(view, &put.repository, name, &tag)? {
            last_use::record_lost_tag(view, context, &put.repository, &former)?;
        }
    }
    update_rows(view, context, &put, &record, tag_bound)?;
    Ok(Response::ManifestStored { created, index: context.index })
}

/// Returns why the condition or the tags of a push would be refused.
pub(in crate::state) fn check_tags<V: View>(
    view: &V,
    context: ApplyContext,
    put: &PutManifest,
) -> StateResult<Option<Response>, V> {
    if let Some(refusal) =
        check_push(view, put, manifest(view, &put.repository, &put.digest)?.is_some(), false)?
    {
        return Ok(Some(refusal));
    }
    let is_over = matches!(tag_quota::check(view, put, context.cluster_level)?, TagCheck::OverQuota);
    Ok(is_over.then_some(Response::ImageRefused(ImageRefusal::OverQuota(Quota::Tags))))
}

/// Makes all checks of a push, before anything is changed.
fn check_push<V: View>(
    view: &V,
    put: &PutManifest,
    exists: bool,
    replaces_list: bool,
) -> StateResult<Option<Response>, V> {
    let id = &put.repository;
    if let Some(condition) = &put.condition {
        let mut targets = Vec::new();
        for name in &put.tags {
            targets.push(tag::tag(view, id, name)?.map(|record| record.digest));
        }
        if put.tags.is_empty() {
            targets.push(exists.then_some(put.digest));
        }
        if let Some(current) = targets.into_iter().find(|current| !condition.is_met(*current)) {
            return Ok(Some(Response::ConditionFailed { current }));
        }
    }
    let mut missing = BTreeSet::new();
    let mut wrong_size = BTreeSet::new();
    for (digest, size) in &put.blobs {
        match blob::linked_blob(view, id, digest)? {
            None => {
                missing.insert(*digest);
            }
            Some((_, record)) if record.size != *size => {
                wrong_size.insert((*digest, record.size));
            }
            Some(_) => {}
        }
    }
    if !missing.is_empty() {
        return Ok(Some(Response::MissingBlobs(missing.into_iter().collect())));
    }
    if !wrong_size.is_empty() {
        return Ok(Some(Response::SizeMismatch(wrong_size.into_iter().collect())));
    }
    for name in &put.tags {
        if let Some(obstacle) = pinned_tag::pin_obstacle(view, id, name, &put.digest)? {
            return Ok(Some(tag_kept(name, &obstacle)));
        }
    }
    Ok(immutable_tag(view, put, replaces_list)?.map(|tag| Response::TagImmutable { tag }))
}

fn tag_kept(name: &Tag, obstacle: &TagObstacle) -> Response {
    Response::ImageRefused(ImageRefusal::TagKept { tag: name.clone(), reason: obstacle.to_string() })
}

/// Returns the first tag that points to another manifest and may not be moved.
fn immutable_tag<V: View>(view: &V, put: &PutManifest, replaces_list: bool) -> StateResult<Option<Tag>, V> {
    for name in put.tags.iter().filter(|name| !replaces_list || is_own_tag(name, &put.digest)) {
        if tag::tag(view, &put.repository, name)?.is_some_and(|stored| stored.digest != put.digest)
            && is_immutable(view, &put.repository, name)?
        {
            return Ok(Some(name.clone()));
        }
    }
    Ok(None)
}

/// Notes that another source than the first has sent a stored manifest.
fn note_sender<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    PutManifest { repository: id, digest, .. }: &PutManifest,
    sender: Option<&Source>,
) -> StateResult<(), V> {
    if let Some(sender) = sender.filter(|sender| !sender.is_cache())
        && let Some(stored) = image(view, id, digest)?.filter(|stored| !sender.owns(&stored.source()))
    {
        let state = ImageState { has_other_source: true, ..stored.state };
        put_state(view, context, id, digest, &stored.manifest, state);
    }
    Ok(())
}

/// Writes a manifest that the repository does not have yet. One that is `restored` keeps its pusher and its time.
fn store<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    put: &PutManifest,
    provenance: Option<Provenance>,
    restored: Option<&TrashRecord>,
) -> StateResult<ManifestRecord, V> {
    let id = &put.repository;
    let mut first_pushed_ms = None;
    if let Some(provenance) = &provenance {
        let in_trash = trash::trashed(view, id, &put.digest)?.and_then(|trashed| trashed.first_pushed_ms);
        // Only a restore leaves a date unknown.
        let is_kept = restored.is_some() || context.entry_level < format_level::NEXT;
        let in_trash = in_trash.filter(|first_ms| is_kept || *first_ms != proto::copied::UNKNOWN_AGE_MS);
        first_pushed_ms =
            provenance.copied.map(|copied| copied.first_push_ms).into_iter().chain(in_trash).min();
    }
    let pushed_ms = restored.and_then(|trashed| trashed.pushed_ms).unwrap_or(context.now_ms);
    let origin =
        restored.filter(|trashed| trashed.pushed_ms.is_some()).map_or(&put.origin, |trashed| &trashed.origin);
    let blobs: BTreeSet<Digest> = put.blobs.iter().map(|(digest, _)| *digest).collect();
    // Nodes of older releases ignore newer fields of the command, and all nodes must write the same record.
    let level = context.cluster_level;
    let has_foreign_layers = level >= format_level::LATE_LAYERS;
    let record = ManifestRecord {
        media_type: put.media_type.clone(),
        size: put.content.len() as u64,
        pushed_ms,
        blobs: blobs.into_iter().collect(),
        children: put.children.clone(),
        foreign_layers: if has_foreign_layers { put.foreign_layers.clone() } else { Vec::new() },
        subject: put.subject,
        artifact_type: put.artifact_type.clone(),
        origin: origin.clone().filter(|_| level >= format_level::MANIFEST_ORIGINS),
        source: provenance.map(|provenance| provenance.source),
        first_pushed_ms: first_pushed_ms.filter(|first_ms| *first_ms < pushed_ms),
        route: None,
    };
    let referrer = put.subject.map(|_| ReferrerRecord {
        media_type: record.media_type.clone(),
        size: record.size,
        artifact_type: put.artifact_type.clone(),
        annotations: put.annotations.clone(),
    });
    write_manifest(view, (id, &put.digest), &record, put.content.clone(), referrer)?;
    Ok(record)
}

/// The repository must link the manifest's blobs. Call [`write_rows`] afterwards.
pub(in crate::state) fn write_manifest<V: ViewMut>(
    view: &mut V,
    (id, digest): (&RepositoryId, &Digest),
    record: &ManifestRecord,
    content: Vec<u8>,
    referrer: Option<ReferrerRecord>,
) -> StateResult<(), V> {
    for blob in &record.blobs {
        link::reference(view, id, blob)?;
    }
    if let Some((subject, referrer)) = record.subject.zip(referrer) {
        write(view, key::referrer(id, &subject, digest), &referrer);
    }
    write(view, key::manifest(id, digest), record);
    view.put(key::manifest_content(id, digest), content);
    Ok(())
}

/// Updates the record of a manifest that is pushed again, since foreign layers may have been uploaded in the meantime.
fn add_new_blobs<V: ViewMut>(
    view: &mut V,
    put: &PutManifest,
    mut record: ManifestRecord,
) -> StateResult<ManifestRecord, V> {
    let blobs: BTreeSet<Digest> = put.blobs.iter().map(|(digest, _)| *digest).collect();
    let is_new = |digest: &Digest| record.blobs.binary_search(digest).is_err();
    let added: Vec<Digest> = blobs.into_iter().filter(is_new).collect();
    if !added.is_empty() {
        for digest in &added {
            link::reference(view, &put.repository, digest)?;
        }
        record.blobs.extend(added);
        record.blobs.sort();
        write(view, key::manifest(&put.repository, &put.digest), &record);
    }
    Ok(record)
}

/// Updates the rows of an image after a push, which also makes an archived image active.
fn update_rows<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    put: &PutManifest,
    record: &ManifestRecord,
    tag_bound: Option<u64>,
) -> StateResult<(), V> {
    let (id, digest) = (&put.repository, &put.digest);
    let mut state = ImageState { tag_bound, ..state(view, id, digest)? };
    if state.class == StorageClass::Archived {
        state.class = StorageClass::Active;
        state.activated_ms = Some(context.now_ms);
    }
    write_rows(view, context, (id, digest), record, state)
}

/// Writes the state of a stored manifest, and the rows that follow from it.
pub(in crate::state) fn write_rows<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    (id, digest): (&RepositoryId, &Digest),
    record: &ManifestRecord,
    state: ImageState,
) -> StateResult<(), V> {
    count::change_and_count(view, id, digest, record, |view| {
        rows::write(view, id, digest, record);
        put_state(view, context, id, digest, record, state);
        // The image exists again, so the trash need not keep it.
        trash::remove(view, id, digest)?;
        scan::request_after_push(view, context, id, digest, record)
    })
}
