//! Resumable uploads: bytes arrive in several requests and become a staged copy.
//!
//! Only one request at a time writes to an upload: the newest. It holds a [`Claim`], which moves into the task
//! that does the work, so that a dropped request never leaves two writers. An unfinished upload may be lost in a crash,
//! so nothing waits for an fsync before the end.

mod append;
mod buffer;
mod claim;
mod finish;
mod restore;
mod session;
mod table;
mod tail;
mod write;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use proto::blob::BlobCopy;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::upload::UploadId;

use crate::error::BlobError;

use claim::Claim;
pub use session::{OpenUpload, UploadOwner};
use session::{Phase, Session};
use table::MIN_ABANDONED_TIME;
pub(crate) use table::Uploads;
pub use tail::Tail;

/// An open upload. Clones share it.
#[derive(Clone)]
pub struct Upload {
    uploads: Arc<Uploads>,
    session: Arc<Session>,
}

impl Upload {
    /// Returns the upload's id, which is also the generation of the copy it will produce.
    pub fn id(&self) -> UploadId {
        self.session.id
    }

    /// Returns who began the upload.
    pub fn owner(&self) -> &UploadOwner {
        &self.session.owner
    }

    /// Whether the upload was finished or cancelled.
    pub fn has_ended(&self) -> bool {
        self.session.has_ended()
    }

    /// Returns how many bytes are hashed and written. Can grow while an append runs.
    pub fn offset(&self) -> u64 {
        self.session.offset()
    }

    /// Appends a body and returns the new offset.
    ///
    /// `at` is the offset at which the client says the body begins; `None`: at the end of the upload. `length` is the
    /// announced number of bytes. Uses less than 1 MiB of memory for any body. A slow body blocks no thread.
    ///
    /// # Errors
    /// - [`BlobError::Superseded`] if a newer request arrived while this one waited for its body.
    /// - [`BlobError::OffsetMismatch`] before any byte is written.
    /// - [`BlobError::LengthMismatch`]: nothing of this body is kept.
    /// - [`BlobError::Body`], [`BlobError::Full`], [`BlobError::Io`]: the bytes before the failure are kept.
    /// - [`BlobError::UploadUnknown`] if the upload ended in the meantime; [`BlobError::VolumeFailed`].
    ///
    /// Dropping the future is safe: the bytes already passed to the workers are kept. The next request waits until they
    /// are written.
    pub async fn append<S, E>(&self, at: Option<u64>, length: Option<u64>, body: S) -> Result<u64, BlobError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
    {
        append::append(&self.uploads, &self.session, at, length, body).await
    }

    /// Turns the upload into a durable staged copy if its content has this digest.
    ///
    /// # Errors
    /// [`BlobError::DigestMismatch`], and the upload is removed; [`BlobError::Superseded`];
    /// [`BlobError::UploadUnknown`]; [`BlobError::Full`], [`BlobError::Io`] with the upload kept;
    /// [`BlobError::VolumeFailed`].
    ///
    /// Dropping the future is safe: the work continues, and [`crate::BlobStore::finished`] returns its result.
    pub async fn finish(&self, digest: Digest) -> Result<BlobCopy, BlobError> {
        self.close().await?.finish(digest).await
    }

    /// The first half of [`Upload::finish`], for a caller that has to wait in between.
    ///
    /// # Errors
    /// [`BlobError::Superseded`], [`BlobError::UploadUnknown`], [`BlobError::VolumeFailed`].
    pub async fn close(&self) -> Result<ClosedUpload, BlobError> {
        self.uploads.disk.volume.ensure_healthy()?;
        Claim::new(&self.uploads, &self.session, Phase::Finishing).await.map(ClosedUpload)
    }

    /// Opens the upload for reading while it is being written.
    ///
    /// # Errors
    /// [`BlobError::Io`].
    pub async fn tail(&self) -> Result<Tail, BlobError> {
        Tail::open(&self.uploads.disk, &self.session).await
    }

    /// Cancels the upload and removes its bytes. If a request is writing to it, that request removes them when it ends.
    pub fn cancel(&self) {
        self.uploads.cancel(&self.session);
    }
}

/// An upload that takes no more bytes, and is never ended as abandoned. Dropping the value opens it again.
pub struct ClosedUpload(Claim);

impl ClosedUpload {
    /// See [`Upload::finish`].
    ///
    /// # Errors
    /// As there.
    pub async fn finish(self, digest: Digest) -> Result<BlobCopy, BlobError> {
        let disk = Arc::clone(&self.0.uploads.disk);
        disk.blocking(move || finish::finish_claimed(self.0, digest)).await
    }
}

/// Starts an upload. `create_id` makes its id from this node's id and random bits.
pub(crate) async fn start(
    uploads: &Arc<Uploads>,
    owner: UploadOwner,
    algorithm: Algorithm,
    create_id: fn(NodeId, u128) -> UploadId,
) -> Result<Upload, BlobError> {
    let disk = &uploads.disk;
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| {
        BlobError::io("draw a random number for", disk.layout.root())(std::io::Error::other(error))
    })?;
    let id = create_id(uploads.node, u128::from_ne_bytes(random));
    let session = Arc::new(Session::new(disk, id, owner, algorithm));
    if let Err(error) = uploads.insert(&session) {
        if !uploads.end_longest_idle(&session.owner.principal) {
            // The principal's uploads may be abandoned, but not yet idle for long enough: wait and try again.
            tokio::time::sleep(MIN_ABANDONED_TIME).await;
            if !uploads.end_longest_idle(&session.owner.principal) {
                return Err(error);
            }
        }
        uploads.insert(&session)?;
    }
    let upload = Upload { uploads: Arc::clone(uploads), session };
    let (uploads, session) = (Arc::clone(uploads), Arc::clone(&upload.session));
    if let Err(error) = disk.blocking(move || restore::write_description(&uploads, &session)).await {
        upload.cancel();
        return Err(error);
    }
    disk.volume.metrics.uploads_started.add(1);
    Ok(upload)
}

pub(crate) fn find(uploads: &Arc<Uploads>, id: UploadId, owner: &UploadOwner) -> Result<Upload, BlobError> {
    let session = uploads.get(id).filter(|session| session.owner.is_continued_by(owner));
    let session = session.ok_or(BlobError::UploadUnknown)?;
    Ok(Upload { uploads: Arc::clone(uploads), session })
}

/// Returns the open uploads, the one that has been idle for longest first.
pub(crate) fn list(uploads: &Uploads) -> Vec<OpenUpload> {
    let now = uploads.disk.clock.now();
    let mut open: Vec<_> = uploads.all().iter().map(|session| session.describe(now)).collect();
    open.sort_by_key(|upload| (std::cmp::Reverse(upload.idle), upload.id));
    open
}

/// Cancels an upload, whoever owns it. Returns its description, or `None` if it is not open.
pub(crate) fn cancel(uploads: &Uploads, id: UploadId) -> Option<OpenUpload> {
    let session = uploads.get(id)?;
    uploads.cancel(&session);
    Some(session.describe(uploads.disk.clock.now()))
}

pub(crate) fn expire(uploads: &Arc<Uploads>, idle: Duration) -> usize {
    let now = uploads.disk.clock.now();
    let expired = uploads.all().into_iter().filter(|session| session.close_if_idle(now, idle));
    let expired = expired.map(|session| uploads.remove_files_in_background(&session)).count();
    uploads.disk.volume.metrics.uploads_expired.add(expired as u64);
    expired
}
