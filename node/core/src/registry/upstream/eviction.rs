//! Deletes cached images to make room. [`cluster_core::plan::eviction`] chooses them.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster_core::command::removal::RemoveImage;
use cluster_core::key::RepositoryId;
use cluster_core::plan::eviction::{self, NoRoom, Request, Room, eviction_of};
use cluster_core::state::image::{Addition, Trial, UpstreamImage};
use macros::boxed;
use proto::settings::Quota;

use super::{PullThroughCache, author};
use crate::registry::Registry;
use crate::registry::error::{RefusableResult, Result};
use crate::registry::keep_settings;

/// Time for which a fetch without room is reported.
const CROWDED_TIME: Duration = Duration::from_secs(3600);

/// A cache in which a fetch found no room, because all images that count towards a quota must stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrowdedCache {
    repository: RepositoryId,
    no_room: NoRoom,
}

impl fmt::Display for CrowdedCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has no room under the quota {}", self.repository, self.no_room.quota)?;
        self.no_room.kept.iter().try_for_each(|(image, reason)| {
            write!(f, "; {}@{} stays because {reason}", image.repository.name, image.digest)
        })
    }
}

/// Returns the evictions that make room for an addition, or the quota that has none even then.
pub(super) async fn plan_room(
    registry: &Registry,
    repository: &RepositoryId,
    addition: &Addition,
    frees_leased: bool,
) -> RefusableResult<Room, Quota> {
    if Trial::new(&registry.metadata.read_local()?, repository, addition).exceeded()?.is_none() {
        return Ok(Ok(Room::ENOUGH));
    }
    let reader = registry.metadata.read().await?;
    let planned = tokio::task::block_in_place(|| {
        let settings = |repository: &RepositoryId| keep_settings(&reader, repository).ok();
        eviction::plan(&reader, &Request { repository, addition, frees_leased, settings: &settings })
    })?;
    let mut crowded = registry.upstreams.0.crowded.lock();
    match &planned {
        Ok(_) => drop(crowded.take_if(|(_, crowded)| crowded.repository == *repository)),
        Err(no_room) if no_room.kept.is_empty() || *addition == Addition::Nothing => {}
        Err(no_room) => {
            *crowded = Some((
                Instant::now(),
                CrowdedCache { repository: repository.clone(), no_room: no_room.clone() },
            ));
        }
    }
    Ok(planned.map_err(|no_room| no_room.quota))
}

/// Evicts each image in log entries of its own. Returns how many have gone.
pub(super) async fn evict_all(registry: &Registry, evictions: Vec<RemoveImage>) -> Result<u64> {
    let mut count = 0;
    for eviction in evictions {
        let (repository, image) = (eviction.repository.clone(), eviction.manifests().next());
        if let (Ok(_), Some(digest)) = (registry.remove(eviction, Some(&author())).await?, image) {
            tracing::info!(%repository, %digest, "deleted a cached image to make room");
            registry.upstreams.0.evicted_total.fetch_add(1, Relaxed);
            count += 1;
        }
    }
    Ok(count)
}

impl PullThroughCache {
    /// Evicts an image if `is_wanted` agrees to the command. False: it does not, or the image must stay, has changed or is
    /// gone.
    #[boxed]
    pub async fn evict(
        &self,
        registry: &Registry,
        image: &UpstreamImage,
        is_wanted: &mut (dyn FnMut(&RemoveImage) -> Result<bool> + Send),
    ) -> Result<bool> {
        let eviction = {
            let reader = registry.metadata.read().await?;
            eviction_of(&reader, image, keep_settings(&reader, &image.repository)?)?
        };
        match eviction {
            Ok(eviction) if is_wanted(&eviction)? => Ok(evict_all(registry, vec![eviction]).await? > 0),
            _ => Ok(false),
        }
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
    /// In a cache, evicts images until the quotas have room for something that no fetch brings. Evicts none if they would
    /// have no room even then.
    pub(in crate::registry) async fn make_room(
        &self,
        repository: &RepositoryId,
        addition: &Addition,
    ) -> Result<()> {
        /// An image that was used or changed since the plan stays, and another plan follows.
        const MAX_PLANS: usize = 8;
        for _ in 0..if self.is_of_cache(repository)? { MAX_PLANS } else { 0 } {
            // Only the end of a lease leaves the excess to the other leases.
            match plan_room(self, repository, addition, *addition == Addition::Nothing).await? {
                Ok(room) if !room.needed.is_empty() => evict_all(self, room.needed).await?,
                _ => break,
            };
        }
        Ok(())
    }
}
