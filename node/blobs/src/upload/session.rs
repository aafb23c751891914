//! State of one open upload, and its files.

use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use proto::digest::{Algorithm, Hasher};
use proto::upload::UploadId;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::checksums::ChecksumHasher;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::remove_all;
use crate::path::SessionPaths;
use crate::pieces::PieceHasher;

/// Owner of an upload. Only the same owner finds the upload again. This crate does not interpret `principal` and
/// `repository`. The field names are part of the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UploadOwner {
    /// User who uploads. The number of open uploads is limited for each principal.
    pub principal: String,
    pub repository: String,
    /// Time at which the principal was created. Distinguishes it from a deleted principal of the same name. `None`:
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal_created_ms: Option<u64>,
    /// Time at which the repository was created. `None`: unknown, or it did not exist when the upload began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository_created_ms: Option<u64>,
    /// Number of the newest event when the upload began, if the repository did not exist then. Later events tell
    /// whether it was deleted since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_event: Option<u64>,
}

impl UploadOwner {
    /// Creates an owner whose creation times do not matter.
    pub fn new(principal: impl Into<String>, repository: impl Into<String>) -> Self {
        Self {
            principal: principal.into(),
            repository: repository.into(),
            principal_created_ms: None,
            repository_created_ms: None,
            newest_event: None,
        }
    }

    /// Returns whether `now`, the owner in a later request, may continue an upload that this owner began.
    pub(super) fn is_continued_by(&self, now: &Self) -> bool {
        let is_same = |then: Option<u64>, now: Option<u64>| then.is_none() || then == now;
        (&self.principal, &self.repository) == (&now.principal, &now.repository)
            && is_same(self.principal_created_ms, now.principal_created_ms)
            && is_same(self.repository_created_ms, now.repository_created_ms)
    }
}

/// An open upload as a list shows it.
#[derive(Clone, Debug)]
pub struct OpenUpload {
    pub id: UploadId,
    pub owner: UploadOwner,
    /// Number of received bytes.
    pub bytes: u64,
    /// Time since the last byte arrived.
    pub idle: Duration,
}

pub(crate) struct Session {
    pub(super) id: UploadId,
    pub(super) owner: UploadOwner,
    pub(super) algorithm: Algorithm,
    pub(super) paths: SessionPaths,
    /// Notified when bytes were written, when a request released the upload, and when the upload ended.
    pub(super) changed: Notify,
    /// Locked while the data file is synced; on blocking threads only.
    pub(super) sync_lock: Mutex<()>,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    /// Token of the newest request that holds the claim or waits for it. Cancelled when a newer request arrives, or
    /// when the upload is cancelled.
    superseded: CancellationToken,
    offset: u64,
    /// `None` while claimed, and if this process has not hashed the bytes on disk.
    progress: Option<Progress>,
    /// Time of the last write by this process, or at which it loaded the upload. Measured since the store was opened.
    last_write: Duration,
    /// How long the upload was idle before this process loaded it. Zero after a write.
    idle_before: Duration,
}

impl State {
    fn idle_time(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last_write) + self.idle_before
    }

    fn is_idle(&self, now: Duration, limit: Duration) -> bool {
        self.phase == Phase::Idle && self.idle_time(now) >= limit
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Idle,
    Claimed,
    /// Claimed by a request that finishes the upload. Others wait for the outcome.
    Finishing,
    /// Cancelled while claimed: removed when the claim is dropped.
    Cancelled,
    Ended,
}

/// Hashes of the first `len` bytes.
#[derive(Clone)]
pub(super) struct Progress {
    pub(super) len: u64,
    pub(super) content: Hasher,
    pub(super) pieces: PieceHasher,
    pub(super) checksums: ChecksumHasher,
    /// Start offset of the newest body that was sent without an offset; 0 if there is none.
    pub(super) last_body: u64,
}

impl Progress {
    pub(super) fn new(algorithm: Algorithm) -> Self {
        Self {
            len: 0,
            content: Hasher::new(algorithm),
            pieces: PieceHasher::new(),
            checksums: ChecksumHasher::default(),
            last_body: 0,
        }
    }
}

impl Session {
    /// Creates the state of an upload without bytes.
    pub(super) fn new(disk: &Disk, id: UploadId, owner: UploadOwner, algorithm: Algorithm) -> Self {
        let state = State {
            phase: Phase::Idle,
            superseded: CancellationToken::new(),
            offset: 0,
            progress: Some(Progress::new(algorithm)),
            last_write: disk.clock.now(),
            idle_before: Duration::ZERO,
        };
        let (paths, changed) = (disk.layout.session(id), Notify::new());
        Self { id, owner, algorithm, paths, changed, sync_lock: Mutex::new(()), state: Mutex::new(state) }
    }

    /// Changes a new state to that of an upload to which an earlier process wrote `offset` bytes, the last one `idle`
    /// ago.
    pub(super) fn restored(mut self, offset: u64, idle: Duration) -> Self {
        let state = self.state.get_mut();
        (state.offset, state.progress, state.idle_before) = (offset, None, idle);
        self
    }

    pub(super) fn offset(&self) -> u64 {
        self.state.lock().offset
    }

    /// Records the new length and notifies readers.
    pub(super) fn advance(&self, offset: u64, now: Duration) {
        let mut state = self.state.lock();
        state.offset = offset;
        state.last_write = now;
        state.idle_before = Duration::ZERO;
        drop(state);
        self.changed.notify_waiters();
    }

    /// Whether the upload ended, so that no more bytes will follow.
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Cancelled | Phase::Ended)
    }

    /// Whether the upload was cancelled while claimed.
    pub(super) fn is_cancelled(&self) -> bool {
        self.state.lock().phase == Phase::Cancelled
    }

    /// Claims the upload for one request, and returns the hashes of its bytes if they are known. `phase` is
    /// [`Phase::Claimed`] or [`Phase::Finishing`].
    ///
    /// The newest request wins: `superseded` tells the earlier request to stop waiting for its client, whose connection
    /// may be dead. This function waits until that request has written what it received. Dropping the future is safe.
    pub(super) async fn claim(
        &self,
        superseded: &CancellationToken,
        phase: Phase,
    ) -> Result<Option<Progress>, BlobError> {
        {
            let mut state = self.state.lock();
            std::mem::replace(&mut state.superseded, superseded.clone()).cancel();
            if state.phase == Phase::Idle {
                state.phase = phase;
                return Ok(state.progress.take());
            }
        }
        // Another request may be waiting here, too.
        self.changed.notify_waiters();
        loop {
            let mut changed = pin!(self.changed.notified());
            // Registered before the check, so that no notification is missed.
            changed.as_mut().enable();
            {
                let mut state = self.state.lock();
                match state.phase {
                    Phase::Cancelled | Phase::Ended => return Err(BlobError::UploadUnknown),
                    Phase::Finishing => {}
                    _ if superseded.is_cancelled() => return Err(BlobError::Superseded),
                    Phase::Claimed => {}
                    Phase::Idle => {
                        state.phase = phase;
                        return Ok(state.progress.take());
                    }
                }
            }
            changed.await;
        }
    }

    /// Ends a claim and keeps the hashes for the next one. Returns true if the upload was cancelled in the meantime, so
    /// that the caller must remove its files.
    pub(super) fn release(&self, progress: Option<Progress>) -> bool {
        let mut state = self.state.lock();
        let was_cancelled = state.phase == Phase::Cancelled;
        match state.phase {
            Phase::Claimed | Phase::Finishing => {
                state.phase = Phase::Idle;
                state.progress = progress;
            }
            Phase::Cancelled => state.phase = Phase::Ended,
            Phase::Idle | Phase::Ended => {}
        }
        drop(state);
        self.changed.notify_waiters();
        was_cancelled
    }

    /// Marks the upload as ended after its files were moved or removed.
    pub(super) fn end(&self) {
        self.state.lock().phase = Phase::Ended;
        self.changed.notify_waiters();
    }

    /// Returns how long the upload has received no byte.
    pub(super) fn idle_time(&self, now: Duration) -> Duration {
        self.state.lock().idle_time(now)
    }

    /// Whether no request works on the upload, and it received no byte for `limit`.
    pub(super) fn is_idle(&self, now: Duration, limit: Duration) -> bool {
        self.state.lock().is_idle(now, limit)
    }

    pub(super) fn describe(&self, now: Duration) -> OpenUpload {
        let (bytes, idle) = (self.offset(), self.idle_time(now));
        OpenUpload { id: self.id, owner: self.owner.clone(), bytes, idle }
    }

    /// Ends the upload if it is not claimed and received no byte for `limit`. Returns whether it did.
    pub(super) fn close_if_idle(&self, now: Duration, limit: Duration) -> bool {
        let mut state = self.state.lock();
        let close = state.is_idle(now, limit);
        if close {
            state.phase = Phase::Ended;
            self.changed.notify_waiters();
        }
        close
    }

    /// Ends the upload. Returns true if the caller must remove its files; otherwise the holder of the claim does.
    pub(super) fn close(&self) -> bool {
        let mut state = self.state.lock();
        let removable = state.phase == Phase::Idle;
        state.phase = match state.phase {
            Phase::Idle | Phase::Ended => Phase::Ended,
            Phase::Claimed | Phase::Finishing | Phase::Cancelled => Phase::Cancelled,
        };
        state.superseded.cancel();
        self.changed.notify_waiters();
        removable
    }
}

/// Removes the files of an upload, its description (`.session`) first. After a crash in between, data without a
/// description is deleted, but a description without data would become an open upload again.
pub(super) fn remove_files(paths: &SessionPaths) {
    remove_all(&[&paths.session, &paths.data, &paths.leaves]);
}
