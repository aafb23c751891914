//! Reads backup files (format: [`crate::backup`]). The caller opens them.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::backup::{BackupError, BackupHeader, Decoder, Frame};
use crate::identity::SYSTEM_REGION;

const CHUNK_SIZE: usize = 1 << 20;

/// Error while reading or writing a backup file. The reason is part of the message and not a `source`, because
/// callers that print the chain of sources would repeat it.
#[derive(Debug, thiserror::Error)]
pub enum BackupFileError {
    #[error("{} cannot be used: {reason}", .path.display())]
    Io { path: PathBuf, reason: io::Error },
    /// The file is not a complete backup.
    #[error("{}: {reason}; {}", .path.display(), advice(*.reason))]
    Content { path: PathBuf, reason: BackupError },
}

fn advice(reason: BackupError) -> &'static str {
    match reason {
        BackupError::UnsupportedFormat => "check the path, or use the release that wrote it",
        BackupError::Encrypted => "`shoal backup verify` and `restore` read it with --recovery-key-file",
        BackupError::Truncated | BackupError::Damaged => "take another backup",
    }
}

/// Reader of a backup from a file or a node. It blocks. Trust its frames only after [`Self::next_frame`] returned
/// `None`: the checksum is at the end.
pub struct BackupReader<R> {
    input: R,
    path: PathBuf,
    decoder: Option<Decoder>,
    buffer: Vec<u8>,
}

impl<R: Read> BackupReader<R> {
    /// Reads the backup at `path`, which `open` opens.
    ///
    /// # Errors
    /// [`BackupFileError::Io`].
    pub fn open<'a>(path: &'a Path, open: fn(&'a Path) -> io::Result<R>) -> Result<Self, BackupFileError> {
        Ok(Self::new(
            open(path).map_err(|reason| BackupFileError::Io { path: path.to_owned(), reason })?,
            path,
        ))
    }

    /// Reads and checks a whole file, so that later readers may trust its frames.
    ///
    /// # Errors
    /// See [`BackupFileError`].
    pub fn verify(self) -> Result<(BackupHeader, BackupCounts), BackupFileError> {
        self.verify_with(|_| ())
    }

    /// Like [`Self::verify`], and calls `visit` with each frame. Use what `visit` collected only if this succeeds.
    ///
    /// # Errors
    /// See [`BackupFileError`].
    pub fn verify_with(
        mut self,
        mut visit: impl FnMut(&Frame),
    ) -> Result<(BackupHeader, BackupCounts), BackupFileError> {
        let mut counts = BackupCounts::default();
        let mut head = None;
        while let Some(frame) = self.next_frame()? {
            counts.add_frame(&frame);
            visit(&frame);
            if let Frame::Head(found) = frame {
                head = Some(found);
            }
        }
        // Cannot fail: the decoder refuses a backup without a head.
        let truncated = || BackupFileError::Content { path: self.path, reason: BackupError::Truncated };
        Ok((head.ok_or_else(truncated)?, counts))
    }

    /// Reads from `input`. Errors name `path`.
    pub fn new(input: R, path: &Path) -> Self {
        Self { input, path: path.to_owned(), decoder: Some(Decoder::default()), buffer: vec![0; CHUNK_SIZE] }
    }

    /// Returns the next frame, or `None` at the end, once the whole backup was checked.
    ///
    /// # Errors
    /// See [`BackupFileError`].
    pub fn next_frame(&mut self) -> Result<Option<Frame>, BackupFileError> {
        let content_error = |path: &Path, reason| BackupFileError::Content { path: path.to_owned(), reason };
        loop {
            let Some(decoder) = &mut self.decoder else { return Ok(None) };
            match decoder.next_frame() {
                Ok(Some(frame)) => return Ok(Some(frame)),
                Ok(None) => {}
                Err(source) => return Err(content_error(&self.path, source)),
            }
            let count = self.input.read(&mut self.buffer);
            let count = count.map_err(|reason| BackupFileError::Io { path: self.path.clone(), reason })?;
            if count > 0 {
                decoder.push(&self.buffer[..count]);
            } else if let Some(decoder) = self.decoder.take() {
                decoder.finish().map_err(|source| content_error(&self.path, source))?;
            }
        }
    }
}

/// Number of records in a backup. Repositories, tags and manifests are those of users, without the cluster's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackupCounts {
    pub repositories: u64,
    pub tags: u64,
    /// A manifest that is in two repositories counts twice.
    pub manifests: u64,
    #[serde(skip)]
    pub access_keys: u64,
    /// Blobs that the manifests need. The backup names them and does not have their bytes.
    pub blobs: u64,
    pub blob_bytes: u64,
}

impl BackupCounts {
    fn add_frame(&mut self, frame: &Frame) {
        match frame {
            Frame::Head(_) => {}
            Frame::Blob(blob) => {
                self.blobs += 1;
                self.blob_bytes = self.blob_bytes.saturating_add(blob.size);
            }
            // These keys go on with the account, a zero byte, the region and another zero byte.
            Frame::Pair(key, _)
                if matches!(key.first(), Some(b'r' | b't' | b'm'))
                    && key.split(|byte| *byte == 0).nth(1) == Some(SYSTEM_REGION.as_bytes()) => {}
            // The first byte of a key is the kind of its record, in every release.
            Frame::Pair(key, _) => match key.first() {
                Some(b'r') => self.repositories += 1,
                Some(b't') => self.tags += 1,
                Some(b'm') => self.manifests += 1,
                Some(b'K') => self.access_keys += 1,
                _ => {}
            },
        }
    }
}
