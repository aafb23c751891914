//! Deletes cached images to make room, first those that were used longest ago. They can be fetched again.
//!
//! `cluster_core::state::image::keep_reasons` says which ones stay.

use std::collections::BTreeSet;
use std::fmt;
use std::mem::discriminant;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::removal::Removal;
use cluster_core::key::RepositoryId;
use cluster_core::record::Cause;
use cluster_core::state::image::KeepReason;
use cluster_core::state::image::UpstreamImage;
use cluster_core::state::image::manifests_above;
use cluster_core::state::{self, StateResult};
use cluster_core::view::View;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::settings::{Quota, matches_wildcards};

use super::{PullThroughCache, author};
use crate::registry::Registry;
use crate::registry::error::{RegistryError, Result};
use crate::registry::image_deletion::ImageDeletion;

use crate::registry::error::RefusableResult;
use crate::registry::image_deletion::DeletionRefusal;

/// Images that are read from the state at once.
const PAGE_SIZE: usize = 1000;
/// Plans for one eviction. Another one is needed if caches or prefetch rules change meanwhile.
const MAX_ATTEMPTS: usize = 3;
/// Time for which a fetch without room is reported.
const CROWDED_TIME: Duration = Duration::from_secs(3600);
/// Number of kept images that such a report names.
const MAX_EXAMPLES: usize = 5;

/// A cache in which a fetch found no room, because all images that count towards a quota must stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrowdedCache {
    pub repository: RepositoryId,
    pub quota: Quota,
    /// One image for each kind of reason.
    pub kept: Vec<(UpstreamImage, KeepReason)>,
}

impl fmt::Display for CrowdedCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has no room under the quota {}", self.repository, self.quota)?;
        self.kept.iter().try_for_each(|(image, reason)| {
            write!(f, "; {}@{} stays because {reason}", image.repository.name, image.digest)
        })
    }
}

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

        let images = tokio::task::spawn_blocking(move || longest_unused_first(&reader)).await;
        let mut images = images.map_err(|_| RegistryError::Unexpected)??.into_iter();
        let mut kept: Vec<(UpstreamImage, KeepReason)> = Vec::new();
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
                // Another node may have made room meanwhile.
                registry.metadata.wait_until_current().await?;
                let exceeded = exceeded()?;
                if exceeded.is_some() && !kept.is_empty() {
                    let crowded = CrowdedCache { repository: repository.clone(), quota, kept };
                    *self.0.crowded.lock() = Some((Instant::now(), crowded));
                }
                return Ok(exceeded);
            };
            let is_needed = |plan: &ImageDeletion| {
                image.repository == *repository && plan.manifests().any(|one| needed.contains(&one))
            };
            match self.evict(registry, &image, |plan| Ok(!is_needed(plan))).await? {
                Ok(true) => {
                    let UpstreamImage { repository, digest, .. } = image;
                    tracing::info!(%repository, %digest, %quota, "a quota is used up: deleted a cached image");
                }
                // A platform goes with its index, and a lease ends by itself.
                Ok(false) | Err(KeepReason::InIndex(_) | KeepReason::Leased) => {}
                Err(reason) => {
                    let is_new = kept.iter().all(|(_, known)| discriminant(known) != discriminant(&reason));
                    kept.extend((is_new && kept.len() < MAX_EXAMPLES).then_some((image, reason)));
                }
            }
        }
        self.0.crowded.lock().take_if(|(_, crowded)| crowded.repository == *repository);
        Ok(None)
    }

    /// Evicts an image if `is_wanted` agrees to the plan. False: it does not, or the image is an attachment, has
    /// changed or is gone.
    pub async fn evict(
        &self,
        registry: &Registry,
        image: &UpstreamImage,
        mut is_wanted: impl FnMut(&ImageDeletion) -> Result<bool>,
    ) -> RefusableResult<bool, KeepReason> {
        self.wait_for_ending_leases().await;
        for _ in 0..MAX_ATTEMPTS {
            let reader = registry.metadata.read_local()?;
            let version = state::document::settings_version(&reader)?;
            let plan = match plan_eviction(&reader, image)? {
                Ok(plan) if is_wanted(&plan)? => plan,
                Ok(_) | Err(DeletionRefusal::NotFound) => break,
                Err(DeletionRefusal::Kept(reason)) => return Ok(Err(reason)),
            };
            drop(reader);
            if registry.delete_planned(plan, &author()).await?.is_ok() {
                self.0.evicted_total.fetch_add(1, Relaxed);
                return Ok(Ok(true));
            }
            if state::document::settings_version(&registry.metadata.read().await?)? == version {
                break;
            }
        }
        Ok(Ok(false))
    }

    /// Returns the last fetch of the past hour for which this node could make no room.
    pub fn crowded(&self) -> Option<CrowdedCache> {
        let crowded = self.0.crowded.lock().clone();
        crowded.filter(|(since, _)| since.elapsed() < CROWDED_TIME).map(|(_, crowded)| crowded)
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

/// Plans the deletion of a cached image with everything that belongs to it. Attachments count as not found: they go
/// only with their image, or an outage or a copy that is under way would miss them.
pub fn plan_eviction(
    reader: &StateReader,
    image: &UpstreamImage,
) -> RefusableResult<ImageDeletion, DeletionRefusal> {
    let UpstreamImage { repository, digest, .. } = image;
    if state::image::relations(reader, repository, digest)?
        .is_some_and(|related| !related.subjects.is_empty())
    {
        return Ok(Err(DeletionRefusal::NotFound));
    }
    ImageDeletion::plan(reader, repository, &Reference::Digest(*digest), (Cause::Eviction, Removal::Delete))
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
