//! Computes, keeps and applies deltas between blobs of this node's store. `delta_plan` decides when a fetch uses one,
//! and `exchange_server` answers the requests of other nodes.

mod bases;
mod blob_file;
mod cache;
mod compute;
mod rebuild;

use std::sync::Arc;

use blobs::{BlobStore, Reader};
use parking_lot::Mutex;
use peer::exchange::Rebuilder;
use prometheus_client::metrics::counter::Counter;
use proto::blob::BlobCopy;
use proto::deltas::{DeltaMode, DeltaSavings};
use tokio::sync::Semaphore;

pub(super) use bases::find_bases;
use cache::DeltaCache;
use rebuild::StoreRebuilder;

/// Number of segments that are applied at once. Each needs about 20 MiB, and a hostile one 70.
const MAX_REBUILDS: usize = 2;
/// Number of deltas that are computed at once, so that a large one does not hold up all others. Each needs up to
/// 250 MiB.
const MAX_COMPUTATIONS: usize = 2;

/// The deltas of this node. Clones share them.
#[derive(Clone)]
pub struct Deltas {
    pub mode: DeltaMode,
    /// Whether bytes from other regions count against a budget.
    pub(super) has_budget: bool,
    pub(super) blobs: BlobStore,
    pub metrics: Arc<DeltaMetrics>,
    cache: Arc<DeltaCache>,
    rebuilds: Arc<Semaphore>,
    computations: Arc<Semaphore>,
}

#[derive(Default)]
pub struct DeltaMetrics {
    savings: Mutex<DeltaSavings>,
    /// Deltas that this node has computed.
    pub computed: Counter,
    /// Layers that this node has compared with bases, none of which resembled them.
    pub unrelated: Counter,
    /// Deltas that this node began to receive, but could not use to their end.
    pub failures: Counter,
}

impl DeltaMetrics {
    pub fn savings(&self) -> DeltaSavings {
        *self.savings.lock()
    }
}

impl Deltas {
    pub fn new(blobs: BlobStore, mode: DeltaMode, has_budget: bool) -> Self {
        Self {
            mode,
            has_budget,
            metrics: Arc::default(),
            cache: Arc::new(DeltaCache::new(blobs.clone())),
            blobs,
            rebuilds: Arc::new(Semaphore::new(MAX_REBUILDS)),
            computations: Arc::new(Semaphore::new(MAX_COMPUTATIONS)),
        }
    }

    /// Returns the size of the deltas that are kept on the disk for other nodes.
    pub fn cached_bytes(&self) -> u64 {
        self.cache.bytes()
    }

    /// Deletes the kept deltas, each as soon as it is not being sent.
    pub fn evict_all(&self) {
        self.cache.clear();
    }

    /// Returns what applies a delta for `blob` to one of `bases`. Being open, they can be read even if they are
    /// evicted. The delta is kept for neighbours, unless the fetch `is_resumed` and so gets only its end.
    pub(super) fn rebuilder(
        &self,
        blob: BlobCopy,
        bases: Vec<Reader>,
        is_resumed: bool,
    ) -> Box<dyn Rebuilder> {
        let offered: Vec<_> = bases.iter().map(|base| base.copy().digest).collect();
        let writer = (!is_resumed).then(|| self.cache.find_or_begin(blob.digest, &offered)?.1).flatten();
        Box::new(StoreRebuilder::new(blob, bases, writer, self.rebuilds.clone(), self.metrics.clone()))
    }
}
