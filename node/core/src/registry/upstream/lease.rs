//! Protects cached images from eviction while they are copied.
//!
//! A lease lives in memory, so it binds only this node. Leases can take all the room of a small quota. A copy that then
//! finds none, or that loses its source to another node, gives up its lease and tries again alone.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use macros::boxed;
use parking_lot::Mutex;
use proto::digest::Digest;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use super::PullThroughCache;
use crate::registry::Registry;
use crate::registry::error::Result;

/// Number of times that a copy is tried alone. Pulls of clients can still take its room.
const MAX_ATTEMPTS_ALONE: u32 = 3;
/// containerd gives up a request after 30 s without a response.
const MAX_WAIT_FOR_COPIES: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Leases {
    /// Number of leases of each image.
    counts: Mutex<HashMap<(RepositoryId, Digest), usize>>,
    turns: Arc<RwLock<()>>,
}

/// While this exists, this node evicts neither the image nor anything that would take it along.
#[must_use]
pub struct ImageLease {
    cache: PullThroughCache,
    image: (RepositoryId, Digest),
}

impl Drop for ImageLease {
    fn drop(&mut self) {
        let mut counts = self.cache.0.leases.counts.lock();
        match counts.get_mut(&self.image) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = counts.remove(&self.image),
        }
    }
}

impl PullThroughCache {
    /// Waits for a running eviction, which may have checked the leases already.
    pub(crate) async fn lease(&self, repository: &RepositoryId, digest: Digest) -> ImageLease {
        let image = (repository.clone(), digest);
        *self.0.leases.counts.lock().entry(image.clone()).or_default() += 1;
        let lease = ImageLease { cache: self.clone(), image };
        drop(self.0.eviction.lock().await);
        lease
    }

    /// Runs a client's fetch. If the quota has no room while images are leased, waits for their copies and runs it again.
    pub(crate) async fn with_room<T, E, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        fetch: impl Fn() -> F,
        lacks_room: impl Fn(&E) -> bool,
    ) -> std::result::Result<T, E> {
        let has_leases = || !self.0.leases.counts.lock().is_empty();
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

    pub(super) fn is_leased(&self, repository: &RepositoryId, digest: Digest) -> bool {
        self.0.leases.counts.lock().contains_key(&(repository.clone(), digest))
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
