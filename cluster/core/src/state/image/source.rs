//! Tells who brought a manifest or set a tag.
//!
//! Records from before [`crate::format_level::KEEPING`] name no source. It follows from the author of the manifest,
//! or of the tag's last move. Cached content among them belongs to the cache that covers it, so it must be assigned to
//! that cache ([`AssignToCache`]) before another one can cover it.
//!
//! Those records tell only whether content is from upstream. Apply still writes that older form beside the source.
//! Apart from the records, only this module knows it.

use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::import::AUTHOR_PREFIX;
use proto::name::Tag;

use super::last_use::record_repeated_push;
use super::lookup::{Image, image, put_state, state};
use crate::command::image::{AssignToCache, PushRules};
use crate::command::{PutManifest, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{EventRecord, ImageState, ManifestRecord, Source, TagOrigin, TagRecord, TrashRecord};
use crate::state::page::all_rows;
use crate::state::records::{ApplyContext, StateResult, decode, write};
use crate::state::tag;
use crate::view::{View, ViewMut};

/// Author of what the cluster makes by itself, such as signatures and reports. No caller has this name, or the next two.
pub const OWN_AUTHOR: &str = "shoal";
pub const CACHE_AUTHOR: &str = "pull-through cache";
pub const REPLICATION_AUTHOR: &str = "replication";

impl Image {
    /// Returns the source that brought the manifest.
    pub fn source(&self) -> Source {
        if let Some(source) = &self.manifest.source {
            return source.clone();
        }
        match self.manifest.origin.as_ref().map_or("", |origin| &origin.pushed_by) {
            _ if self.state.is_from_upstream => Source::Cache(None),
            OWN_AUTHOR => Source::Cluster,
            REPLICATION_AUTHOR => Source::Replica(None),
            author if author.starts_with(AUTHOR_PREFIX) => Source::Import(None),
            _ => Source::Push,
        }
    }

    /// Whether another source than the first has sent the manifest too. Caches do not count.
    pub fn has_other_source(&self) -> bool {
        self.state.has_other_source || (self.state.is_from_upstream && !self.state.is_evictable())
    }

    /// Lets an import take the place of a cache, which could fetch the image again.
    pub(super) fn taken_from_cache(mut self, import: Option<Source>) -> Self {
        if std::mem::take(&mut self.state.is_from_upstream) && import.is_some() {
            (self.manifest.source, self.state.has_other_source) = (import, false);
        }
        self
    }
}

/// Whether a cache has brought the manifest. Reads a single row.
pub(super) fn is_cached<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    Ok(state(view, id, digest)?.is_from_upstream)
}

/// [`ImageState::is_evictable`], as this entry judges it.
pub(super) fn is_only_cached(context: ApplyContext, state: &ImageState) -> bool {
    if context.entry_level >= format_level::IMAGE_ROLES {
        state.is_evictable()
    } else {
        state.is_from_upstream
    }
}

/// Returns the source that set a tag last.
pub fn tag_source<V: View>(
    view: &V,
    id: &RepositoryId,
    name: &Tag,
    tag: &TagRecord,
) -> StateResult<Source, V> {
    if let Some(source) = &tag.source {
        return Ok(source.clone());
    }
    let of_image = image(view, id, &tag.digest)?.map_or(Source::Push, |image| image.source());
    if of_image.is_cache() && tag.origin != Some(TagOrigin::Client) {
        return Ok(Source::Cache(None));
    }
    let last_move = last_move(view, id, name)?;
    let actor = last_move.as_ref().map_or("", |event| &event.actor);
    Ok(match tag.origin {
        // An import takes over an equal tag without an event.
        Some(TagOrigin::Upstream) if actor == CACHE_AUTHOR && !matches!(of_image, Source::Import(_)) => {
            Source::Cache(None)
        }
        Some(TagOrigin::Upstream) => Source::Import(None),
        None if actor.starts_with(AUTHOR_PREFIX) => Source::Import(None),
        Some(TagOrigin::Client) | None => last_move
            .and_then(|event| event.replicated_from)
            .map_or(Source::Push, |from| Source::Replica(Some(from))),
    })
}

/// Apply cannot read backwards, so this reads all kept moves of the tag.
pub(super) fn last_move<V: View>(
    view: &V,
    id: &RepositoryId,
    name: &Tag,
) -> StateResult<Option<EventRecord>, V> {
    let mut moves =
        all_rows(view, &key::tag_moves(id, name), |row| Ok((row.key.to_vec(), row.value.to_vec())))?;
    moves.pop().map(|(key, value)| decode(&key, &value)).transpose()
}

/// Returns the moves of a tag that are kept, the oldest first.
pub(super) fn moves<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<Vec<EventRecord>, V> {
    all_rows(view, &key::tag_moves(id, name), |row| decode(row.key, row.value))
}

/// Returns the tags of a manifest with their sources.
pub fn tag_sources<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Vec<(Tag, Source)>, V> {
    let mut sources = Vec::new();
    for name in tag::tags_of_manifest(view, id, digest)? {
        let Some(record) = tag::tag(view, id, &name)? else { continue };
        let source = tag_source(view, id, &name, &record)?;
        sources.push((name, source));
    }
    Ok(sources)
}

/// Party that sends a manifest.
pub(super) struct Sender {
    pub(super) rules: PushRules,
    /// `None` in entries before [`format_level::KEEPING`].
    pub(super) source: Option<Source>,
    /// The image in the trash that a restore brings back. It and its tags get their former sources.
    pub(super) trashed: Option<TrashRecord>,
}

impl Sender {
    /// Returns the tags that a cache may set: those that are free, and its own.
    pub(super) fn movable_tags<V: View>(
        &self,
        view: &V,
        context: ApplyContext,
        put: &PutManifest,
    ) -> StateResult<Vec<Tag>, V> {
        let (id, mut movable) = (&put.repository, Vec::new());
        for name in &put.tags {
            let is_movable = match (tag::tag(view, id, name)?, &self.source) {
                (None, _) => true,
                (Some(record), Some(cache)) => cache.owns(&tag_source(view, id, name, &record)?),
                (Some(TagRecord { origin: Some(origin), .. }), None)
                    if context.entry_level >= format_level::IMAGE_ROLES =>
                {
                    origin == TagOrigin::Upstream
                }
                (Some(record), None) => is_cached(view, id, &record.digest)?,
            };
            movable.extend(is_movable.then(|| name.clone()));
        }
        Ok(movable)
    }

    /// Returns the record of a tag that this sender points to a manifest.
    pub(super) fn tag_record(
        &self,
        context: ApplyContext,
        name: &Tag,
        digest: Digest,
        manifest: &ManifestRecord,
    ) -> TagRecord {
        let source = match &self.trashed {
            Some(trashed) => trashed.tag_sources.get(name).filter(|_| self.source.is_some()),
            None => self.source.as_ref(),
        };
        let origin = match (&self.trashed, source) {
            (_, Some(Source::Cache(_) | Source::Import(_))) => Some(TagOrigin::Upstream),
            _ if self.rules == PushRules::Upstream => Some(TagOrigin::Upstream),
            (Some(trashed), _) if trashed.upstream_tags.binary_search(name).is_ok() => {
                Some(TagOrigin::Upstream)
            }
            (Some(trashed), _) if trashed.client_tags.binary_search(name).is_err() => None,
            _ => Some(TagOrigin::Client),
        };
        TagRecord {
            digest,
            media_type: manifest.media_type.clone(),
            size: manifest.size,
            pushed_ms: context.now_ms,
            updated_index: context.index,
            origin: origin.filter(|_| context.entry_level >= format_level::IMAGE_ROLES),
            source: source.cloned(),
        }
    }

    /// Notes in the state of an image that this sender has stored it, for the first time if it is `created`.
    pub(super) fn mark_image<V: ViewMut>(
        &self,
        view: &mut V,
        context: ApplyContext,
        id: &RepositoryId,
        digest: &Digest,
        created: bool,
    ) -> StateResult<(), V> {
        let trashed = self.trashed.as_ref();
        // A cache also stores an image again when no client pulls it.
        if (self.rules != PushRules::Upstream && !created)
            || trashed.is_some_and(|trashed| trashed.was_pushed_again)
        {
            record_repeated_push(view, context, id, digest)?;
        }
        let is_from_upstream = match self.rules {
            PushRules::Upstream => created.then_some(true),
            PushRules::Trash => trashed.is_some_and(|trashed| trashed.is_from_upstream).then_some(true),
            PushRules::Oci | PushRules::Ecr => {
                (context.entry_level < format_level::IMAGE_ROLES && !created).then_some(false)
            }
        };
        if let Some(trashed) = trashed.filter(|_| created && context.entry_level >= format_level::NEXT)
            && let Some(stored) = image(view, id, digest)?
        {
            let (activated_ms, last_pull_ms) = (Some(context.now_ms), trashed.last_pull_ms);
            put_state(
                view,
                context,
                id,
                digest,
                &stored.manifest,
                ImageState { activated_ms, last_pull_ms, ..stored.state },
            );
        }
        let had_other_source = trashed.is_some_and(|trashed| trashed.has_other_source);
        if (is_from_upstream.is_some() || had_other_source)
            && let Some(stored) = image(view, id, digest)?
        {
            let state = ImageState {
                is_from_upstream: is_from_upstream.unwrap_or(stored.state.is_from_upstream),
                has_other_source: had_other_source || stored.state.has_other_source,
                ..stored.state
            };
            if state != stored.state {
                put_state(view, context, id, digest, &stored.manifest, state);
            }
        }
        Ok(())
    }
}

/// Copies the sources of an image and of its tags into its record for the trash.
pub(super) fn keep_sources<V: View>(
    view: &V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    image: &Image,
    record: &mut TrashRecord,
) -> StateResult<(), V> {
    if context.entry_level >= format_level::IMAGE_ROLES {
        record.is_from_upstream = image.state.is_from_upstream;
        record.was_pushed_again = image.state.is_from_upstream && !image.state.is_evictable();
        for name in &record.tags {
            match tag::tag(view, id, name)?.and_then(|tag| tag.origin) {
                Some(TagOrigin::Client) => record.client_tags.push(name.clone()),
                Some(TagOrigin::Upstream) => record.upstream_tags.push(name.clone()),
                None => {}
            }
        }
    }
    if context.entry_level >= format_level::KEEPING {
        (record.source, record.has_other_source) = (Some(image.source()), image.state.has_other_source);
        record.tag_sources = tag_sources(view, id, digest)?.into_iter().collect();
    }
    Ok(())
}

pub(in crate::state) fn assign_to_cache<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    AssignToCache { repository: id, digests, cache, adopts }: &AssignToCache,
) -> StateResult<Response, V> {
    let is_taken =
        |source: &Source, adopts: bool| *source == Source::Cache(None) || (adopts && source.is_cache());
    // The new registry may lack an image or its signatures, so these stay as they are.
    let adopts_all = *adopts && context.entry_level < format_level::TAG_ADOPTION;
    for digest in digests {
        for (name, source) in tag_sources(view, id, digest)? {
            if is_taken(&source, adopts_all || (*adopts && is_own_tag(&name, digest)))
                && let Some(record) = tag::tag(view, id, &name)?
            {
                write(view, key::tag(id, &name), &TagRecord { source: Some(cache.clone()), ..record });
            }
        }
        if let Some(image) = image(view, id, digest)?.filter(|image| is_taken(&image.source(), adopts_all)) {
            let record = ManifestRecord { source: Some(cache.clone()), ..image.manifest };
            write(view, key::manifest(id, digest), &record);
        }
    }
    Ok(Response::ImageChanged)
}
