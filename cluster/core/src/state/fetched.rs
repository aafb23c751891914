//! Stores what caches and imports have fetched, and moves each pending tag in the entry that completes its image.
//!
//! So whatever reads stored tags finds an image that can be pulled without upstream: a pull in an outage, an edge, a
//! replication.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::name::Tag;
use proto::settings::Quota;

use super::image::{self, Addition, CACHE_AUTHOR, Trial, Verdict, has_arrived, manifests_above};
use super::records::{ApplyContext, StateResult};
use super::{apply_one, document, link, manifest, pending_tag, repository};
use crate::command::fetched::{Fetched, FetchedManifest, MAX_EVICTIONS, StoreFetched};
use crate::command::removal::RemoveImage;
use crate::command::{Command, ImageCommand, ImageRefusal, PutManifest, Response};
use crate::key::RepositoryId;
use crate::record::{PendingTag, RegistryDocument, Source};
use crate::view::{View, ViewMut};

/// Maximum number of manifests that are searched for pending tags when a part arrives. A read moves the other tags.
const MAX_PARENTS: usize = 256;
/// Maximum number of pending tags of one image. One entry moves them all.
const MAX_PENDING_TAGS: usize = 10_000;

pub(super) fn store<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: StoreFetched,
) -> StateResult<Response, V> {
    let StoreFetched { content, source, evictions } = command;
    let id = &content.repository().clone();
    if let Fetched::Manifest(fetched) = &content
        && let Some(refusal) = check_manifest(view, context, &fetched.manifest, &source)?
    {
        return Ok(refusal);
    }
    let evictions = match choose(view, &content, evictions)? {
        Ok(evictions) => evictions,
        Err(quota) => return Ok(Response::ImageRefused(ImageRefusal::OverQuota(quota))),
    };
    let (layer, linked) = match content {
        Fetched::Manifest(fetched) => {
            let evicted = evict(view, context, evictions)?;
            store_manifest(view, context, fetched, source)?;
            return Ok(Response::FetchedStored { evicted, generation: None });
        }
        Fetched::Layer(commit) => (commit.digest, link::commit(view, context, &commit)?),
        Fetched::SharedLayer { digest, .. } => (digest, link::link_existing(view, context, id, &digest)?),
    };
    let generation = match linked {
        Response::BlobLinked { generation } => Some(generation),
        Response::Mounted { .. } => None,
        refusal => return Ok(refusal),
    };
    link::note_server(view, id, &layer, source.server())?;
    let evicted = evict(view, context, evictions)?;
    image::late_layer::add_new_to_manifests(view, context, id, &layer)?;
    move_tags(view, context, id, layer, &[])?;
    Ok(Response::FetchedStored { evicted, generation })
}

/// Checks the tags as if they moved now.
fn check_manifest<V: View>(
    view: &V,
    context: ApplyContext,
    put: &PutManifest,
    source: &Source,
) -> StateResult<Option<Response>, V> {
    let id = &put.repository;
    if repository::repository(view, id)?.is_none() {
        return Ok(Some(Response::ImageRefused(ImageRefusal::NoRepository)));
    }
    if let Source::Import(Some(name)) = source
        && document::document(view, &id.registry, RegistryDocument::Import, name)?.is_none()
    {
        return Ok(Some(Response::ImageRefused(ImageRefusal::NotFound)));
    }
    if !put.tags.is_empty() && pending_tag::of_manifest(view, id, &put.digest)?.len() >= MAX_PENDING_TAGS {
        return Ok(Some(Response::ImageRefused(ImageRefusal::OverQuota(Quota::Tags))));
    }
    image::put::check_tags(view, context, put)
}

/// Returns the evictions that make room, or the quota that has none even after all of them.
fn choose<V: View>(
    view: &V,
    content: &Fetched,
    evictions: Vec<RemoveImage>,
) -> StateResult<Result<Vec<RemoveImage>, Quota>, V> {
    let addition = Addition::of(view, content)?;
    let (mut trial, mut chosen) = (Trial::new(view, content.repository(), &addition), Vec::new());
    let mut evictions = evictions.into_iter().take(MAX_EVICTIONS);
    while let Some(quota) = trial.exceeded()? {
        let Some(eviction) = evictions.next() else { return Ok(Err(quota)) };
        if trial.counts_towards(quota, &eviction.repository)?
            && trial.evict(&eviction, true)? == Verdict::Goes
        {
            chosen.push(eviction);
        }
    }
    Ok(Ok(chosen))
}

fn evict<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    evictions: Vec<RemoveImage>,
) -> StateResult<Vec<Digest>, V> {
    let mut evicted = Vec::new();
    for eviction in evictions {
        let image = eviction.manifests().next();
        let response = apply_one(view, context, Command::from(eviction).with_author(CACHE_AUTHOR))?;
        evicted.extend(image.filter(|_| matches!(response, Response::ImagesDeleted(_))));
    }
    Ok(evicted)
}

fn store_manifest<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    FetchedManifest { mut manifest, needs, ignored, complete }: FetchedManifest,
    source: Source,
) -> StateResult<(), V> {
    let (id, digest, tags) =
        (manifest.repository.clone(), manifest.digest, std::mem::take(&mut manifest.tags));
    let author = manifest.origin.as_ref().map_or(CACHE_AUTHOR, |origin| &origin.pushed_by).to_owned();
    let pending = PendingTag { digest, needs, ignored, source, author };
    put(view, context, &pending, PutManifest { condition: None, ..manifest })?;
    for name in &tags {
        pending_tag::put(view, &id, name, &pending)?;
    }
    move_tags(view, context, &id, digest, &complete)
}

fn put<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    by: &PendingTag,
    manifest: PutManifest,
) -> StateResult<(), V> {
    let command =
        Command::from(ImageCommand::put_fetched(&by.source, manifest)).with_author(by.author.as_str());
    apply_one(view, ApplyContext { has_room: true, ..context }, command).map(drop)
}

/// Moves the pending tags whose images are complete now that the layer or manifest `part` has arrived. A tag that its
/// source may not move any more only stops being pending.
pub(super) fn move_tags<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    part: Digest,
    complete: &[Digest],
) -> StateResult<(), V> {
    if !pending_tag::has_any(view, id)? {
        return Ok(());
    }
    for digest in manifests_above(view, id, part, MAX_PARENTS)? {
        let Some(record) = manifest::manifest(view, id, &digest)? else { continue };
        for name in pending_tag::of_manifest(view, id, &digest)? {
            let Some(pending) = pending_tag::pending_tag(view, id, &name)? else { continue };
            if !has_arrived(view, id, &name, &pending, complete)? {
                continue;
            }
            pending_tag::delete(view, id, &name)?;
            // A manifest that is stored keeps its content and its record.
            let manifest = PutManifest {
                repository: id.clone(),
                digest,
                media_type: record.media_type.clone(),
                content: Vec::new(),
                blobs: Vec::new(),
                children: record.children.clone(),
                subject: None,
                artifact_type: None,
                annotations: BTreeMap::new(),
                tags: vec![name],
                condition: None,
                foreign_layers: record.foreign_layers.clone(),
                origin: None,
            };
            put(view, context, &pending, manifest)?;
        }
    }
    Ok(())
}

pub(super) fn drop_pending_tag<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    name: &Tag,
    digest: Digest,
) -> StateResult<Response, V> {
    if pending_tag::pending_tag(view, id, name)?.is_none_or(|pending| pending.digest != digest) {
        return Ok(Response::NotFound);
    }
    pending_tag::delete(view, id, name).map(|()| Response::Deleted)
}
