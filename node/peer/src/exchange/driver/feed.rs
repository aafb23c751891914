//! The task of one fetch. Its leaves come from other nodes, unless a [`Producer`] has a further source.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use proto::blob::BlobCopy;

use super::error::{FetchError, SinkError};
use super::fetch::{FetchGuard, FetchManager, FetchState};
use super::interface::{Connect, PieceCheck, Sink};
use super::run::{GiveUp, receive};
use crate::exchange::codec::MAX_BLOB_SIZE;
use crate::exchange::piece_layout::LeafSet;
use crate::exchange::session::PeerLocality;

/// Chooses between other nodes and a source outside the cluster.
pub trait Producer<C: Connect, S: Sink>: Send + Sync {
    /// Stores all missing leaves. Must be cancel safe.
    fn produce<'a>(&'a self, feed: &'a Feed<C, S>) -> BoxFuture<'a, Result<(), FetchError>>;
}

/// The side of a running fetch that stores leaves.
pub struct Feed<C: Connect, S: Sink> {
    state: Arc<FetchState<S>>,
    manager: Arc<FetchManager<C, S>>,
}

impl<C: Connect, S: Sink> Feed<C, S> {
    pub fn blob(&self) -> &BlobCopy {
        &self.state.blob
    }

    pub fn sink(&self) -> &S {
        &self.state.sink
    }

    pub fn stored(&self) -> LeafSet {
        self.state.stored.lock().clone()
    }

    /// Returns the leaf that each reader needs next, the newest reader first.
    pub fn reader_positions(&self) -> Vec<u64> {
        self.state.readers.lock().needed().values().rev().map(|needed| needed.start).collect()
    }

    /// Whether the traffic budget allows it for this fetch.
    pub fn may_ask_other_regions(&self) -> bool {
        self.manager.bandwidth.may_request_from(PeerLocality::OtherRegion, self.state.is_awaited())
    }

    /// Fetches the missing leaves from other nodes. Cancel safe.
    pub async fn ask_nodes(&self, give_up: GiveUp) -> Result<(), FetchError> {
        // An earlier session may have taken the notification.
        if !self.state.readers.lock().needed().is_empty() {
            self.state.readers_moved.notify_one();
        }
        receive(&self.state, &self.manager, give_up).await
    }

    /// Passes a leaf to the sink and, if it is correct, to the readers.
    pub async fn put_leaf(&self, index: u64, leaf: Bytes) -> Result<PieceCheck, SinkError> {
        self.state.store_leaf(index, leaf, &self.manager.leaf_slots).await
    }
}

/// Runs a fetch to its end and publishes the outcome. Dropping the future stops it; the sink keeps its leaves.
pub(super) async fn run<C: Connect, S: Sink>(
    state: Arc<FetchState<S>>,
    manager: Arc<FetchManager<C, S>>,
    producer: Option<Arc<dyn Producer<C, S>>>,
) {
    let outcome = receive_and_finish(&state, &manager, producer).await;
    let outcome = outcome.map_err(|error| match error {
        FetchError::Failed(_)
            if !manager.bandwidth.may_request_from(PeerLocality::OtherRegion, state.is_awaited()) =>
        {
            FetchError::Budget
        }
        error => error,
    });
    if let Err(error) = &outcome {
        tracing::debug!(digest = %state.blob.digest, %error, "fetching a blob failed");
    }
    state.outcome.send_replace(Some(outcome));
    let is_running = |guard: Arc<FetchGuard<S>>| guard.state.is_running();
    if !manager.running.lock().values().filter_map(Weak::upgrade).any(is_running) {
        // Idle streams would keep unused connections open.
        manager.streams.close_all();
    }
}

async fn receive_and_finish<C: Connect, S: Sink>(
    state: &Arc<FetchState<S>>,
    manager: &Arc<FetchManager<C, S>>,
    producer: Option<Arc<dyn Producer<C, S>>>,
) -> Result<(), FetchError> {
    if state.blob.size > MAX_BLOB_SIZE {
        return Err(FetchError::TooLarge);
    }
    let receiving = async {
        match producer {
            Some(producer) => {
                producer.produce(&Feed { state: Arc::clone(state), manager: Arc::clone(manager) }).await
            }
            None => receive(state, manager, GiveUp::WhenStarved).await,
        }
    };
    match state.stop.run_until_cancelled(receiving).await {
        Some(received) => received?,
        // A reader can get the last leaf and drop its handle before the session learns of that leaf.
        None if state.stored.lock().is_full() => {}
        None => return Err(FetchError::Stopped),
    }
    Ok(state.sink.finish().await?)
}
