//! Assigns cached images to caches. A cache evicts only what it has brought, and moves only tags that it has set or adopted.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::command::Command;
use cluster_core::command::image::{AssignToCache, ImageCommand};
use cluster_core::key::RepositoryId;
use cluster_core::record::{PendingTag, RegistryDocument, Source};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::is_own_tag;
use proto::settings::DocumentId;
use proto::upstream::Upstream;
use store::cache_rule::cache_rule_of;
use store::error::{RegistryError, Result};
use store::recall::recall_of_image;
use store::{Store, propose_all};

use crate::upstream_of;

/// Repositories and images that are read at once.
const PAGE_SIZE: usize = 1000;
/// Manifests in one command, which also rewrites their tags.
const BATCH_SIZE: usize = 100;

/// Cached content of one repository that does not name the cache which covers it now.
struct Unassigned {
    repository: RepositoryId,
    cache: Source,
    /// Manifests of which the record, or a tag, names no cache.
    unnamed: Vec<Digest>,
    /// Manifests of which a tag names another cache.
    of_others: Vec<Digest>,
    tags_of_others: u64,
}

/// Call this before the cache at `prefix` is added or removed. Content from before level 19 names
/// no cache, and would otherwise pass to the one that covers it next.
#[boxed]
pub async fn settle_cached_content(store: &Store, registry: &RegistryId, prefix: &DocumentId) -> Result<()> {
    for Unassigned { repository, cache, unnamed, .. } in unassigned(store, registry, prefix).await? {
        assign(store, &repository, &unnamed, &cache, false).await?;
    }
    Ok(())
}

/// Returns the number of tags that other caches have set below the cache at `prefix`. With `adopts`, this cache takes
/// them over.
#[boxed]
pub async fn tags_of_other_caches(
    store: &Store,
    registry: &RegistryId,
    prefix: &DocumentId,
    adopts: bool,
) -> Result<u64> {
    let mut count = 0;
    for Unassigned { repository, cache, of_others, tags_of_others, .. } in
        unassigned(store, registry, prefix).await?
    {
        count += tags_of_others;
        if adopts {
            assign(store, &repository, &of_others, &cache, true).await?;
        }
    }
    Ok(count)
}

/// Forgets the pending tags whose images are recalled, or whose repositories have another upstream now. Call this after
/// a recall, a cache or an import is added: apply cannot tell, and would move these tags.
#[boxed]
pub async fn drop_outdated_pending_tags(store: &Store) -> Result<()> {
    let reader = store.metadata().read().await?;
    let outdated = tokio::task::block_in_place(move || -> Result<Vec<Command>> {
        let mut outdated = Vec::new();
        for (repository, tag, PendingTag { digest, source, .. }) in
            state::pending_tag::all(&reader, usize::MAX)?
        {
            if upstream_of(store, &repository)?.is_some_and(|now| Source::of_upstream(&now) != source)
                || recall_of_image(store, &repository, &digest)?.is_some()
            {
                outdated.push(ImageCommand::DropPendingTag { repository, tag, digest }.into());
            }
        }
        Ok(outdated)
    })?;
    for batch in outdated.chunks(store::BATCH_SIZE) {
        propose_all(store.metadata(), batch.iter().cloned()).await?;
    }
    Ok(())
}

async fn assign(
    store: &Store,
    repository: &RepositoryId,
    digests: &[Digest],
    cache: &Source,
    adopts: bool,
) -> Result<()> {
    for batch in digests.chunks(BATCH_SIZE) {
        let (repository, cache) = (repository.clone(), cache.clone());
        let command = AssignToCache { repository, digests: batch.to_vec(), cache, adopts };
        store.metadata().propose(ImageCommand::AssignToCache(command).into()).await?;
    }
    Ok(())
}

/// Reads all images of the repositories that a cache at `prefix` covers, or would cover.
async fn unassigned(store: &Store, registry: &RegistryId, prefix: &DocumentId) -> Result<Vec<Unassigned>> {
    let (reader, registry, prefix) = (store.metadata().read().await?, registry.clone(), prefix.clone());
    let read = move || {
        let (mut found, mut after) = (Vec::new(), None::<String>);
        loop {
            let page = state::repository::repositories(&reader, &registry, after.as_deref(), PAGE_SIZE)?;
            for name in &page.items {
                let repository = RepositoryId { registry: registry.clone(), name: name.clone() };
                if is_covered(&reader, &repository, &prefix)? {
                    found.push(read_repository(&reader, repository)?);
                }
            }
            if !page.more {
                return Ok(found);
            }
            after = page.items.last().map(ToString::to_string);
        }
    };
    tokio::task::spawn_blocking(read).await.map_err(|_| RegistryError::Unexpected)?
}

/// Whether `prefix` covers the repository, and no cache with a longer prefix does.
fn is_covered(reader: &StateReader, repository: &RepositoryId, prefix: &DocumentId) -> Result<bool> {
    let kind = RegistryDocument::PullThroughCacheRule;
    for id in Upstream::ids_for(&repository.name) {
        if id == *prefix || state::document::document(reader, &repository.registry, kind, &id)?.is_some() {
            return Ok(id == *prefix);
        }
    }
    Ok(false)
}

fn read_repository(reader: &StateReader, repository: RepositoryId) -> Result<Unassigned> {
    let rule = cache_rule_of(reader, &repository)?;
    let cache = rule.as_ref().map_or_else(Source::former_cache, Source::of_upstream);
    let is_excluded = rule.is_some_and(|rule| rule.is_excluded);
    let is_of_other = |source: &Source| !is_excluded && source.is_cache() && !cache.owns(source);
    let (mut unnamed, mut of_others, mut tags_of_others) = (BTreeSet::new(), BTreeSet::new(), 0);
    let mut after = None;
    loop {
        let page = state::image::images(reader, &repository, after.as_ref(), PAGE_SIZE)?;
        for listed in page.items {
            let (digest, tags) =
                (listed.digest, state::image::tag_sources(reader, &repository, &listed.digest)?);
            let counts = |(tag, source): &&(_, Source)| is_own_tag(tag, &digest) && is_of_other(source);
            tags_of_others += tags.iter().filter(counts).count() as u64;
            of_others.extend(tags.iter().any(|tag| counts(&tag)).then_some(digest));
            let mut sources = tags.into_iter().map(|(_, source)| source).chain([listed.image.source()]);
            unnamed.extend(sources.any(|source| source == Source::Cache(None)).then_some(digest));
        }
        after = page.next;
        if after.is_none() {
            let [unnamed, of_others] = [unnamed, of_others].map(Vec::from_iter);
            return Ok(Unassigned { repository, cache, unnamed, of_others, tags_of_others });
        }
    }
}
