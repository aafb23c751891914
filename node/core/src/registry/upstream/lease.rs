//! Protects cached images from eviction while they are copied.
//!
//! A lease is a row of the state, so it binds all nodes. Leases can take all the room of a small quota. A copy that then
//! finds none, or that loses its source to another node, gives up its lease and tries again alone.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio_util::sync::CancellationToken;

use super::PullThroughCache;
use crate::registry::Registry;
use crate::registry::error::Result;

/// Number of times that a copy is tried alone. Pulls of clients can still take its room.
const MAX_ATTEMPTS_ALONE: u32 = 3;
/// containerd gives up a request after 30 s without a response.
const MAX_WAIT_FOR_COPIES: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Duration of a lease, which is renewed when a third of it is over. After a crash, the image stays for this time.
const LEASE_TIME: Duration = Duration::from_secs(300);
/// Maximum time for the cluster to store or end a lease. A copy goes on without one, and may then lose its source.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Leases {
    /// Number of leases that this node holds or is ending.
    held: AtomicUsize,
    /// Number of those that it is ending.
    ending: AtomicUsize,
    turns: Arc<RwLock<()>>,
}

/// While this exists, only a user can remove the image.
#[must_use]
pub struct ImageLease(Option<(PullThroughCache, CancellationToken)>);

impl Drop for ImageLease {
    fn drop(&mut self) {
        if let Some((cache, end)) = &self.0 {
            cache.0.leases.ending.fetch_add(1, SeqCst);
            end.cancel();
        }
    }
}

impl Registry {
    /// Leases an image if it is in a cache.
    pub(crate) async fn lease_for_copy(
        &self,
        repository: &RepositoryId,
        digest: Digest,
    ) -> Result<ImageLease> {
        if !self.is_of_cache(repository)? {
            return Ok(ImageLease(None));
        }
        let (cache, end, is_stored) =
            (self.upstreams.clone(), CancellationToken::new(), CancellationToken::new());
        cache.0.leases.held.fetch_add(1, SeqCst);
        let lease = ImageLease(Some((cache.clone(), end.clone())));
        let (metadata, repository, stored) = (self.metadata.clone(), repository.clone(), is_stored.clone());
        let holder = RandomState::new().hash_one(Instant::now()).max(1);
        self.upstreams.0.tasks.spawn(async move {
            let set = |duration: Duration| {
                let (repository, duration_ms) = (repository.clone(), duration.as_secs() * 1000);
                let command = ImageCommand::Lease { repository, digest, holder, duration_ms };
                tokio::time::timeout(PROPOSAL_TIMEOUT, metadata.propose(command.into()))
            };
            while !end.is_cancelled() {
                _ = set(LEASE_TIME).await;
                stored.cancel();
                end.run_until_cancelled(tokio::time::sleep(LEASE_TIME / 3)).await;
            }
            _ = set(Duration::ZERO).await;
            cache.0.leases.held.fetch_sub(1, SeqCst);
            cache.0.leases.ending.fetch_sub(1, SeqCst);
        });
        is_stored.cancelled().await;
        Ok(lease)
    }
}

impl PullThroughCache {
    /// Waits until the cluster knows of the leases that this node has given up, or has not answered in time.
    pub(super) async fn wait_for_ending_leases(&self) {
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        while self.0.leases.ending.load(SeqCst) > 0 && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a client's fetch. If the quota has no room while images are leased, waits for their copies and runs it again.
    pub(crate) async fn with_room<T, E, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        fetch: impl Fn() -> F,
        lacks_room: impl Fn(&E) -> bool,
    ) -> std::result::Result<T, E> {
        let has_leases = || self.0.leases.held.load(SeqCst) > 0;
        let deadline = Instant::now() + MAX_WAIT_FOR_COPIES;
        loop {
            let had_leases = has_leases();
            let result = fetch().await;
            if !result.as_ref().is_err_and(&lacks_room)
                || !(had_leases || has_leases())
                || Instant::now() >= deadline
            {
                return result;
            }
            while has_leases() && Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Right to copy from a cache: beside other copies of this node, or alone. Its holder must not wait for another copy.
pub struct CopyTurn {
    /// `None`: the source is no cache.
    turns: Option<Arc<RwLock<()>>>,
    shared: Option<OwnedRwLockReadGuard<()>>,
    alone: Option<OwnedRwLockWriteGuard<()>>,
    attempts_alone: u32,
}

impl CopyTurn {
    /// Waits while another copy runs alone.
    #[boxed]
    pub async fn take(registry: &Registry, from: &RepositoryId) -> Result<Self> {
        let turns = registry.is_of_cache(from)?.then(|| registry.upstreams.0.leases.turns.clone());
        let shared = match turns.clone() {
            Some(turns) => Some(turns.read_owned().await),
            None => None,
        };
        Ok(Self { turns, shared, alone: None, attempts_alone: 0 })
    }

    /// Waits until no other copy runs. False: another attempt would not help.
    #[boxed]
    pub async fn retry_alone(&mut self) -> bool {
        let Some(turns) = self.turns.clone().filter(|_| self.attempts_alone < MAX_ATTEMPTS_ALONE) else {
            return false;
        };
        self.attempts_alone += 1;
        if self.shared.take().is_some() {
            self.alone = Some(turns.write_owned().await);
        }
        self.alone.is_some()
    }
}
