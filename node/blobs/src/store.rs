//! The public interface of the blob store. Opens the directory and runs file operations on blocking threads, which
//! never wait for a slow client. The other modules implement the operations.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use proto::blob::BlobCopy;
use proto::digest::{Algorithm, Digest};
use proto::disk_usage::DiskUsage;
use proto::identity::NodeId;
use proto::upload::UploadId;

use crate::copy_files::StoredFile;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::incoming::{self, IncomingCopies, IncomingCopy, SpeculativeCopy};
use crate::metrics::Metrics;
use crate::path::Shard;
use crate::reader::Reader;
use crate::scrub::{self, Scrub};
use crate::upload::{self, OpenUpload, Upload, UploadOwner, Uploads};
use crate::verification_cache::Key;
use crate::volume::VolumeSpace;

/// Number of files that one blocking task checks. Limited, because a node that stops waits for the task.
const CHECKS_PER_TASK: usize = 256;
/// Maximum number of open uploads of one user at a node. A further one ends the upload that was idle for longest. If
/// none is abandoned, it gets 429.
const UPLOADS_PER_PRINCIPAL: usize = 1000;

#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's id, which is part of every upload id created here.
    pub node: NodeId,
    /// Bytes that uploads leave free on the volume. `None`: 5 % of it, at most 64 MiB.
    pub reserve_bytes: Option<u64>,
    /// Maximum number of open uploads for each principal.
    pub uploads_per_principal: usize,
}

impl Settings {
    /// Returns the defaults.
    pub fn new(node: NodeId) -> Self {
        Self { node, reserve_bytes: None, uploads_per_principal: UPLOADS_PER_PRINCIPAL }
    }
}

/// All blobs of this node. Clones share one store. The async functions need a tokio runtime.
#[derive(Clone)]
pub struct BlobStore {
    disk: Arc<Disk>,
    uploads: Arc<Uploads>,
    incoming: Arc<IncomingCopies>,
}

impl BlobStore {
    /// Opens or creates the directory `root`, and loads open uploads and damage marks. The duration depends on their
    /// number, not on the number of blobs. The caller ensures that no other process uses the directory.
    ///
    /// # Errors
    /// [`BlobError::UnusableRoot`], [`BlobError::ForeignRoot`]; both name the path.
    pub async fn open(root: &Path, settings: Settings) -> Result<Self, BlobError> {
        let root = root.to_owned();
        let open = move || {
            let disk = Arc::new(Disk::open(&root, settings.reserve_bytes)?);
            let uploads = Uploads::restore(&disk, settings.node, settings.uploads_per_principal);
            let uploads = uploads.map_err(|source| BlobError::UnusableRoot { path: root, source })?;
            let incoming = Arc::new(IncomingCopies::new(&disk));
            Ok(Self { disk, uploads: Arc::new(uploads), incoming })
        };
        tokio::task::spawn_blocking(open).await.map_err(|_| BlobError::Stopped)?
    }

    /// Waits until all running operations end; returns false after `timeout`. Call it when no more requests arrive.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.disk.tasks.close();
        tokio::time::timeout(timeout, self.disk.tasks.wait()).await.is_ok()
    }

    /// Returns a folder on the volume of the blobs, for temporary files without names.
    pub fn scratch_directory(&self) -> PathBuf {
        self.disk.layout.uploads()
    }

    pub fn metrics(&self) -> &Metrics {
        &self.disk.volume.metrics
    }

    /// Starts an upload. `algorithm` is the expected digest algorithm. If the final digest uses another algorithm,
    /// `finish` reads the bytes again.
    ///
    /// # Errors
    /// [`BlobError::TooManyUploads`], [`BlobError::Full`], [`BlobError::VolumeFailed`].
    pub async fn start_upload(&self, owner: UploadOwner, algorithm: Algorithm) -> Result<Upload, BlobError> {
        upload::start(&self.uploads, owner, algorithm, UploadId::new).await
    }

    /// Like [`BlobStore::start_upload`] for sha256, but the upload's id is a UUID.
    ///
    /// # Errors
    /// As [`BlobStore::start_upload`].
    pub async fn start_uuid_upload(&self, owner: UploadOwner) -> Result<Upload, BlobError> {
        // A UUID has room for only 64 random bits.
        let short_id = |node, random: u128| UploadId::short(node, random as u64);
        upload::start(&self.uploads, owner, Algorithm::Sha256, short_id).await
    }

    /// Returns the open upload `id` of this owner.
    ///
    /// # Errors
    /// [`BlobError::UploadUnknown`] if the id is unused, finished or belongs to another owner.
    pub fn upload(&self, id: UploadId, owner: &UploadOwner) -> Result<Upload, BlobError> {
        upload::find(&self.uploads, id, owner)
    }

    /// Returns the copy that a finished upload produced, for a client that did not receive the response. Works for the
    /// last 4096 uploads of this process. The copy's record may not be committed yet, so the caller commits it again.
    pub fn finished(&self, id: UploadId, owner: &UploadOwner) -> Option<BlobCopy> {
        self.uploads.finished(id, owner)
    }

    /// Returns the repositories with open uploads, in the form of [`UploadOwner::repository`].
    pub fn repositories_with_uploads(&self) -> BTreeSet<String> {
        self.uploads.repositories()
    }

    /// Returns the open uploads, the one that has been idle for longest first.
    pub fn open_uploads(&self) -> Vec<OpenUpload> {
        upload::list(&self.uploads)
    }

    /// Cancels an upload, whoever owns it. Returns its description, or `None` if it is not open.
    pub fn cancel_upload(&self, id: UploadId) -> Option<OpenUpload> {
        upload::cancel(&self.uploads, id)
    }

    /// Removes the uploads that received no byte for `idle`, except those being written now. Returns how many.
    pub fn expire_uploads(&self, idle: Duration) -> usize {
        upload::expire(&self.uploads, idle)
    }

    /// Starts to receive `copy` from other nodes, or continues an earlier attempt. Leaves of an earlier attempt are
    /// checked again, which takes about 0.7 ms per MiB. Callers with the same digest and generation share one incoming
    /// copy. Does not check whether the finished copy already exists: try [`BlobStore::open_copy`] first.
    ///
    /// # Errors
    /// [`BlobError::Full`] if the missing part does not fit, after 5 s if something may be evictable;
    /// [`BlobError::VolumeFailed`]; [`BlobError::WrongPiece`] if the same generation is being received with another
    /// size or root. Dropping the future is safe.
    pub async fn receive(&self, copy: BlobCopy) -> Result<IncomingCopy, BlobError> {
        match incoming::receive(&self.incoming, copy).await {
            Err(BlobError::Full) if self.uploads.make_room(copy.size).await? => {
                incoming::receive(&self.incoming, copy).await
            }
            received => received,
        }
    }

    /// Checks and stores a whole copy of at most one leaf, unless this node has it. Durable when it returns.
    ///
    /// # Errors
    /// As [`IncomingCopy::put_leaf`] and [`IncomingCopy::finish`], but without a wait for evictions.
    pub async fn write_small(&self, copy: &BlobCopy, content: Bytes) -> Result<(), BlobError> {
        let (copies, copy) = (Arc::clone(&self.incoming), *copy);
        self.disk.blocking(move || incoming::write_whole(copies, copy, &content)).await
    }

    /// Starts a speculative copy: it stores bytes of another node's upload before their digest is known.
    /// [`BlobStore::receive`] of the finished upload then uses these bytes. The file is removed after 10 minutes
    /// without use, or at the next start.
    ///
    /// # Errors
    /// [`BlobError::TooManyUploads`] while 64 others are being written; [`BlobError::VolumeFailed`], [`BlobError::Io`].
    pub async fn speculative_copy(&self, upload: UploadId) -> Result<SpeculativeCopy, BlobError> {
        incoming::begin_speculative(&self.incoming, upload).await
    }

    /// Returns the copy if it is being received now. The leaves that it already has can be served.
    pub fn incoming(&self, digest: &Digest, generation: UploadId) -> Option<IncomingCopy> {
        incoming::find(&self.incoming, digest, generation)
    }

    /// Removes incoming copies that have no open handle and received no leaf for `idle`. Uses the wall clock; if it is
    /// wrong, the leaves are only fetched again. Returns how many copies were removed.
    pub async fn expire_incoming(&self, idle: Duration) -> Result<usize, BlobError> {
        let incoming = Arc::clone(&self.incoming);
        self.disk.blocking(move || incoming.expire(idle)).await
    }

    /// Gives a staged copy the generation that the blob's record names, durably, and replaces an existing file of that
    /// generation. Does nothing if the copy already has it. Returns the copy with its new generation.
    ///
    /// # Errors
    /// [`BlobError::Missing`] if the staged copy does not exist any more; [`BlobError::VolumeFailed`]. Dropping the
    /// future is safe.
    pub async fn adopt(&self, staged: &BlobCopy, record_generation: UploadId) -> Result<BlobCopy, BlobError> {
        self.disk.volume.ensure_healthy()?;
        if record_generation == staged.generation {
            return Ok(*staged);
        }
        let (disk, incoming, staged) = (Arc::clone(&self.disk), Arc::clone(&self.incoming), *staged);
        let adopt = move || {
            let adopted = disk.adopt(&staged, record_generation)?;
            incoming.supersede(&(staged.digest, record_generation));
            Ok(adopted)
        };
        self.disk.blocking(adopt).await
    }

    /// Opens a copy that the blob's record names.
    ///
    /// # Errors
    /// [`BlobError::Missing`], or [`BlobError::Damaged`] after the copy was quarantined. Read another copy. Both errors
    /// mark the digest as damaged.
    pub async fn open_copy(&self, copy: &BlobCopy) -> Result<Reader, BlobError> {
        if let Some(reader) = self.disk.open_at_once(*copy) {
            return Ok(reader);
        }
        let (disk, copy) = (Arc::clone(&self.disk), *copy);
        self.disk.blocking(move || disk.open_copy(copy)).await
    }

    /// Starts to check a whole copy; `None` if it is not on this node.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] after the copy was quarantined. Dropping the future is safe.
    pub async fn scrub(&self, copy: &BlobCopy) -> Result<Option<Scrub>, BlobError> {
        let (disk, copy) = (Arc::clone(&self.disk), *copy);
        self.disk.blocking(move || scrub::begin(&disk, copy)).await
    }

    /// Returns whether the file of a copy exists, or [`BlobError::Io`]. Does not check its content.
    pub async fn has_copy(&self, digest: &Digest, generation: UploadId) -> Result<bool, BlobError> {
        Ok(!self.existing_copies(&[(*digest, generation)]).await?.is_empty())
    }

    /// Returns those of `copies` whose file exists, or [`BlobError::Io`].
    pub async fn existing_copies(
        &self,
        copies: &[(Digest, UploadId)],
    ) -> Result<BTreeSet<(Digest, UploadId)>, BlobError> {
        Ok(self.in_batches(copies, Disk::existing).await?.into_iter().collect())
    }

    /// Returns the files of those `copies` that exist, or [`BlobError::Io`].
    pub async fn files_of(&self, copies: &[(Digest, UploadId)]) -> Result<Vec<StoredFile>, BlobError> {
        self.in_batches(copies, Disk::files_of).await
    }

    /// Calls `check` for batches of `copies`, because passing a check to another thread takes longer than the check.
    async fn in_batches<T: Send + 'static>(
        &self,
        copies: &[Key],
        check: fn(&Disk, Vec<Key>) -> Result<Vec<T>, BlobError>,
    ) -> Result<Vec<T>, BlobError> {
        let mut results = Vec::new();
        for batch in copies.chunks(CHECKS_PER_TASK) {
            let (disk, batch) = (Arc::clone(&self.disk), batch.to_vec());
            results.extend(self.disk.blocking(move || check(&disk, batch)).await?);
        }
        Ok(results)
    }

    /// Adds a copy to those that [`BlobStore::take_received_copies`] returns, although it was uploaded to this node.
    pub fn add_received_copy(&self, copy: BlobCopy) {
        self.disk.volume.add_received_copy(copy);
    }

    /// Waits until a write has taken or lacked space, or a copy was received, since the last call returned. Supports one
    /// caller. Cancel safe.
    pub async fn wait_for_space_use(&self) {
        self.disk.volume.space_use.notified().await;
    }

    /// Returns the copies that were received from other nodes since the last call; `None` if they were too many to
    /// remember. Supports one caller.
    pub fn take_received_copies(&self) -> Option<Vec<BlobCopy>> {
        self.disk.volume.received_copies.take()
    }

    /// Sets the size of the cache, which must include the copies that [`BlobStore::take_received_copies`] has returned.
    pub fn set_cache_bytes(&self, bytes: u64) {
        self.metrics().cache_bytes.store(bytes, Ordering::Relaxed);
        self.disk.volume.received_copies.set_counted();
    }

    /// Sets the size of the copies that will soon belong to the cache. A write that does not fit waits for them too.
    pub fn set_leaving_bytes(&self, bytes: u64) {
        self.disk.volume.leaving_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Opens a copy that this node may have evicted. A missing copy is `None` and is not marked as damaged.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] after the copy was quarantined, which also marks the digest as damaged.
    pub async fn open_cached(&self, copy: &BlobCopy) -> Result<Option<Reader>, BlobError> {
        if let Some(reader) = self.disk.open_at_once(*copy) {
            return Ok(Some(reader));
        }
        let (disk, copy) = (Arc::clone(&self.disk), *copy);
        let open = move || disk.open_if_exists(copy);
        self.disk.blocking(open).await
    }

    /// Removes one copy, quarantined or not. Returns whether a file existed. Open readers keep working. The removal is
    /// not synced: a file that reappears after a crash is a staged copy.
    pub async fn remove(&self, digest: &Digest, generation: UploadId) -> Result<bool, BlobError> {
        let (disk, digest) = (Arc::clone(&self.disk), *digest);
        self.disk.blocking(move || disk.remove(&digest, generation)).await
    }

    /// Removes a cached copy, unless another file took its name since it was listed. Returns whether it was removed.
    /// Open readers keep working.
    pub async fn evict(&self, file: &StoredFile) -> Result<bool, BlobError> {
        let (disk, file) = (Arc::clone(&self.disk), *file);
        self.disk.blocking(move || disk.evict(&file)).await
    }

    /// Measures the volume.
    pub async fn volume_space(&self) -> Result<VolumeSpace, BlobError> {
        let disk = Arc::clone(&self.disk);
        self.disk.blocking(move || disk.volume.measure()).await
    }

    /// Returns the figures that `df` shows for the volume.
    pub async fn disk_usage(&self) -> Result<DiskUsage, BlobError> {
        let disk = Arc::clone(&self.disk);
        self.disk.blocking(move || disk.volume.usage()).await
    }

    /// Returns how many bytes uploads can still use, including the space of cached copies and abandoned uploads.
    /// Changes nothing.
    pub async fn available_bytes(&self) -> Result<u64, BlobError> {
        let uploads = Arc::clone(&self.uploads);
        self.disk.blocking(move || uploads.available_bytes()).await
    }

    /// Checks that `bytes` more fit on the volume now, after ending abandoned uploads if necessary. Reserves nothing.
    ///
    /// # Errors
    /// [`BlobError::Full`].
    pub async fn check_space(&self, bytes: u64) -> Result<(), BlobError> {
        let check = |disk: Arc<Disk>| self.disk.blocking(move || disk.volume.check_space(bytes));
        match check(self.disk.clone()).await {
            Err(BlobError::Full) if self.uploads.make_room(bytes).await? => check(self.disk.clone()).await,
            checked => checked,
        }
    }

    /// Whether a copy of the digest is known to be missing or damaged.
    pub fn is_damaged(&self, digest: &Digest) -> bool {
        self.disk.damage.is_damaged(digest)
    }

    /// Waits until a copy is found missing or damaged; returns at once if one was found since the last call. Supports
    /// one waiter. Dropping the future is safe.
    pub async fn damage_found(&self) {
        self.disk.damage.wait_for_mark().await;
    }

    /// Returns the copies that are known to be missing or damaged. [`BlobStore::adopt`], [`BlobStore::remove`] and
    /// [`BlobStore::forget_damage`] clear a mark and delete the quarantined file.
    pub fn damaged(&self) -> Vec<(Digest, UploadId)> {
        self.disk.damage.list()
    }

    /// Clears the damage mark of a copy and deletes its quarantined file. A new file of the copy stays.
    ///
    /// # Errors
    /// [`BlobError::Io`]. Dropping the future is safe.
    pub async fn forget_damage(&self, digest: &Digest, generation: UploadId) -> Result<(), BlobError> {
        let (disk, digest) = (Arc::clone(&self.disk), *digest);
        let forget = move || {
            let _names_lock = disk.damage.lock_names();
            disk.clear_damage(&digest, generation)
        };
        self.disk.blocking(forget).await
    }

    /// Lists the files in one shard of [`Shard::all`], sorted, whether a record names them or not.
    pub async fn files_in(&self, shard: Shard) -> Result<Vec<StoredFile>, BlobError> {
        let disk = Arc::clone(&self.disk);
        self.disk.blocking(move || disk.list(shard)).await
    }
}

#[cfg(test)]
impl BlobStore {
    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }
}
