//! Stores images of imports, with the times that they have in their source.

use proto::digest::Digest;
use proto::name::Reference;

use super::super::records::{ApplyContext, StateResult, write};
use super::super::{document, import};
use super::lookup::{Image, image, put_state};
use super::source::{Sender, is_only_cached};
use super::{put, rows};
use crate::command::image::{ImportImage, Provenance, PushRules};
use crate::command::{ImageRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{ManifestRecord, RegistryDocument, Source};
use crate::state::import::TagPlan;
use crate::view::ViewMut;

pub(in crate::state) fn store<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: ImportImage,
) -> StateResult<Response, V> {
    let ImportImage { manifest: mut put, import: name, pushed_ms, last_pull_ms } = command;
    let (id, digest) = (put.repository.clone(), put.digest);
    if document::document(view, &id.registry, RegistryDocument::Import, &name)?.is_none() {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    }
    let has_origins = context.entry_level >= format_level::IMAGE_ROLES;
    let records = import::RepositoryRecords::new(&name, &id);
    let (mut tags, has_tags) = (Vec::new(), !put.tags.is_empty());
    for tag in put.tags {
        let mut known = records.tag(view, &tag)?;
        known.is_of_other &= has_origins;
        if import::plan_tag(known, digest) == TagPlan::Move {
            tags.push(tag);
        }
    }
    if has_tags && tags.is_empty() {
        // Without tags, the condition would be one on the manifest.
        put.condition = None;
    }
    put.tags = tags.clone();
    let origin = put.origin.clone();
    // An image that a client has pushed here keeps its times, and so does one that has those of the source.
    let takes_times = image(view, &id, &digest)?
        .is_none_or(|Image { state, .. }| state.is_undated || is_only_cached(context, &state));
    let source = (context.entry_level >= format_level::KEEPING).then(|| Source::Import(Some(name.clone())));
    let sender = Sender { rules: PushRules::Upstream, source: source.clone(), trashed: None };
    let response = put::put_manifest(view, context, put, &sender, source.clone().map(Provenance::from))?;
    if !matches!(response, Response::ManifestStored { .. }) {
        return Ok(response);
    }
    for reference in tags.into_iter().map(Reference::Tag).chain([Reference::Digest(digest)]) {
        records.record(view, context, &reference, digest)?;
    }
    if takes_times && let Some(found) = image(view, &id, &digest)? {
        let before = found.manifest.clone();
        let Image { mut manifest, mut state } = found.taken_from_cache(source);
        manifest.pushed_ms = pushed_ms.map_or(before.pushed_ms, |pushed_ms| pushed_ms.min(context.now_ms));
        manifest.origin = origin.or(manifest.origin);
        replace_manifest(view, &id, &digest, &before, &manifest);
        state.is_undated = pushed_ms.is_none();
        if last_pull_ms == Some(u64::MAX) && context.entry_level >= format_level::NEXT {
            state.pulls_known_ms = Some(context.now_ms);
        } else {
            state.last_pull_ms =
                state.last_pull_ms.max(last_pull_ms.map(|pull_ms| pull_ms.min(context.now_ms)));
        }
        put_state(view, context, &id, &digest, &manifest, state);
    }
    Ok(response)
}

fn replace_manifest(
    view: &mut impl ViewMut,
    id: &RepositoryId,
    digest: &Digest,
    before: &ManifestRecord,
    after: &ManifestRecord,
) {
    if before != after {
        rows::remove(view, id, digest, before);
        write(view, key::manifest(id, digest), after);
        rows::write(view, id, digest, after);
    }
}

#[cfg(test)]
#[path = "imported_test.rs"]
mod tests;
