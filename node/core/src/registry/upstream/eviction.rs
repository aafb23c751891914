//! Deletes cached images to make room, first those that were used longest ago. They can be fetched again.
//!
//! Images that a client pushed are never deleted, nor protected or leased ones, nor those that a prefetch rule would fetch
//! again.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::image::UpstreamImage;
use cluster_core::state::image::{Image, manifests_above};
use cluster_core::state::{self, StateResult};
use cluster_core::view::View;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::settings::{Quota, matches_wildcards};

use super::{PullThroughCache, author};
use crate::registry::Registry;
use crate::registry::error::{RegistryError, Result};
use crate::registry::image_deletion::ImageDeletion;
use crate::registry::prefetch::{self, PrefetchRule};
use crate::registry::push::OWN_AUTHOR;

/// Images that are read from the state at once.
const PAGE_SIZE: usize = 1000;
/// Time for which a fetch waits for an eviction by another node. That takes three or more log entries.
const EVICTION_TIME: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Content that is about to be stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addition<'a> {
    /// The layer or manifest, and the image to which it is attached. Images that contain one of them stay.
    pub(super) parts: &'a [Digest],
    pub(super) bytes: u64,
    pub(super) is_image: bool,
}

impl PullThroughCache {
    /// Deletes cached images until the quotas allow an addition. Returns the quota that still does not.
    pub(super) async fn make_room(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        addition: Addition<'_>,
    ) -> Result<Option<Quota>> {
        let exceeded = || exceeded_quota(&registry.metadata.read_local()?, repository, addition);
        let Some(quota) = exceeded()? else { return Ok(None) };
        if is_too_large(&registry.metadata.read_local()?, repository, addition.bytes)? {
            return Ok(Some(quota));
        }
        // Parallel fetches would each delete an image for the same room.
        let _turn = self.0.eviction.lock().await;
        let reader = registry.metadata.read().await?;
        let mut needed = BTreeSet::new();
        for part in addition.parts {
            needed.append(&mut manifests_above(&reader, repository, *part, MAX_MANIFESTS)?);
        }
        let rules = prefetch::rules(&reader)?;
        let images = tokio::task::spawn_blocking(move || longest_unused_first(&reader)).await;
        let mut images = images.map_err(|_| RegistryError::Unexpected)??.into_iter();
        let (mut searched, started) = (BTreeSet::from([repository.clone()]), Instant::now());
        while let Some(quota) = exceeded()? {
            let prefix = state::usage::fullest_prefix(&registry.metadata.read_local()?, repository)?;
            let pattern = prefix.as_ref().map_or("*", |prefix| prefix.pattern.as_str());
            let counts = |image: &UpstreamImage| match quota {
                Quota::Bytes => {
                    image.repository.registry == repository.registry
                        && matches_wildcards(pattern, image.repository.name.as_str())
                }
                _ => image.repository == *repository,
            };
            let Some(image) = images.find(counts) else {
                if started.elapsed() >= EVICTION_TIME || !may_be_evicting(registry, &searched)? {
                    return exceeded();
                }
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            searched.insert(image.repository.clone());
            let Some(plan) = plan_eviction(&registry.metadata.read_local()?, &image, &rules)? else {
                continue;
            };
            let is_needed =
                image.repository == *repository && plan.manifests().any(|one| needed.contains(&one));
            if !is_needed && self.evict(registry, &image.repository, plan).await? {
                let UpstreamImage { repository, digest, .. } = image;
                tracing::info!(%repository, %digest, %quota, "a quota is used up: deleted a cached image");
            }
        }
        Ok(None)
    }

    /// Executes a plan of [`plan_eviction`]. False: the image has changed or is leased, and stays.
    #[boxed]
    pub async fn evict(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        plan: ImageDeletion,
    ) -> Result<bool> {
        if plan.manifests().any(|manifest| self.is_leased(repository, manifest)) {
            return Ok(false);
        }
        let is_deleted = registry.delete_planned(repository, plan, true, &author()).await?.is_some();
        self.0.evicted_total.fetch_add(u64::from(is_deleted), Relaxed);
        Ok(is_deleted)
    }

    /// Returns the number of images that this process has deleted to make room.
    pub fn evicted_total(&self) -> u64 {
        self.0.evicted_total.load(Relaxed)
    }
}

impl Registry {
    /// In a cache, deletes other images if the quotas have no room for an artifact that the cluster attaches to `subject`.
    pub(in crate::registry) async fn make_room_for_attachment(
        &self,
        repository: &RepositoryId,
        subject: Digest,
        bytes: u64,
    ) -> Result<()> {
        if self.is_of_cache(repository)? {
            self.upstreams
                .make_room(self, repository, Addition { parts: &[subject], bytes, is_image: true })
                .await?;
        }
        Ok(())
    }
}

/// Whether another node may be about to free room. An evicted image passes through the trash, where it still counts.
fn may_be_evicting(registry: &Registry, repositories: &BTreeSet<RepositoryId>) -> Result<bool> {
    let (reader, now_ms) = (registry.metadata.read_local()?, registry.clock.now_ms());
    for repository in repositories {
        for (_, image) in state::image::trash(&reader, repository, None, PAGE_SIZE)?.items {
            if image.is_from_upstream
                && Duration::from_millis(now_ms.abs_diff(image.deleted_ms)) < EVICTION_TIME
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn exceeded_quota(
    reader: &StateReader,
    repository: &RepositoryId,
    addition: Addition<'_>,
) -> Result<Option<Quota>> {
    if addition.is_image
        && state::image::image_count(reader, repository)?
            >= state::quota::repository_limit(reader, repository, Quota::Images)?
    {
        return Ok(Some(Quota::Images));
    }
    Ok(state::usage::exceeded_quota(reader, repository, addition.bytes)?)
}

/// Whether so many bytes would not even fit into an empty registry.
fn is_too_large(reader: &StateReader, repository: &RepositoryId, bytes: u64) -> Result<bool> {
    Ok(bytes > state::quota::repository_limit(reader, repository, Quota::RepositoryBytes)?
        || state::quota::prefix_limits(reader, repository)?.iter().any(|(_, limit)| bytes > *limit)
        || bytes > state::quota::limit(reader, &repository.registry, Quota::Bytes)?)
}

/// Plans the deletion of a cached image with everything that belongs to it. `None`: it must stay.
pub fn plan_eviction(
    reader: &StateReader,
    image: &UpstreamImage,
    rules: &[PrefetchRule],
) -> Result<Option<ImageDeletion>> {
    let UpstreamImage { repository, digest, .. } = image;
    // A signature goes only with its image. Otherwise an outage, or a copy that is under way, would miss it.
    if state::image::relations(reader, repository, digest)?
        .is_some_and(|related| !related.subjects.is_empty())
    {
        return Ok(None);
    }
    let Ok(plan) = ImageDeletion::plan(reader, repository, &Reference::Digest(*digest))? else {
        return Ok(None);
    };
    let (tags, now_ms) = (plan.all_tags(), state::log_time(reader)?);
    let keeps = |rule: &PrefetchRule| {
        rule.prefetch.is_active(now_ms)
            && rule.images.repository().as_ref() == Some(&repository.name)
            && *rule.images.registry() == repository.registry
            && plan.manifests().any(|manifest| rule.images.matches(&manifest, tags.iter()))
    };
    if rules.iter().any(keeps) {
        return Ok(None);
    }
    for manifest in plan.manifests() {
        // For example a signature that a client has pushed. The cluster can make its own again.
        let is_own = |image: &Image| {
            image.manifest.origin.as_ref().is_some_and(|origin| origin.pushed_by == OWN_AUTHOR)
        };
        if !state::image::image(reader, repository, &manifest)?
            .is_some_and(|one| one.state.is_evictable() || is_own(&one))
        {
            return Ok(None);
        }
    }
    Ok(Some(plan))
}

/// Returns all images of upstream registries, the least recently used first.
pub fn longest_unused_first<V: View>(reader: &V) -> StateResult<Vec<UpstreamImage>, V> {
    let mut images: Vec<UpstreamImage> = Vec::new();
    loop {
        let page = state::image::upstream_images(reader, images.last(), PAGE_SIZE)?;
        images.extend(page.items);
        if !page.more {
            images.sort_by_key(|image| image.last_use_ms);
            return Ok(images);
        }
    }
}
