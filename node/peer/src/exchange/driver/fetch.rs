//! The state of running fetches, and the handle of one of them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::error::{FetchError, SinkError};
use super::interface::{Connect, PieceCheck, Sink};
use super::memory_gauge::MemoryGauge;
use super::origins::Origins;
use super::readers::{MAX_WAIT, Readers};
use super::streams::Streams;
use super::uplink::Uplink;
use crate::exchange::bandwidth_limits::BandwidthLimits;
use crate::exchange::piece_layout::{LEAF_SIZE, LeafSet, PieceLayout};
use crate::exchange::quarantine::Quarantine;
use crate::exchange::session::PeerLocality;
use crate::metrics::Counter;

/// Running fetches by digest and generation.
pub(super) type Running<S> = BTreeMap<(Digest, UploadId), Weak<FetchGuard<S>>>;

pub(super) struct FetchManager<C: Connect, S: Sink> {
    pub(super) node: NodeId,
    pub(super) connect: C,
    pub(super) streams: Streams<C::Stream>,
    pub(super) uplink: Uplink,
    pub(super) running: Mutex<Running<S>>,
    pub(super) quarantine: Quarantine,
    pub(super) bandwidth: Arc<BandwidthLimits>,
    /// Bytes of piece lists and leaves that were received, by the sender's locality.
    pub(super) received: [Counter; 3],
    /// The part of them that came over the uplink.
    pub(super) uplink_bytes: Counter,
    pub(super) origins: Origins,
    /// Slots for checked leaves that wait for readers.
    pub(super) leaf_slots: Arc<Semaphore>,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

impl<C: Connect, S: Sink> FetchManager<C, S> {
    pub(super) fn count_received(&self, locality: PeerLocality, is_behind_uplink: bool, bytes: u64) {
        if is_behind_uplink {
            self.uplink_bytes.add(bytes);
        }
        self.received[locality as usize].add(bytes);
    }
}

/// Handle of a running fetch. Clones share it. When the last clone and the last reader are dropped, the fetch stops.
/// Leaves that were received stay in the sink, and a blob with all its leaves is still made durable.
#[derive(Clone)]
pub struct Fetch<S: Sink> {
    pub(super) guard: Arc<FetchGuard<S>>,
}

/// Part of a blob that a running fetch has stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchProgress {
    pub blob: BlobCopy,
    pub stored_bytes: u64,
}

/// Stops the fetch when the last handle is dropped.
pub(super) struct FetchGuard<S> {
    pub(super) state: Arc<FetchState<S>>,
    pub(super) _stop: DropGuard,
}

/// State that a fetch's task shares with its handles.
pub(super) struct FetchState<S> {
    pub(super) blob: BlobCopy,
    pub(super) layout: PieceLayout,
    /// Whether a client waits for the blob.
    pub(super) is_awaited: AtomicBool,
    /// See [`Fetch::is_under_way`].
    pub(super) is_under_way: AtomicBool,
    /// See [`super::Fetches::idle_time`].
    pub(super) active_at: Mutex<Instant>,
    pub(super) sink: S,
    pub(super) stored: Mutex<LeafSet>,
    /// Notified when a leaf or the piece list was stored.
    pub(super) arrived: watch::Sender<()>,
    pub(super) outcome: watch::Sender<Option<Result<(), FetchError>>>,
    pub(super) readers: Mutex<Readers>,
    /// Notified when a reader needs other leaves than before.
    pub(super) readers_moved: Notify,
    pub(super) stop: CancellationToken,
    pub(super) memory: MemoryGauge,
}

impl<S: Sink> Fetch<S> {
    pub fn sink(&self) -> &S {
        &self.guard.state.sink
    }

    /// Whether bytes have arrived from a node that has the blob, perhaps still those of other blobs.
    pub fn is_under_way(&self) -> bool {
        self.guard.state.is_under_way.load(Ordering::Relaxed)
    }

    /// Waits until the blob is durable in the sink. If the fetch fails, all callers get its error. Cancel safe.
    pub async fn done(&self) -> Result<(), FetchError> {
        let mut outcome = self.guard.state.outcome.subscribe();
        let result = outcome.wait_for(Option::is_some).await.map_err(|_| FetchError::Stopped)?;
        result.clone().unwrap_or(Err(FetchError::Stopped))
    }

    #[cfg(test)]
    pub(in crate::exchange) fn stop_token(&self) -> CancellationToken {
        self.guard.state.stop.clone()
    }

    /// Returns the highest number of bytes that were received but not yet stored.
    pub fn peak_memory(&self) -> u64 {
        self.guard.state.memory.peak()
    }
}

impl<S: Sink> FetchState<S> {
    pub(super) fn new(blob: BlobCopy, is_awaited: bool, sink: S, stop: CancellationToken) -> Self {
        Self {
            blob,
            layout: PieceLayout::of(blob.size),
            is_awaited: AtomicBool::new(is_awaited),
            is_under_way: AtomicBool::new(false),
            active_at: Mutex::new(Instant::now()),
            stored: Mutex::new(sink.leaves()),
            sink,
            arrived: watch::channel(()).0,
            outcome: watch::channel(None).0,
            readers: Mutex::default(),
            readers_moved: Notify::new(),
            stop,
            memory: MemoryGauge::default(),
        }
    }

    /// Whether this fetch is running and fetches exactly this blob. A fetch that has ended cannot be joined, because
    /// its blob may have been deleted since.
    pub(super) fn is_fetching(&self, blob: &BlobCopy) -> bool {
        self.blob == *blob && self.is_running() && !self.stop.is_cancelled()
    }

    pub(super) fn is_running(&self) -> bool {
        self.outcome.borrow().is_none()
    }

    pub(super) fn progress(&self) -> FetchProgress {
        let stored_bytes = self.stored.lock().count().saturating_mul(LEAF_SIZE).min(self.blob.size);
        FetchProgress { blob: self.blob, stored_bytes }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }

    pub(super) fn has(&self, leaf: u64) -> bool {
        self.stored.lock().has(leaf)
    }

    /// Passes a leaf to the sink and, if it is correct, to readers. `slots` limit the leaves that wait for readers.
    pub(super) async fn store_leaf(
        &self,
        leaf: u64,
        bytes: Bytes,
        slots: &Arc<Semaphore>,
    ) -> Result<PieceCheck, SinkError> {
        let check = self.sink.put_leaf(leaf, bytes.clone()).await?;
        if check == PieceCheck::Correct {
            self.readers.lock().offer(leaf, bytes, slots);
            self.stored.lock().insert(leaf);
            *self.active_at.lock() = Instant::now();
            self.arrived.send_replace(());
        }
        Ok(check)
    }

    /// Frees leaves that have waited in memory for readers for [`MAX_WAIT`]. Runs until the last handle is dropped,
    /// because readers may continue long after the fetch has ended.
    pub(super) async fn free_unread_leaves(self: Arc<Self>) {
        while timeout(MAX_WAIT, self.stop.cancelled()).await.is_err() {
            self.readers.lock().free_after(MAX_WAIT);
        }
    }
}
