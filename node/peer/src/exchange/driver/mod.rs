//! Runs fetches: passes received leaves to the sink and to waiting readers.
//!
//! Owns the running fetches with their tasks and streams. Callers that want the same blob share one fetch. All
//! decisions are made by the session, which gets events from here. Only leaves that the sink has checked reach a
//! reader. Each running request needs the memory of two leaves: one being received and one being stored. Up to
//! [`MAX_WAITING_LEAVES`] more wait for readers.

mod delta_task;
mod error;
mod feed;
mod fetch;
mod interface;
mod memory_gauge;
mod origins;
mod reader;
mod readers;
mod request_task;
mod run;
mod streams;
mod uplink;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::bandwidth_limits::BandwidthLimits;
use super::quarantine::Quarantine;
use super::session::PeerLocality;

pub use error::{FetchError, SinkError};
pub use feed::{Feed, Producer};
pub use fetch::{Fetch, FetchProgress};
use fetch::{FetchGuard, FetchManager, FetchState};
pub use interface::{Connect, PieceCheck, Sink};
pub use origins::Origin;
use origins::Origins;
pub use reader::Reader;
use readers::MAX_WAITING_LEAVES;
pub use run::GiveUp;
use streams::Streams;

/// All fetches of this node. Clones share them.
#[derive(Clone)]
pub struct Fetches<C: Connect, S: Sink> {
    manager: Arc<FetchManager<C, S>>,
    producer: Option<Arc<dyn Producer<C, S>>>,
    is_awaited: bool,
}

impl<C: Connect, S: Sink> Fetches<C, S> {
    /// `node` is this node. It determines the order in which pieces are requested, so that nodes start with different
    /// pieces.
    pub fn new(node: NodeId, connect: C, bandwidth: Arc<BandwidthLimits>) -> Self {
        let manager = FetchManager {
            node,
            connect,
            streams: Streams::default(),
            uplink: uplink::Uplink::default(),
            running: Mutex::default(),
            quarantine: Quarantine::default(),
            bandwidth,
            received: Default::default(),
            uplink_bytes: Default::default(),
            origins: Origins::default(),
            leaf_slots: Arc::new(Semaphore::new(MAX_WAITING_LEAVES)),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        };
        Self { manager: Arc::new(manager), producer: None, is_awaited: false }
    }

    #[must_use]
    pub fn with_producer(self, producer: Arc<dyn Producer<C, S>>) -> Self {
        Self { producer: Some(producer), ..self }
    }

    /// Returns a handle for blobs that a client waits for. Such blobs may be fetched from other regions even while
    /// other blobs may not ([`super::CrossRegionPolicy`]).
    pub fn with_priority(&self) -> Self {
        Self { manager: Arc::clone(&self.manager), producer: self.producer.clone(), is_awaited: true }
    }

    /// Fetches `blob` into `sink`, or joins a running fetch of it and drops `sink` unused. Needs a tokio runtime and
    /// returns at once.
    pub fn fetch(&self, blob: BlobCopy, sink: S) -> Fetch<S> {
        let key = (blob.digest, blob.generation);
        let mut running = self.manager.running.lock();
        if let Some(guard) =
            running.get(&key).and_then(Weak::upgrade).filter(|guard| guard.state.is_fetching(&blob))
        {
            guard.state.is_awaited.fetch_or(self.is_awaited, Ordering::Relaxed);
            return Fetch { guard };
        }
        running.retain(|_, fetch| fetch.strong_count() > 0);
        self.manager.origins.begin(blob.digest, sink.leaves().is_empty());
        let state = Arc::new(FetchState::new(blob, self.is_awaited, sink, self.manager.stop.child_token()));
        let _stop = state.stop.clone().drop_guard();
        let guard = Arc::new(FetchGuard { state: Arc::clone(&state), _stop });
        running.insert(key, Arc::downgrade(&guard));
        drop(running);
        self.manager.tasks.spawn(Arc::clone(&state).free_unread_leaves());
        self.manager.tasks.spawn(feed::run(state, Arc::clone(&self.manager), self.producer.clone()));
        Fetch { guard }
    }

    /// Returns the access to other nodes that the fetches use.
    pub fn connect(&self) -> &C {
        &self.manager.connect
    }

    /// Whether a reader is waiting for bytes. Work that can wait should then not start.
    pub fn has_readers(&self) -> bool {
        let has_reader = |guard: Arc<FetchGuard<S>>| {
            guard.state.is_running() && !guard.state.readers.lock().needed().is_empty()
        };
        self.manager.running.lock().values().filter_map(Weak::upgrade).any(has_reader)
    }

    /// Returns the progress of up to `limit` running fetches.
    pub fn progress(&self, limit: usize) -> Vec<FetchProgress> {
        let running = self.manager.running.lock();
        let guards = running.values().filter_map(Weak::upgrade).filter(|guard| guard.state.is_running());
        guards.take(limit).map(|guard| guard.state.progress()).collect()
    }

    /// Returns the time since a running fetch last made progress, or waited behind others that did.
    pub fn idle_time(&self, digest: Digest, generation: UploadId) -> Option<Duration> {
        let guard = self.manager.running.lock().get(&(digest, generation))?.upgrade()?;
        Some(guard.state.active_at.lock().elapsed())
    }

    /// Counts bytes of a blob that came with a request, and waits until the rate limit allows them.
    pub async fn count_received(&self, locality: PeerLocality, bytes: u64) {
        self.manager.count_received(locality, false, bytes);
        self.manager.bandwidth.received[locality as usize].take(bytes).await;
    }

    /// Returns which nodes sent a blob when it was last fetched. Empty if many other blobs were fetched since, or this
    /// node has restarted.
    pub fn origins(&self, digest: &Digest) -> Vec<Origin> {
        self.manager.origins.of(digest)
    }

    /// Returns how often a holder was quarantined. After three wrong pieces it gets no requests for ten minutes.
    pub fn quarantines_total(&self) -> u64 {
        self.manager.quarantine.started_total.get()
    }

    /// Returns how many holders are quarantined now.
    pub fn quarantined(&self) -> usize {
        self.manager.quarantine.count_quarantined(Instant::now())
    }

    /// Returns the bytes of piece lists, leaves and deltas that nodes of this locality sent, correct or not.
    pub fn received_bytes(&self, locality: PeerLocality) -> u64 {
        self.manager.received[locality as usize].get()
    }

    /// Returns the part of these bytes that came over the uplink.
    pub fn uplink_bytes(&self) -> u64 {
        self.manager.uplink_bytes.get()
    }

    /// Stops all fetches and waits for their tasks. Returns false if some still run after `timeout`. Cancel safe: the
    /// fetches stop in any case.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.manager.stop.cancel();
        self.manager.tasks.close();
        tokio::time::timeout(timeout, self.manager.tasks.wait()).await.is_ok()
    }
}
