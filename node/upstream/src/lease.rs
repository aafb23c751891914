//! Protects cached images from eviction while they are copied.
//!
//! A lease is a row of the state, so it binds all nodes. The room of a leased image counts as free, so nobody waits for a
//! copy. The excess is evicted when the lease ends.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::state::image::Addition;
use macros::boxed;
use proto::digest::Digest;
use runtime::telemetry::log::error_chain;
use store::Store;
use store::cache_rule::is_of_cache;
use store::error::Result;
use store::eviction::make_room;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Upstreams;

/// Duration of a lease, which is renewed when a third of it is over. After a crash, the image stays for this time.
const LEASE_TIME: Duration = Duration::from_secs(300);
/// Maximum time for the cluster to store or end a lease. A copy goes on without one, and may then lose its source.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// While this exists, only a user can remove the image.
#[must_use]
pub struct ImageLease {
    _end: Option<DropGuard>,
}

/// Leases an image if it is in a cache.
#[boxed]
pub async fn lease_for_copy(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<ImageLease> {
    if !is_of_cache(upstreams.store(), repository)? {
        return Ok(ImageLease { _end: None });
    }
    let tasks = &upstreams.0.running.tasks;
    let (end, is_stored) = (CancellationToken::new(), CancellationToken::new());
    let lease = ImageLease { _end: Some(end.clone().drop_guard()) };
    let (store, repository, stored) = (upstreams.store().clone(), repository.clone(), is_stored.clone());
    let holder = RandomState::new().hash_one(Instant::now()).max(1);
    tasks.spawn(async move {
        let set = |duration: Duration| {
            let (repository, duration_ms) = (repository.clone(), duration.as_secs() * 1000);
            let command = ImageCommand::Lease { repository, digest, holder, duration_ms };
            tokio::time::timeout(PROPOSAL_TIMEOUT, store.metadata().propose(command.into()))
        };
        while !end.is_cancelled() {
            _ = set(LEASE_TIME).await;
            stored.cancel();
            end.run_until_cancelled(tokio::time::sleep(LEASE_TIME / 3)).await;
        }
        if matches!(set(Duration::ZERO).await, Ok(Ok(_)))
            && let Err(error) = evict_excess(&store, &repository).await
        {
            let reason = error_chain(&error);
            tracing::warn!(%repository, reason, "a cache may exceed its quota until the next fetch");
        }
    });
    is_stored.cancelled().await;
    Ok(lease)
}

async fn evict_excess(store: &Store, repository: &RepositoryId) -> Result<()> {
    // Another node may have counted on the lease a moment ago.
    store.metadata().wait_until_current().await?;
    make_room(store, repository, &Addition::Nothing).await
}
