//! Tracks how much of the log is on disk.
//!
//! A leader sends an entry to the others while its own disk still writes it, as Raft allows (Ongaro's thesis, 10.2.1).
//! But openraft counts the leader's copy at once. So everything that follows from a commit waits here for the disk: to
//! apply the entry, to answer its proposer and to tell other nodes of the commit.

use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::super::blocking::blocking;
use super::super::error::StorageError;
use super::super::raft_types::LogId;
use super::super::type_config::TypeConfig;
use super::LogStore;
use super::segments::Segments;

/// Number of bytes of the log that are on disk, counted from the start of the process. `None`: a sync failed.
type SyncedBytes = Option<u64>;

/// Longest time until the index of the last committed entry is synced. Most of the time, another sync comes earlier.
const MAX_SYNC_DELAY: Duration = Duration::from_secs(1);
/// A disk counts as stuck when writing the log takes this long. Proposals time out earlier.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Syncs the log on request, one sync at a time.
#[derive(Debug)]
pub(super) struct Syncer {
    shared: Arc<SyncState>,
    task: OnceLock<AbortOnDropHandle<()>>,
}

/// State that the [`Syncer`] and its task share.
struct SyncState {
    synced: watch::Sender<SyncedBytes>,
    requests: Notify,
    /// Requests for a sync within [`MAX_SYNC_DELAY`].
    delayed_requests: Notify,
    /// Start of the current sync, if there is one.
    sync_start: Mutex<Option<Instant>>,
    /// Appends that wait for the next sync to begin and end.
    callbacks: Mutex<Vec<IOFlushed<TypeConfig>>>,
}

impl fmt::Debug for SyncState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncState").finish_non_exhaustive()
    }
}

impl Syncer {
    pub(super) fn new() -> Self {
        let (requests, delayed_requests, sync_start, callbacks, task) = Default::default();
        let synced = watch::Sender::new(Some(0));
        Self {
            shared: Arc::new(SyncState { synced, requests, delayed_requests, sync_start, callbacks }),
            task,
        }
    }

    pub(super) fn publish(&self, result: &Result<u64, StorageError>) {
        self.shared.publish(result);
    }

    /// Passes the result of the next sync to `callback`. The caller requests that sync.
    pub(super) fn report_next_sync(&self, callback: IOFlushed<TypeConfig>) {
        self.shared.callbacks.lock().push(callback);
    }

    /// Starts a sync of everything that was appended. Must be called inside a runtime.
    pub(super) fn request_sync(&self, segments: &Arc<Segments>) {
        self.start_task(segments);
        self.shared.requests.notify_one();
    }

    /// Requests a sync within [`MAX_SYNC_DELAY`]. Must be called inside a runtime.
    pub(super) fn request_delayed_sync(&self, segments: &Arc<Segments>) {
        self.start_task(segments);
        self.shared.delayed_requests.notify_one();
    }

    fn start_task(&self, segments: &Arc<Segments>) {
        self.task.get_or_init(|| {
            let (shared, segments) = (Arc::clone(&self.shared), Arc::clone(segments));
            AbortOnDropHandle::new(tokio::spawn(async move { shared.run(segments).await }))
        });
    }
}

impl SyncState {
    async fn run(&self, segments: Arc<Segments>) {
        loop {
            let delayed_request = async {
                self.delayed_requests.notified().await;
                tokio::time::sleep(MAX_SYNC_DELAY).await;
            };
            tokio::select! {
                () = self.requests.notified() => {}
                () = delayed_request => {}
            }
            let (segments, path) = (Arc::clone(&segments), segments.dir.clone());
            *self.sync_start.lock() = Some(Instant::now());
            let callbacks = std::mem::take(&mut *self.callbacks.lock());
            let result = blocking(path, move || segments.sync()).await;
            *self.sync_start.lock() = None;
            self.publish(&result);
            let result = result.map(drop).map_err(Arc::new);
            for callback in callbacks {
                callback.io_completed(result.clone().map_err(io::Error::other));
            }
        }
    }

    fn publish(&self, result: &Result<u64, StorageError>) {
        self.synced.send_modify(|synced| match (result, *synced) {
            (Ok(bytes), Some(earlier)) => *synced = Some(earlier.max(*bytes)),
            (Err(error), Some(_)) => {
                tracing::error!(error = %error, "could not sync the log");
                *synced = None;
            }
            (_, None) => {}
        });
    }
}

impl LogStore {
    /// Waits until the entries up to `index` are on disk. Cancel safe.
    ///
    /// # Errors
    /// A sync failed. Entries that are not on disk yet will never be.
    pub(crate) async fn wait_until_on_disk(&self, index: u64) -> Result<(), StorageError> {
        // A missing entry was purged, so it was applied and is on disk.
        let Some(end) = self.table.lock().location(index).map(|location| location.end) else { return Ok(()) };
        let mut synced = self.syncer.shared.synced.subscribe();
        let broken = || StorageError::Broken { path: self.path() };
        let synced = synced.wait_for(|synced| synced.is_none_or(|synced| synced >= end)).await;
        synced.ok().and_then(|synced| *synced).map(drop).ok_or_else(broken)
    }

    /// Whether the current sync has taken [`DISK_TIMEOUT`].
    pub(crate) fn is_stuck(&self) -> bool {
        self.syncer.shared.sync_start.lock().is_some_and(|start| start.elapsed() >= DISK_TIMEOUT)
    }

    /// Returns `committed`, or the last entry before it that is on disk. An entry of an earlier leader counts as
    /// committed only together with a later entry of this leader (Raft paper, 5.4.2). Without such an entry on disk,
    /// returns `None`.
    pub(crate) fn committed_on_disk(&self, committed: Option<LogId>) -> Option<LogId> {
        let synced = (*self.syncer.shared.synced.borrow()).unwrap_or_default();
        let last = self.table.lock().last_synced(synced);
        if committed <= last {
            return committed;
        }
        last.filter(|last| committed.is_some_and(|committed| committed.leader_id == last.leader_id))
    }
}
