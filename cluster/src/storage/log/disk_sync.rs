//! Syncs the log in the background, and reports each sync to the appends that it covers.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::super::blocking::blocking;
use super::super::type_config::TypeConfig;
use super::LogStore;
use super::segments::Segments;

/// Longest time until a record that nobody waits for is synced.
const MAX_SYNC_DELAY: Duration = Duration::from_secs(1);
/// A disk counts as stuck when writing the log takes this long. Proposals time out earlier.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

type Callback = IOFlushed<TypeConfig>;
/// Start of the current sync, if there is one.
type SyncStart = Arc<Mutex<Option<Instant>>>;

#[derive(Debug, Default)]
pub(super) struct Syncer {
    /// The queue stays short, since a node with a stuck disk neither leads nor accepts entries.
    task: OnceLock<(mpsc::UnboundedSender<Callback>, AbortOnDropHandle<()>)>,
    sync_start: SyncStart,
}

impl LogStore {
    /// Syncs everything that was appended: at once for a callback, otherwise within [`MAX_SYNC_DELAY`]. Must be called
    /// inside a runtime.
    pub(super) fn request_sync(&self, callback: Option<Callback>) {
        let (queue, _) = self.syncer.task.get_or_init(|| {
            let (queue, callbacks) = mpsc::unbounded_channel();
            let task = run(Arc::clone(&self.segments), callbacks, Arc::clone(&self.syncer.sync_start));
            (queue, AbortOnDropHandle::new(tokio::spawn(task)))
        });
        if let Some(callback) = callback {
            // Fails only while the runtime stops.
            let _ = queue.send(callback);
        }
    }

    /// Leaves it to the caller to report syncs. Must be called before the first append.
    #[cfg(test)]
    pub(crate) fn hold_syncs(&self) -> mpsc::UnboundedReceiver<Callback> {
        let (queue, callbacks) = mpsc::unbounded_channel();
        self.syncer.task.set((queue, AbortOnDropHandle::new(tokio::spawn(async {})))).unwrap();
        callbacks
    }

    /// Whether the current sync has taken [`DISK_TIMEOUT`].
    pub(crate) fn is_stuck(&self) -> bool {
        self.syncer.sync_start.lock().is_some_and(|start| start.elapsed() >= DISK_TIMEOUT)
    }
}

async fn run(segments: Arc<Segments>, mut queue: mpsc::UnboundedReceiver<Callback>, sync_start: SyncStart) {
    let mut callbacks = Vec::new();
    while tokio::time::timeout(MAX_SYNC_DELAY, queue.recv_many(&mut callbacks, usize::MAX)).await != Ok(0) {
        if callbacks.is_empty() && !segments.needs_sync() {
            continue;
        }
        let (segments, path) = (Arc::clone(&segments), segments.dir.clone());
        *sync_start.lock() = Some(Instant::now());
        let result = blocking(path, move || segments.sync()).await.map_err(Arc::new);
        *sync_start.lock() = None;
        if let Err(error) = &result {
            tracing::error!(%error, "could not sync the log");
        }
        for callback in callbacks.drain(..) {
            callback.io_completed(result.clone().map_err(io::Error::other));
        }
    }
}
