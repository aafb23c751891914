//! The claim with which one request at a time works on an upload. A newer request takes it over.

use std::fs::File;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::session::{Phase, Progress, Session};
use super::table::Uploads;
use crate::error::BlobError;
use crate::file::{open_or_create, read_whole};
use crate::path::SessionPaths;

/// Exclusive right to work on an upload; released when dropped.
pub(super) struct Claim {
    pub(super) uploads: Arc<Uploads>,
    pub(super) session: Arc<Session>,
    /// Hash state that is passed on to the next claim. `None`: the whole file must be hashed again.
    pub(super) progress: Option<Progress>,
    /// Cancelled when a newer request wants the upload, or when the upload is cancelled.
    pub(super) superseded: CancellationToken,
}

impl Claim {
    /// Waits for the claim. The upload is in `phase` while the claim exists.
    pub(super) async fn new(
        uploads: &Arc<Uploads>,
        session: &Arc<Session>,
        phase: Phase,
    ) -> Result<Self, BlobError> {
        let superseded = CancellationToken::new();
        let progress = session.claim(&superseded, phase).await?;
        Ok(Self { uploads: Arc::clone(uploads), session: Arc::clone(session), progress, superseded })
    }

    /// Opens the data file. Hashes it again if its length differs from the number of hashed bytes. Blocks.
    pub(super) fn prepare(&mut self) -> Result<(File, Progress), BlobError> {
        let path = &self.session.paths.data;
        let file = open_or_create(path).map_err(BlobError::io("open", path))?;
        let len = file.metadata().map_err(BlobError::io("read the metadata of", path))?.len();
        match &self.progress {
            Some(progress) if progress.len == len => Ok((file, progress.clone())),
            _ => {
                let progress = self.hash_again(&file)?;
                self.session.advance(progress.len, self.uploads.disk.clock.now());
                self.progress = Some(progress.clone());
                Ok((file, progress))
            }
        }
    }

    /// Marks the upload as ended after its files were moved or removed.
    pub(super) fn end(&self) {
        self.session.end();
        self.uploads.remove(&self.session);
    }

    fn hash_again(&self, file: &File) -> Result<Progress, BlobError> {
        let SessionPaths { data, leaves, .. } = &self.session.paths;
        let mut progress = Progress::new(self.session.algorithm);
        let mut list = Vec::new();
        let mut hash = |part: &[u8]| {
            progress.content.update(part);
            progress.pieces.update(part, &mut list);
            progress.checksums.update(part);
            progress.len += part.len() as u64;
        };
        read_whole(file, &mut hash).map_err(BlobError::io("read", data))?;
        if !list.is_empty() {
            std::fs::write(leaves, &list).map_err(BlobError::io("write", leaves))?;
        }
        Ok(progress)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.session.release(self.progress.take()) {
            self.uploads.remove_files_in_background(&self.session);
        }
    }
}
