//! Deletes cached images to make room. [`cluster_core::plan::eviction`] chooses them.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster_core::command::removal::RemoveImage;
use cluster_core::key::RepositoryId;
use cluster_core::plan::eviction::{self, NoRoom, Request, Room, eviction_of};
use cluster_core::state::image::{Addition, Trial, UpstreamImage};
use macros::boxed;
use parking_lot::Mutex;
use proto::settings::Quota;

use crate::Store;
use crate::cache_rule::{cache_author, is_of_cache};
use crate::error::{RefusableResult, RegistryError, Result};
use crate::quota::exceeded_quota;
use crate::removal::{keep_settings, remove};

/// Time for which a fetch without room is reported.
const CROWDED_TIME: Duration = Duration::from_secs(3600);

/// A cache in which a fetch found no room, because all images that count towards a quota must stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrowdedCache {
    repository: RepositoryId,
    addition: Addition,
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

/// Number of images that this node has evicted, and the last cache in which it found no room.
#[derive(Default)]
pub struct Evictions {
    total: AtomicU64,
    /// The last fetch for which no room could be made, until a later one finds room.
    crowded: Mutex<Option<(Instant, CrowdedCache)>>,
}

impl Evictions {
    pub fn count(&self, images: u64) {
        self.total.fetch_add(images, Relaxed);
    }

    /// Returns the number of images that this process has deleted to make room.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }
}

/// Returns the last fetch of the past hour for which this node could make no room, unless it would fit now.
pub fn crowded_cache(store: &Store) -> Option<CrowdedCache> {
    let (since, crowded) = store.evictions.crowded.lock().clone()?;
    let reader = store.metadata.read_local().ok().filter(|_| since.elapsed() < CROWDED_TIME)?;
    Trial::new(&reader, &crowded.repository, &crowded.addition).exceeded().ok()??;
    Some(crowded)
}

/// Returns the evictions that make room for an addition, or the quota that has none even then.
#[boxed]
pub async fn plan_room(
    store: &Store,
    repository: &RepositoryId,
    addition: &Addition,
    frees_leased: bool,
) -> RefusableResult<Room, Quota> {
    if Trial::new(&store.metadata.read_local()?, repository, addition).exceeded()?.is_none() {
        return Ok(Ok(Room::ENOUGH));
    }
    let reader = store.metadata.read().await?;
    let planned = tokio::task::block_in_place(|| {
        let settings = |repository: &RepositoryId| keep_settings(&reader, repository).ok();
        eviction::plan(&reader, &Request { repository, addition, frees_leased, settings: &settings })
    })?;
    let mut crowded = store.evictions.crowded.lock();
    match &planned {
        Ok(_) => drop(crowded.take_if(|(_, crowded)| crowded.repository == *repository)),
        Err(no_room) if no_room.kept.is_empty() || *addition == Addition::Nothing => {}
        Err(no_room) => {
            *crowded = Some((
                Instant::now(),
                CrowdedCache {
                    repository: repository.clone(),
                    addition: addition.clone(),
                    no_room: no_room.clone(),
                },
            ));
        }
    }
    Ok(planned.map_err(|no_room| no_room.quota))
}

/// Fails if no evictions would make room for a download. Evicts nothing.
#[boxed]
pub async fn check_room(store: &Store, repository: &RepositoryId, addition: &Addition) -> Result<()> {
    match plan_room(store, repository, addition, true).await? {
        Ok(_) => Ok(()),
        Err(quota) => Err(RegistryError::OverQuota(exceeded_quota(store, repository, quota, None)?)),
    }
}

/// Evicts each image in log entries of its own. Returns how many have gone.
#[boxed]
pub async fn evict_all(store: &Store, evictions: Vec<RemoveImage>) -> Result<u64> {
    let mut count = 0;
    for eviction in evictions {
        let (repository, image) = (eviction.repository.clone(), eviction.manifests().next());
        if let (Ok(_), Some(digest)) = (remove(store, eviction, Some(&cache_author())).await?, image) {
            tracing::info!(%repository, %digest, "deleted a cached image to make room");
            store.evictions.count(1);
            count += 1;
        }
    }
    Ok(count)
}

/// Evicts an image if `is_wanted` agrees to the command. False: it does not, or the image must stay, has changed or is
/// gone.
#[boxed]
pub async fn evict(
    store: &Store,
    image: &UpstreamImage,
    is_wanted: &mut (dyn FnMut(&RemoveImage) -> Result<bool> + Send),
) -> Result<bool> {
    let eviction = {
        let reader = store.metadata.read().await?;
        eviction_of(&reader, image, keep_settings(&reader, &image.repository)?)?
    };
    match eviction {
        Ok(eviction) if is_wanted(&eviction)? => Ok(evict_all(store, vec![eviction]).await? > 0),
        _ => Ok(false),
    }
}

/// In a cache, evicts images until the quotas have room for something that no fetch brings. Evicts none if they would
/// have no room even then.
#[boxed]
pub async fn make_room(store: &Store, repository: &RepositoryId, addition: &Addition) -> Result<()> {
    /// An image that was used or changed since the plan stays, and another plan follows.
    const MAX_PLANS: usize = 8;
    for _ in 0..if is_of_cache(store, repository)? { MAX_PLANS } else { 0 } {
        // Only the end of a lease leaves the excess to the other leases.
        match plan_room(store, repository, addition, *addition == Addition::Nothing).await? {
            Ok(room) if !room.needed.is_empty() => evict_all(store, room.needed).await?,
            _ => break,
        };
    }
    Ok(())
}
