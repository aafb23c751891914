//! Tracks the snapshot that is being sent.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::blocking::blocking;
use super::disk_space::DiskSpace;
use super::error::StorageError;
use super::raft_types::SnapshotMeta;
use super::snapshot::{SnapshotFile, StateSnapshot};
use super::type_config::Snapshot;

/// Idle time after which a snapshot that is being sent is deleted.
const TRANSFER_TTL: Duration = Duration::from_secs(60);

/// The snapshot that is being sent. Meanwhile it is the only snapshot of this node: every receiver gets the same
/// bytes, so an interrupted transfer can continue, and no later entry is purged from the log.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingSnapshot {
    sent: Arc<Mutex<Option<SentSnapshot>>>,
    dir: PathBuf,
    space: DiskSpace,
}

#[derive(Debug)]
struct SentSnapshot {
    meta: SnapshotMeta,
    file: Arc<SnapshotFile>,
    used: Instant,
}

impl OutgoingSnapshot {
    pub(super) fn new(dir: PathBuf, space: DiskSpace) -> Self {
        Self { sent: Arc::default(), dir, space }
    }

    /// Returns the snapshot that is being sent, unless it has been idle for too long.
    pub(super) fn current(&self) -> Option<Snapshot> {
        self.expire();
        let sent = self.sent.lock();
        let sent = sent.as_ref()?;
        let snapshot = StateSnapshot::Sending(Arc::clone(&sent.file));
        Some(Snapshot { meta: sent.meta.clone(), snapshot })
    }

    /// Returns `snapshot` as a file. Creates the file if there is only a view, and keeps it for the next try.
    pub(crate) async fn file(&self, snapshot: Snapshot) -> Result<Arc<SnapshotFile>, StorageError> {
        let reader = match snapshot.snapshot {
            StateSnapshot::Sending(file) => return Ok(file),
            StateSnapshot::Received(file) => return Ok(Arc::new(file)),
            StateSnapshot::Empty => return Err(StorageError::SnapshotDamaged),
            StateSnapshot::View(reader) => reader,
        };
        let (dir, space) = (self.dir.clone(), self.space.clone());
        let write_file = move || StateSnapshot::View(reader).into_file(&dir, &space);
        let file = Arc::new(blocking(self.dir.clone(), write_file).await?);
        *self.sent.lock() =
            Some(SentSnapshot { meta: snapshot.meta, file: Arc::clone(&file), used: Instant::now() });
        Ok(file)
    }

    /// Notes that the snapshot is still being sent.
    pub(crate) fn touch(&self) {
        if let Some(sent) = self.sent.lock().as_mut() {
            sent.used = Instant::now();
        }
    }

    /// Deletes the snapshot. A running transfer continues, but cannot be resumed.
    pub(crate) fn clear(&self) {
        *self.sent.lock() = None;
    }

    /// Deletes the snapshot unless it has an entry after `index`.
    pub(crate) fn clear_up_to(&self, index: Option<u64>) {
        self.sent.lock().take_if(|sent| sent.meta.last_log_id.map(|last| last.index) <= index);
    }

    /// Deletes the snapshot if it has been idle for too long.
    pub(crate) fn expire(&self) {
        self.sent.lock().take_if(|sent| sent.used.elapsed() > TRANSFER_TTL);
    }
}
