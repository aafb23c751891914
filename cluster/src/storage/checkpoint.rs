//! Hashes the state at a checkpoint, while later entries are applied. [`cluster_core::state_check`] has the rules.

use std::ops::ControlFlow;
use std::sync::Arc;

use cluster_core::state_check::{StateHash, scan_hashed};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::engine::Reader;
use super::error::StorageError;
use super::position::position;

/// View of the state at the newest checkpoint, until it is taken. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    newest: Arc<Mutex<Option<Reader>>>,
    offers: Arc<Notify>,
}

impl Checkpoints {
    pub(super) fn offer(&self, view: Reader) {
        *self.newest.lock() = Some(view);
        self.offers.notify_one();
    }

    /// Waits for a checkpoint. Skips all but the newest one. Cancel safe.
    pub(crate) async fn next(&self) -> Reader {
        loop {
            if let Some(view) = self.newest.lock().take() {
                return view;
            }
            self.offers.notified().await;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointHash {
    pub(crate) index: u64,
    pub(crate) hash: StateHash,
}

impl CheckpointHash {
    /// Hashes `view`. Blocks, for seconds if the state is large. `None`: `stop` was cancelled.
    pub(crate) fn of(view: &Reader, stop: &CancellationToken) -> Result<Option<Self>, StorageError> {
        let mut hasher = blake3::Hasher::new();
        scan_hashed(view, &mut |key, value| {
            for bytes in [key, value] {
                hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
            }
            if stop.is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let hashed = Self { index: position(view)?.index, hash: hasher.finalize().into() };
        Ok((!stop.is_cancelled()).then_some(hashed))
    }
}
