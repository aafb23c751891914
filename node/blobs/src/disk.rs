//! The directory of the blob store, and the state that uploads, readers and incoming copies share. Those modules use
//! this one, and not each other.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::damage::Damage;
use crate::error::BlobError;
use crate::path::{Layout, Shard};
use crate::root;
use crate::verification_cache::VerificationCache;
use crate::volume::Volume;

pub(crate) struct Disk {
    pub(crate) layout: Layout,
    pub(crate) volume: Volume,
    pub(crate) clock: Clock,
    pub(crate) damage: Damage,
    pub(crate) verification_cache: VerificationCache,
    pub(crate) tasks: TaskTracker,
    /// Whether this process has synced the folder of each shard.
    pub(crate) durable_shards: [AtomicBool; Shard::COUNT],
}

impl Disk {
    /// Opens or creates the directory and loads the damage marks. Blocks.
    pub(crate) fn open(root: &Path, reserve_bytes: Option<u64>) -> Result<Self, BlobError> {
        let clock = Clock::start();
        let layout = Layout::new(root);
        let quarantined = root::prepare(&layout)?;
        let volume = Volume::open(layout.root(), reserve_bytes)
            .map_err(|source| BlobError::UnusableRoot { path: layout.root().to_owned(), source })?;
        Ok(Self {
            volume,
            damage: Damage::restore(quarantined),
            verification_cache: VerificationCache::new(),
            tasks: TaskTracker::new(),
            durable_shards: [const { AtomicBool::new(false) }; Shard::COUNT],
            clock,
            layout,
        })
    }

    /// Runs `work` on a blocking thread. It runs to its end even if the future is dropped.
    pub(crate) fn blocking<T, W>(
        &self,
        work: W,
    ) -> impl Future<Output = Result<T, BlobError>> + Send + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce() -> Result<T, BlobError> + Send + 'static,
    {
        let running = self.tasks.spawn_blocking(work);
        async { running.await.map_err(|_| BlobError::Stopped)? }
    }
}
