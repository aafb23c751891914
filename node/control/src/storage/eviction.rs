//! Limits the blob cache: copies that this node fetched for its clients and need not keep. Deletes some of them when
//! the cache exceeds its limit or the disk gets full. `cluster_core::plan::cache` chooses them.
//!
//! The job finds the cached copies by listing all files now and then, and adds each new copy as it arrives.
//!
//! A copy is deleted only if the blob has all its required copies without it. The state for this check is read with a
//! linearizable read after the files were listed, so an edge without contact deletes nothing. If the repair job counts
//! on a copy at the same moment, it finds the file missing and reports that.

mod index;
mod keepers;
mod release;
mod schedule;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use blobs::{BlobStore, Shard, StoredFile};
use cluster::{DroppedBlob, Metadata, StateChanges};
use cluster_core::plan::cache::{self, EvictionInput, LocalCopy};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use copies::bucket::HomeBucket;
use copies::deltas::Deltas;
use copies::exchange::Holders;
use futures::{StreamExt as _, stream};
use macros::boxed;
use proto::digest::Digest;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::outbox::Outbox;
use store::prefetch::PinnedBlobsCache;
use store::{RegistryError, Store};
use tokio::sync::broadcast::Receiver;

use self::index::{CacheIndex, CopyKey};
use self::keepers::Keepers;
use self::release::Releases;

/// Time between checks of the free disk space and of new copies while blobs are written. Writes between two checks must
/// fit into the headroom, the disk space that is kept free.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Longest wait for a write or a change of the state. Other programs fill the disk too, and prefetch rules release copies.
const MAX_IDLE_TIME: Duration = Duration::from_secs(2);
/// Delay after a failure, such as one without contact to the cluster.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Time after which a cache that the bucket has kept above its limit is tried again.
const BUCKET_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Copies whose objects in the bucket are checked at the same time.
const MAX_CONCURRENT_RELEASES: usize = 16;
/// Time without use after which a partial copy gives way. Each read of a range from the bucket leaves one.
const PARTIAL_COPY_IDLE_TIME: Duration = Duration::from_secs(5);

pub struct CacheEviction {
    node: NodeId,
    metadata: Metadata,
    changes: StateChanges,
    blobs: BlobStore,
    deltas: Deltas,
    bucket: Arc<HomeBucket>,
    releases: Releases,
    keepers: Keepers,
    /// Maximum size in bytes, by default [`cache::default_limit`].
    limit: Option<u64>,
    pins: PinnedBlobsCache,
    outbox: Option<Outbox>,
    drops: Receiver<Arc<DroppedBlob>>,
    /// `None`: the files were not listed yet.
    cache: Option<CacheState>,
}

/// State of the job between two rounds.
struct CacheState {
    index: CacheIndex,
    /// Last listing of all files.
    scan: LastRun,
    /// Nodes that can be homes of blobs, and the version of the layout that they were read from.
    placement: PlacementNodes,
    layout_version: Option<u64>,
    /// Whether `index` may lack cached copies.
    is_incomplete: bool,
    eviction: Option<LastEviction>,
}

#[derive(Clone, Copy)]
struct LastRun {
    started: Instant,
    duration: Duration,
}

impl LastRun {
    fn since(started: Instant) -> Self {
        Self { started, duration: started.elapsed() }
    }

    fn is_due(self, has_changed: bool) -> bool {
        schedule::is_due(self.started.elapsed(), self.duration, has_changed)
    }
}

/// Result of the last eviction. Prefetched copies can keep the cache above its limit, and another eviction is useless
/// until one of these fields changes.
struct LastEviction {
    run: LastRun,
    remaining_bytes: u64,
    /// Blobs that prefetch rules kept on this node.
    pinned: Arc<BTreeSet<Digest>>,
}

impl PeriodicTask for CacheEviction {
    const NAME: &'static str = "cache_eviction";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        MIN_INTERVAL
    }

    #[boxed]
    async fn wait_for_work(&mut self) {
        tokio::select! {
            () = self.blobs.wait_for_space_use() => {}
            () = self.changes.next() => {}
            () = tokio::time::sleep(MAX_IDLE_TIME) => {}
        }
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let mut cache = self.cache.take();
        let result = self.update(&mut cache).await;
        self.cache = cache;
        Ok(result?)
    }
}

impl CacheEviction {
    pub fn new(node: NodeId, store: &Store, limit: Option<u64>, pins: PinnedBlobsCache) -> Self {
        let (copies, outbox) = (store.copies().clone(), store.outbox().cloned());
        let Holders { metadata, deltas, bucket, .. } = copies.fetches.connect().clone();
        let releases = Releases::new(node, metadata.clone(), bucket.clone());
        let (blobs, keepers) = (copies.blobs.clone(), Keepers::new(copies));
        let (changes, drops) = (metadata.changes(), metadata.dropped_blobs());
        Self {
            node,
            metadata,
            changes,
            blobs,
            deltas,
            bucket,
            releases,
            keepers,
            limit,
            pins,
            outbox,
            drops,
            cache: None,
        }
    }

    /// Updates the size of the cache, and deletes copies if necessary.
    async fn update(&mut self, cache: &mut Option<CacheState>) -> Result<(), RegistryError> {
        let cache = match cache {
            Some(cache) if !cache.scan.is_due(cache.is_incomplete) => cache,
            _ => cache.insert(self.scan().await?),
        };
        // Drops that this misses are noticed by the next eviction or listing.
        while let Ok(blob) = self.drops.try_recv() {
            cache.index.remove(&blob);
        }
        self.add_new_copies(cache).await?;
        self.blobs.set_leaving_bytes(if self.bucket.is_trusted() && self.bucket.failure().is_none() {
            cache.index.leaving_bytes()
        } else {
            0
        });
        self.blobs.set_cache_bytes(cache.index.bytes() + self.deltas.cached_bytes());
        self.evict_if_needed(cache).await?;
        self.blobs.set_cache_bytes(cache.index.bytes() + self.deltas.cached_bytes());
        Ok(())
    }

    /// Lists all files. Holds one shard at a time, because a node may have millions of files that it must keep.
    async fn scan(&self) -> Result<CacheState, RegistryError> {
        let (started, mut index) = (Instant::now(), CacheIndex::default());
        let layout_version = self.layout_version()?;
        let placement = PlacementNodes::read(&self.metadata.read().await?)?;
        // The listing finds these copies too.
        self.blobs.take_received_copies();
        for shard in Shard::all() {
            for file in self.blobs.files_in(shard).await? {
                self.add_copy(&mut index, &placement, (file.digest, file.generation), file.size).await?;
            }
        }
        let scan = LastRun::since(started);
        Ok(CacheState { index, scan, placement, layout_version, is_incomplete: false, eviction: None })
    }

    /// Adds the copies that have arrived, and some that could not be evicted earlier.
    async fn add_new_copies(&self, cache: &mut CacheState) -> Result<(), RegistryError> {
        let layout_version = self.layout_version()?;
        if layout_version != cache.layout_version {
            // The version also rises when an edge joins, which changes no homes.
            let placement = PlacementNodes::read(&self.metadata.read_local()?)?;
            cache.is_incomplete |= placement != cache.placement;
            (cache.placement, cache.layout_version) = (placement, layout_version);
        }
        let received = self.blobs.take_received_copies();
        cache.is_incomplete |= received.is_none();
        let received = received.into_iter().flatten().map(|copy| ((copy.digest, copy.generation), copy.size));
        for (key, size) in cache.index.take_undecided().into_iter().chain(received) {
            self.add_copy(&mut cache.index, &cache.placement, key, size).await?;
        }
        Ok(())
    }

    async fn add_copy(
        &self,
        index: &mut CacheIndex,
        placement: &PlacementNodes,
        key @ (digest, generation): CopyKey,
        size: u64,
    ) -> Result<(), RegistryError> {
        let record = self.record(&digest).await?;
        let reason = cache::keep_reason(self.node, placement, &digest, generation, record.as_ref());
        index.insert(key, size, reason);
        Ok(())
    }

    async fn evict_if_needed(&self, cache: &mut CacheState) -> Result<(), RegistryError> {
        // Deltas go first: they can be computed again without a link.
        let is_short = self.blobs.metrics().shortage_bytes.load(Ordering::Relaxed) > 0;
        if self.deltas.cached_bytes() > 0 && (is_short || self.blobs.volume_space().await?.is_nearly_full()) {
            self.deltas.evict_all();
        }
        let is_of_bucket = cache.placement.has_active_bucket() && !self.releases.is_edge();
        if is_of_bucket && is_short {
            self.blobs.expire_incoming(PARTIAL_COPY_IDLE_TIME).await?;
        }
        // The prefetch job has not run yet, so the copies that must stay are unknown.
        let Some(pinned) = self.pins.get().map(|pinned| pinned.digests.clone()) else { return Ok(()) };
        let cache_bytes = cache.index.bytes();
        let shortage = self.blobs.metrics().shortage_bytes.swap(0, Ordering::Relaxed);
        // A listing may find more copies that can go.
        cache.is_incomplete |= shortage > cache_bytes;
        if cache_bytes == 0 {
            return Ok(());
        }
        let space = self.blobs.volume_space().await?;
        let limit_bytes =
            self.limit.unwrap_or(cache::default_limit(space.size, space.free, cache_bytes, is_of_bucket));
        let needed_bytes = |cache_bytes| schedule::needed_bytes(&space, shortage, cache_bytes);
        let may_shrink = |last: &LastEviction| {
            let may_have_waited = is_of_bucket && last.run.started.elapsed() >= BUCKET_RETRY_DELAY;
            last.run.is_due(may_have_waited || last.remaining_bytes != cache_bytes || last.pinned != pinned)
        };
        if needed_bytes(cache_bytes) > 0
            || (cache_bytes > limit_bytes && cache.eviction.as_ref().is_none_or(may_shrink))
        {
            let started = Instant::now();
            let waited = self.evict(&mut cache.index, limit_bytes, needed_bytes, &pinned).await?;
            // The pause until the next eviction is a multiple of the work, which a stalled bucket does not add to.
            let run = LastRun::since(started + waited);
            cache.eviction = Some(LastEviction { run, remaining_bytes: cache.index.bytes(), pinned });
        }
        Ok(())
    }

    /// Deletes the cached copies that the plan chooses. The plan uses state that is newer than the list of files.
    /// `needed_bytes` returns the bytes to free for pushes, given the size of the cache.
    ///
    /// Returns the time spent waiting for the bucket and other nodes.
    async fn evict(
        &self,
        index: &mut CacheIndex,
        limit_bytes: u64,
        needed_bytes: impl FnOnce(u64) -> u64,
        pinned: &BTreeSet<Digest>,
    ) -> Result<Duration, RegistryError> {
        let keys = index.cached_copies();
        let files = self.blobs.files_of(&keys).await?;
        let placement = PlacementNodes::read(&self.metadata.read().await?)?;
        // Other jobs may have deleted files, or the copies may be needed by now.
        keys.iter().for_each(|key| index.remove(key));
        let mut copies = Vec::with_capacity(files.len());
        for file in &files {
            let (record, uses) = (self.record(&file.digest).await?, &self.bucket.uses);
            let mut copy = LocalCopy {
                digest: file.digest,
                generation: file.generation,
                bytes: file.size,
                last_use_ms: if uses.download(&file.digest).is_for_job { 0 } else { file.last_use_ms },
                is_pinned: pinned.contains(&file.digest) || uses.is_held(&file.digest),
                is_bucket_in_doubt: self.releases.is_in_doubt(&file.digest, record.as_ref()),
                record,
            };
            // Other copies go first.
            copy.is_pinned |= self.keepers.has_failed(&copy);
            copy.is_pinned |=
                self.outbox.as_ref().is_some_and(|outbox| outbox.has_copy(&file.digest, file.generation));
            index.insert((file.digest, file.generation), file.size, copy.keep_reason(self.node, &placement));
            copies.push(copy);
        }
        let input = EvictionInput {
            node: self.node,
            placement: &placement,
            copies: &copies,
            limit_bytes,
            needed_bytes: needed_bytes(index.bytes()),
        };
        let (before, evictions) = (index.bytes(), cache::plan_eviction(&input).evictions);
        let waited = self.delete(index, (&files, &copies), evictions).await?;
        let started = Instant::now();
        if placement.has_active_bucket() && before - index.bytes() < input.needed_bytes {
            self.keepers.search(&copies, &placement).await;
        }
        Ok(waited + started.elapsed())
    }

    /// Deletes the copies at these positions, if they can be released. Returns the time spent waiting for that.
    async fn delete(
        &self,
        index: &mut CacheIndex,
        (files, copies): (&[StoredFile], &[LocalCopy]),
        evictions: Vec<(usize, cache::Reason)>,
    ) -> Result<Duration, RegistryError> {
        let releases = stream::iter(evictions).map(|(position, reason)| async move {
            let copy = &copies[position];
            if copy.is_bucket_in_doubt && !self.keepers.confirm(copy).await {
                return (position, reason, Ok(false));
            }
            (position, reason, self.releases.release(copy).await)
        });
        let (mut releases, mut refusals) = (releases.buffer_unordered(MAX_CONCURRENT_RELEASES), 0);
        let mut waited = Duration::ZERO;
        // Many refusals are an outage, for which the next plan allows.
        while refusals < MAX_CONCURRENT_RELEASES {
            let started = Instant::now();
            let Some((position, reason, is_released)) = releases.next().await else { break };
            waited += started.elapsed();
            let file = &files[position];
            if !is_released? {
                refusals += 1;
            } else if self.blobs.evict(file).await? {
                index.remove(&(file.digest, file.generation));
                self.bucket.uses.evicted(&file.digest);
                tracing::debug!(digest = %file.digest, size_bytes = file.size, %reason, "cached copy removed");
            }
        }
        Ok(waited)
    }

    /// Reads a blob's record. Yields now and then, since it is called for many files in a row.
    async fn record(&self, digest: &Digest) -> Result<Option<BlobRecord>, RegistryError> {
        tokio::task::consume_budget().await;
        Ok(state::blob::blob(&self.metadata.read_local()?, digest)?)
    }

    /// Returns the version of the layout, which rises when the homes of blobs may have changed.
    fn layout_version(&self) -> Result<Option<u64>, RegistryError> {
        Ok(state::node::layout(&self.metadata.read_local()?)?.map(|layout| layout.version))
    }
}
