//! Writes the bytes of an upload and its piece list to files. Syncs them in the background.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use tokio::task::JoinHandle;

use super::claim::Claim;
use super::session::{Progress, Session};
use super::table::Uploads;
use crate::checksums::ChecksumHasher;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::SYNC_EVERY;
use crate::pieces::{ENTRY_SIZE, PieceHasher};

/// The writing worker of an append. Used on blocking threads only.
pub(super) struct UploadWriter {
    uploads: Arc<Uploads>,
    disk: Arc<Disk>,
    session: Arc<Session>,
    file: Arc<File>,
    len: u64,
    pieces: PieceHasher,
    checksums: ChecksumHasher,
    unsynced: u64,
    syncing: Option<JoinHandle<()>>,
}

impl UploadWriter {
    pub(super) fn new(claim: &Claim, file: &Arc<File>, start: &Progress) -> Self {
        Self {
            uploads: Arc::clone(&claim.uploads),
            disk: Arc::clone(&claim.uploads.disk),
            session: Arc::clone(&claim.session),
            file: Arc::clone(file),
            len: start.len,
            pieces: start.pieces.clone(),
            checksums: start.checksums.clone(),
            unsynced: 0,
            syncing: None,
        }
    }

    /// Returns the length of the upload and the hashers of its leaves.
    pub(super) fn finish(self) -> (u64, PieceHasher, ChecksumHasher) {
        (self.len, self.pieces, self.checksums)
    }

    /// Appends `bytes` and the piece list entries of completed leaves. After a failure the file has its previous
    /// length.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), BlobError> {
        if self.session.is_cancelled() {
            return Err(BlobError::UploadUnknown);
        }
        self.disk.volume.ensure_healthy()?;
        let more = bytes.len() as u64;
        self.uploads.claim_space(self.session.id, more)?;
        let entries = self.pieces.entries();
        let mut list = Vec::new();
        self.pieces.update(bytes, &mut list);
        self.checksums.update(bytes);
        let path = &self.session.paths.data;
        let written = self.file.write_all_at(bytes, self.len).map_err(BlobError::io("write", path));
        if let Err(error) = written.and_then(|()| write_leaves(&self.session, &list, entries)) {
            // If this fails too, the upload keeps the extra bytes, which the client did send.
            _ = self.file.set_len(self.len);
            return Err(error);
        }
        self.len += more;
        self.session.advance(self.len, self.disk.clock.now());
        self.disk.volume.metrics.written_bytes.add(more);
        self.sync_if_due(more)
    }

    /// Starts an fdatasync in the background after every [`SYNC_EVERY`] bytes. If the disk cannot keep up, syncs here,
    /// which slows the client down and limits dirty memory.
    fn sync_if_due(&mut self, more: u64) -> Result<(), BlobError> {
        self.unsynced += more;
        if self.unsynced < SYNC_EVERY {
            return Ok(());
        }
        if self.syncing.as_ref().is_none_or(JoinHandle::is_finished) {
            let (disk, session, file) =
                (Arc::clone(&self.disk), Arc::clone(&self.session), Arc::clone(&self.file));
            // A failure puts the volume out of use, which every later write and finish reports.
            let sync = move || drop(sync_data(&disk, &session, &file));
            self.syncing = Some(self.disk.tasks.spawn_blocking(sync));
        } else if self.unsynced < 2 * SYNC_EVERY {
            return Ok(());
        } else {
            sync_data(&self.disk, &self.session, &self.file)?;
        }
        self.unsynced = 0;
        Ok(())
    }
}

/// Makes the data file durable. The kernel reports a failed write to one fdatasync only, so finishing an upload must
/// wait for an fdatasync that runs in the background.
pub(super) fn sync_data(disk: &Disk, session: &Session, file: &File) -> Result<(), BlobError> {
    let _syncing = session.sync_lock.lock();
    disk.volume.sync_file(file, &session.paths.data)
}

/// Writes `list` to the piece list file, after the `entries` entries that the file already has.
pub(super) fn write_leaves(session: &Session, list: &[u8], entries: u64) -> Result<(), BlobError> {
    if list.is_empty() {
        return Ok(());
    }
    let path = &session.paths.leaves;
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
    file.and_then(|file| file.write_all_at(list, entries * ENTRY_SIZE)).map_err(BlobError::io("write", path))
}
