//! Limits the blob cache: copies that this node fetched for its clients and need not keep. Deletes some of them when
//! the cache exceeds its limit or the disk gets full. `cluster_core::plan::cache` chooses them.
//!
//! A copy is deleted only if the blob has all its required copies without it. The state for this check is read with a
//! linearizable read after the files were listed, so an edge without contact deletes nothing. If the repair job counts
//! on a copy at the same moment, it finds the file missing and reports that.

mod schedule;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use blobs::{BlobStore, Shard, StoredFile};
use cluster::Metadata;
use cluster_core::plan::cache::{self, EvictionInput, LocalCopy};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::state;
use proto::digest::Digest;
use proto::identity::NodeId;
use tokio_util::sync::CancellationToken;

use self::schedule::SinceScan;
use node_core::registry::RegistryError;
use node_core::registry::prefetch::PinnedBlobsCache;
use node_core::telemetry::log::error_chain;

/// Time between checks of the free disk space and of new copies. Writes between two checks must fit into the headroom,
/// the disk space that is kept free.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Delay after a failed scan, such as one without contact to the cluster.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Default limit of the cache: the volume's size divided by this.
const DEFAULT_LIMIT_DIVISOR: u64 = 10;

pub(crate) struct CacheEviction {
    pub(crate) node: NodeId,
    pub(crate) metadata: Metadata,
    pub(crate) blobs: BlobStore,
    /// Maximum size in bytes, by default a tenth of the volume.
    pub(crate) limit: Option<u64>,
    pub(crate) pins: PinnedBlobsCache,
}

/// Last scan of all files.
struct LastPass {
    started: Instant,
    duration: Duration,
    /// Number of files, cached or not.
    files: u32,
    /// Blobs that prefetch rules kept on this node.
    pinned: Arc<BTreeSet<Digest>>,
}

impl CacheEviction {
    /// Runs until `stop`. Cancel-safe.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut last = None;
        while stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
            if let Some(Err(error)) = stop.run_until_cancelled(self.run_once(&mut last)).await {
                tracing::warn!(reason = %error_chain(&error), "cannot check the blob cache");
                stop.run_until_cancelled(tokio::time::sleep(RETRY_DELAY)).await;
            }
        }
    }

    /// Scans all files and deletes what the plan chooses, if there may be something to delete.
    async fn run_once(&self, last: &mut Option<LastPass>) -> Result<(), RegistryError> {
        // The prefetch job has not run yet, so the copies that must stay are unknown.
        let Some(pinned) = self.pins.get().map(|pinned| pinned.digests.clone()) else { return Ok(()) };
        let metrics = self.blobs.metrics();
        let new_bytes = metrics.uncounted_bytes.load(Ordering::Relaxed);
        let cached = metrics.cache_bytes.load(Ordering::Relaxed);
        // Copies may have become evictable since the last scan, which matters as soon as a write needs their space.
        let is_full = metrics.shortage_bytes.load(Ordering::Relaxed) > 0;
        if let Some(last) = last.as_mut().filter(|last| last.pinned == pinned) {
            // With the same `Arc`, later comparisons need not read the sets.
            last.pinned = Arc::clone(&pinned);
        }
        let since =
            last.as_ref().map_or(SinceScan { is_urgent: true, ..SinceScan::default() }, |last| SinceScan {
                elapsed: last.started.elapsed(),
                scan_duration: last.duration,
                scanned_files: last.files,
                new_bytes,
                is_urgent: is_full || pinned != last.pinned,
            });
        if !since.may_scan_be_due() && cached == 0 {
            return Ok(());
        }
        let space = self.blobs.volume_space().await?;
        let shortage = metrics.shortage_bytes.swap(0, Ordering::Relaxed);
        let bytes_to_free = |cache_bytes| schedule::needed_bytes(&space, shortage, cache_bytes);
        let limit_bytes = self.limit.unwrap_or(space.size / DEFAULT_LIMIT_DIVISOR);
        let room_bytes = limit_bytes.saturating_sub(cached).min(space.free.saturating_sub(space.headroom()));
        if since.is_scan_due(room_bytes) || (bytes_to_free(metrics.estimated_cache_bytes()) > 0 && cached > 0)
        {
            let started = Instant::now();
            let (cached_files, files) = self.find_cached(&pinned).await?;
            let needed_bytes = bytes_to_free(cached_files.iter().map(|file| file.size).sum());
            self.evict(&cached_files, limit_bytes, needed_bytes, &pinned).await?;
            metrics.uncounted_bytes.fetch_sub(new_bytes, Ordering::Relaxed);
            *last = Some(LastPass { started, duration: started.elapsed(), files, pinned });
        }
        Ok(())
    }

    /// Returns the files that belong to the cache, and the number of all files. Holds one shard at a time, because a
    /// node may have millions of files that it must keep.
    async fn find_cached(&self, pinned: &BTreeSet<Digest>) -> Result<(Vec<StoredFile>, u32), RegistryError> {
        let placement = PlacementNodes::read(&self.metadata.read().await?)?;
        let (mut cached, mut count) = (Vec::new(), 0_u32);
        for shard in Shard::all() {
            for file in self.blobs.files_in(shard).await? {
                count = count.saturating_add(1);
                if cache::keep_reason(self.node, &placement, &self.local_copy(&file, pinned).await?).is_none()
                {
                    cached.push(file);
                }
            }
        }
        Ok((cached, count))
    }

    /// Adds the blob's record to a file. Yields now and then, since it is called for many files in a row.
    async fn local_copy(
        &self,
        file: &StoredFile,
        pinned: &BTreeSet<Digest>,
    ) -> Result<LocalCopy, RegistryError> {
        tokio::task::consume_budget().await;
        Ok(LocalCopy {
            digest: file.digest,
            generation: file.generation,
            bytes: file.size,
            last_use_ms: file.last_use_ms,
            record: state::blob::blob(&self.metadata.read_local()?, &file.digest)?,
            is_pinned: pinned.contains(&file.digest),
        })
    }

    /// Deletes those of `files` that the plan chooses. The plan uses state that is newer than the list of files.
    async fn evict(
        &self,
        files: &[StoredFile],
        limit_bytes: u64,
        needed_bytes: u64,
        pinned: &BTreeSet<Digest>,
    ) -> Result<(), RegistryError> {
        let placement = PlacementNodes::read(&self.metadata.read().await?)?;
        let mut copies = Vec::with_capacity(files.len());
        for file in files {
            copies.push(self.local_copy(file, pinned).await?);
        }
        let input = EvictionInput {
            node: self.node,
            placement: &placement,
            copies: &copies,
            limit_bytes,
            needed_bytes,
        };
        let plan = cache::plan_eviction(&input);
        let mut remaining_bytes = plan.cache_bytes;
        for (index, reason) in plan.evictions {
            let Some(file) = files.get(index) else { continue };
            if self.blobs.evict(file).await? {
                remaining_bytes -= file.size;
                tracing::debug!(digest = %file.digest, size_bytes = file.size, %reason, "cached copy removed");
            }
        }
        self.blobs.metrics().cache_bytes.store(remaining_bytes, Ordering::Relaxed);
        Ok(())
    }
}
