//! Table of the open uploads, their number for each principal, and the results of finished ones. In memory only.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use lru::LruCache;
use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::sync::Semaphore;

use super::session::{Session, UploadOwner, remove_files};
use crate::disk::Disk;
use crate::error::BlobError;

/// Number of finished uploads whose results are kept.
const FINISHED_CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");

/// Number of appends that may use large buffers at the same time. Each takes about 3 MiB of memory.
const MAX_LARGE_APPENDS: usize = 4;

/// Shortest idle time after which an upload may be ended to free disk space, or because its principal has too many open
/// uploads. Clients that are pushing pause for less time between two requests.
pub(super) const MIN_ABANDONED_TIME: Duration = Duration::from_secs(2);

/// Like [`MIN_ABANDONED_TIME`], for uploads whose id is a UUID: those of Amazon ECR's API. Its requests name the upload
/// in the body, which is read completely before any of it is written. A part of 20 MiB may take minutes.
const MIN_ABANDONED_TIME_OF_PARTS: Duration = Duration::from_secs(3600);

/// All uploads of this node.
pub(crate) struct Uploads {
    pub(super) disk: Arc<Disk>,
    /// This node, which is part of every id.
    pub(super) node: NodeId,
    /// Maximum number of open uploads for each principal.
    per_principal: usize,
    table: Mutex<Table>,
    /// One permit for each append that may use large buffers.
    pub(super) large_buffers: Semaphore,
}

struct Table {
    open: HashMap<UploadId, Arc<Session>>,
    /// Number of open uploads of each principal.
    principals: HashMap<String, usize>,
    finished: LruCache<UploadId, (UploadOwner, BlobCopy)>,
}

impl Uploads {
    pub(super) fn new(disk: &Arc<Disk>, node: NodeId, per_principal: usize, sessions: Vec<Session>) -> Self {
        let table = Table {
            open: HashMap::new(),
            principals: HashMap::new(),
            finished: LruCache::sparse(FINISHED_CAPACITY),
        };
        let large_buffers = Semaphore::new(MAX_LARGE_APPENDS);
        let uploads =
            Self { disk: Arc::clone(disk), node, per_principal, table: Mutex::new(table), large_buffers };
        for session in sessions {
            uploads.table.lock().add(Arc::new(session));
        }
        uploads
    }

    /// Adds an upload unless its principal already has too many open ones.
    pub(super) fn insert(&self, session: &Arc<Session>) -> Result<(), BlobError> {
        let (mut table, limit) = (self.table.lock(), self.per_principal);
        let open = table.principals.get(&session.owner.principal).copied().unwrap_or(0);
        if open >= limit {
            return Err(BlobError::TooManyUploads { open, limit });
        }
        table.add(Arc::clone(session));
        Ok(())
    }

    /// Ends the abandoned upload of `principal` that has been idle for longest. Otherwise abandoned uploads would block
    /// the principal until they expire. Returns whether there was one.
    pub(super) fn end_longest_idle(&self, principal: &str) -> bool {
        let now = self.disk.clock.now();
        let mut own = self.all();
        own.retain(|session| session.owner.principal == principal);
        own.sort_by_key(|session| Reverse(session.idle_time(now)));
        // A claimed upload is not ended, even if its request has stalled.
        let ended = own.into_iter().find(|session| session.close_if_idle(now, min_abandoned_time(session)));
        if let Some(session) = &ended {
            self.remove_files_in_background(session);
            self.disk.volume.metrics.uploads_expired.add(1);
        }
        ended.is_some()
    }

    /// Claims `bytes` on the volume for the upload `writing`. If they do not fit, waits until cached copies are
    /// evicted, then ends abandoned uploads. Blocks.
    pub(super) fn claim_space(&self, writing: UploadId, bytes: u64) -> Result<(), BlobError> {
        let (volume, began) = (&self.disk.volume, Instant::now());
        loop {
            match volume.claim_space(bytes) {
                Err(BlobError::Full) if volume.block_for_eviction(began) => {}
                Err(BlobError::Full) => break,
                claimed => return claimed,
            }
        }
        self.end_abandoned(bytes, 0, Some(writing))?;
        volume.claim_space(bytes)
    }

    /// Ends abandoned uploads if `bytes` that do not belong to an upload would not fit on the volume even after all
    /// cached copies are evicted. Cached copies go first because they can be fetched again. Returns whether an upload
    /// ended.
    pub(crate) async fn make_room(self: &Arc<Self>, bytes: u64) -> Result<bool, BlobError> {
        let cached = self.disk.volume.metrics.cache_bytes.load(Ordering::Relaxed);
        let uploads = Arc::clone(self);
        self.disk.blocking(move || uploads.end_abandoned(bytes, cached, None)).await
    }

    /// Ends abandoned uploads, the one that has been idle for longest first, until `bytes` more fit once `evictable`
    /// bytes are evicted. Otherwise failed pushes would keep the volume full until they expire. Ends none if that frees
    /// too little. Returns whether one ended. Blocks.
    fn end_abandoned(
        &self,
        bytes: u64,
        evictable: u64,
        writing: Option<UploadId>,
    ) -> Result<bool, BlobError> {
        let (now, volume) = (self.disk.clock.now(), &self.disk.volume);
        let mut abandoned = self.abandoned(writing);
        if volume.missing_space(bytes)?.saturating_sub(evictable) > total_bytes(&abandoned) {
            return Ok(false);
        }
        let mut has_ended = false;
        abandoned.sort_by_key(|session| Reverse(session.idle_time(now)));
        for session in abandoned {
            if volume.missing_space(bytes)? <= evictable {
                break;
            }
            // A request may have continued the upload meanwhile.
            if session.close_if_idle(now, min_abandoned_time(&session)) {
                has_ended = true;
                self.remove(&session);
                remove_files(&session.paths);
                volume.metrics.uploads_expired.add(1);
                let size_bytes = session.offset();
                tracing::info!(upload = %session.id, size_bytes, "abandoned upload removed: the disk is full");
            }
        }
        Ok(has_ended)
    }

    /// Returns the uploads that may end to make room for others, except `writing`.
    fn abandoned(&self, writing: Option<UploadId>) -> Vec<Arc<Session>> {
        let now = self.disk.clock.now();
        let mut abandoned = self.all();
        abandoned.retain(|session| {
            let is_abandoned = session.is_idle(now, min_abandoned_time(session));
            is_abandoned && session.offset() > 0 && Some(session.id) != writing
        });
        abandoned
    }

    /// Returns the free bytes plus the bytes of cached copies and abandoned uploads, which can be removed to make room.
    /// Blocks.
    pub(crate) fn available_bytes(&self) -> Result<u64, BlobError> {
        let volume = &self.disk.volume;
        let cached =
            volume.metrics.cache_bytes.load(Ordering::Relaxed) + volume.leaving_bytes.load(Ordering::Relaxed);
        volume.free_after_removal(cached.saturating_add(total_bytes(&self.abandoned(None))))
    }

    pub(super) fn get(&self, id: UploadId) -> Option<Arc<Session>> {
        self.table.lock().open.get(&id).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Session>> {
        self.table.lock().open.values().cloned().collect()
    }

    pub(super) fn remove(&self, session: &Session) {
        self.table.lock().remove(session);
    }

    /// Cancels an upload and removes its files, at once or when the request that works on it ends.
    pub(super) fn cancel(&self, session: &Arc<Session>) {
        self.remove(session);
        if session.close() {
            self.remove_files_in_background(session);
        }
    }

    /// Removes the files of an ended upload on a blocking thread.
    pub(super) fn remove_files_in_background(&self, session: &Arc<Session>) {
        self.remove(session);
        let session = Arc::clone(session);
        self.disk.tasks.spawn_blocking(move || remove_files(&session.paths));
    }

    /// Replaces an open upload by its result. In one step, so that a client always finds one of the two.
    pub(super) fn finish(&self, session: &Session, copy: BlobCopy) {
        let mut table = self.table.lock();
        table.remove(session);
        table.finished.put(session.id, (session.owner.clone(), copy));
    }

    pub(crate) fn finished(&self, id: UploadId, owner: &UploadOwner) -> Option<BlobCopy> {
        let table = self.table.lock();
        table
            .finished
            .peek(&id)
            .filter(|(uploader, _)| uploader.is_continued_by(owner))
            .map(|(_, copy)| *copy)
    }

    /// Returns the repositories that have open uploads.
    pub(crate) fn repositories(&self) -> BTreeSet<String> {
        self.table.lock().open.values().map(|session| session.owner.repository.clone()).collect()
    }
}

/// Returns the idle time after which an upload counts as abandoned.
fn min_abandoned_time(session: &Session) -> Duration {
    if session.id.to_uuid().is_some() { MIN_ABANDONED_TIME_OF_PARTS } else { MIN_ABANDONED_TIME }
}

fn total_bytes(sessions: &[Arc<Session>]) -> u64 {
    sessions.iter().fold(0, |sum, session| sum.saturating_add(session.offset()))
}

impl Table {
    fn add(&mut self, session: Arc<Session>) {
        *self.principals.entry(session.owner.principal.clone()).or_default() += 1;
        self.open.insert(session.id, session);
    }

    fn remove(&mut self, session: &Session) {
        if self.open.remove(&session.id).is_none() {
            return;
        }
        if let Some(count) = self.principals.get_mut(&session.owner.principal) {
            *count -= 1;
            if *count == 0 {
                self.principals.remove(&session.owner.principal);
            }
        }
    }
}
