//! A state as a stream of bytes, for nodes that lack purged log entries.
//!
//! ```text
//! "shoal-state 1\n"
//! for each pair, in order: key length, value length (4 bytes each, little endian), key, value
//! 4 bytes 0xff
//! BLAKE3 of all of the above, 32 bytes
//! ```
//!
//! An incomplete or changed stream, or one of another version, is rejected before anything is replaced.

mod pairs;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Seek, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster_core::view::{View, Visit};

use super::disk_space::DiskSpace;
use super::encoding::Storable;
use super::engine::Reader;
use super::error::StorageError;
use super::filtered_snapshot::BASE_POSITION;
use super::position::{APPLIED, MEMBERSHIP};
use super::raft_types::{LogId, SnapshotMeta, StoredMembership};
use pairs::{END_MARKER, HEADER, PairReader};

/// Bytes of a snapshot that are written between two checks of the free space.
const SPACE_CHECK_BYTES: usize = 4 << 20;
/// Key after all others.
pub(super) const AFTER_ALL_KEYS: &[u8] = &[0xff];

#[derive(Debug)]
pub(crate) enum StateSnapshot {
    /// View of this node's state. It is converted to bytes only when they are needed.
    View(Reader),
    Received(SnapshotFile),
    /// Snapshot of this node that is being sent.
    Sending(Arc<SnapshotFile>),
    /// No content. For a snapshot that is certainly not newer than the state of the receiver.
    Empty,
}

/// Kind of a received snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotKind {
    State,
    /// Changes to the state of the receiver: see [`super::filtered_snapshot`].
    Changes,
}

/// Snapshot in a file that is already deleted: its space is freed with the last handle.
#[derive(Debug)]
pub(crate) struct SnapshotFile {
    pub(super) file: File,
    /// Former path of the file, for errors.
    path: PathBuf,
}

impl StateSnapshot {
    /// Returns the snapshot as a file, in `dir`. Fails if that leaves less space than is reserved for the metadata.
    pub(super) fn into_file(self, dir: &Path, space: &DiskSpace) -> Result<SnapshotFile, StorageError> {
        let reader = match self {
            Self::Received(file) => return Ok(file),
            Self::View(reader) => reader,
            Self::Sending(_) | Self::Empty => return Err(StorageError::SnapshotDamaged),
        };
        SnapshotFile::from_pairs(dir, space, |visit| reader.scan(b"", AFTER_ALL_KEYS, visit))
    }
}

/// Writes a snapshot in the format of this module.
struct SnapshotWriter<W: Write> {
    out: BufWriter<W>,
    hasher: blake3::Hasher,
}

impl<W: Write> SnapshotWriter<W> {
    fn new(out: W) -> Self {
        Self { out: BufWriter::with_capacity(1 << 20, out), hasher: blake3::Hasher::new() }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.out.write_all(bytes)
    }

    fn write_pair(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        for bytes in [key, value] {
            let length = u32::try_from(bytes.len()).map_err(|_| io::ErrorKind::InvalidData)?;
            self.write(&length.to_le_bytes())?;
        }
        self.write(key)?;
        self.write(value)
    }

    fn finish(mut self) -> io::Result<()> {
        self.write(&END_MARKER.to_le_bytes())?;
        self.out.write_all(self.hasher.finalize().as_bytes())?;
        self.out.flush()
    }
}

impl SnapshotFile {
    pub(super) fn create(dir: &Path) -> Result<Self, StorageError> {
        static NEXT_NAME: AtomicU64 = AtomicU64::new(0);
        let path = dir.join(NEXT_NAME.fetch_add(1, Ordering::Relaxed).to_string());
        let create = || {
            let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
            fs::remove_file(&path)?;
            Ok(file)
        };
        match create() {
            Ok(file) => Ok(Self { file, path }),
            Err(source) => Err(StorageError::Snapshot { path, source }),
        }
    }

    /// Creates a file in `dir` with all pairs that `scan` visits. Fails if that leaves less space than is reserved for
    /// the metadata. Files below [`SPACE_CHECK_BYTES`] may use the reserve: they bring deletions to edges, which must
    /// not wait.
    pub(super) fn from_pairs(
        dir: &Path,
        space: &DiskSpace,
        scan: impl FnOnce(&mut Visit<'_>) -> Result<(), StorageError>,
    ) -> Result<Self, StorageError> {
        let file = Self::create(dir)?;
        let io_error = |source| file.io_error(source);
        let mut writer = SnapshotWriter::new(&file.file);
        let mut written = writer.write(HEADER);
        let mut unchecked_bytes = 0;
        scan(&mut |key, value| {
            if written.is_ok() {
                written = writer.write_pair(key, value);
                unchecked_bytes += key.len() + value.len();
            }
            if written.is_ok() && unchecked_bytes >= SPACE_CHECK_BYTES {
                written = space.check();
                unchecked_bytes = 0;
            }
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written.and_then(|()| writer.finish()).map_err(io_error)?;
        Ok(file)
    }

    fn io_error(&self, source: io::Error) -> StorageError {
        StorageError::Snapshot { path: self.path.clone(), source }
    }

    pub(crate) fn size(&self) -> Result<u64, StorageError> {
        Ok(self.file.metadata().map_err(|source| self.io_error(source))?.len())
    }

    /// Reads up to `length` bytes from `offset` on. Returns fewer only at the end. Blocks.
    pub(crate) fn read_at(&self, offset: u64, length: usize) -> Result<Vec<u8>, StorageError> {
        let remaining = usize::try_from(self.size()?.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; length.min(remaining)];
        self.file.read_exact_at(&mut bytes, offset).map_err(|source| self.io_error(source))?;
        Ok(bytes)
    }

    /// Writes `data` at `offset`. Blocks.
    pub(crate) fn write_at(&self, offset: u64, data: &[u8]) -> Result<(), StorageError> {
        self.file.write_all_at(data, offset).map_err(|source| self.io_error(source))
    }

    /// Verifies the whole file and returns its kind. It must be complete and have the position and membership of
    /// `meta`. If it has only changes, they must apply to the state at `applied`. Blocks.
    pub(crate) fn verify(
        &mut self,
        meta: &SnapshotMeta,
        applied: Option<LogId>,
    ) -> Result<SnapshotKind, StorageError> {
        let (mut position, mut membership, mut base_position) = (None, None, None);
        for pair in self.pairs()? {
            let (key, value) = pair?;
            match key.as_slice() {
                APPLIED => position = Some(value),
                MEMBERSHIP => membership = Some(value),
                BASE_POSITION => base_position = Some(value),
                _ => {}
            }
        }
        let encoded = |log_id: Option<LogId>| log_id.map(|log_id| log_id.encode());
        let has_membership = match membership {
            Some(membership) => membership == meta.last_membership.encode(),
            None => meta.last_membership == StoredMembership::default(),
        };
        if position != encoded(meta.last_log_id) || !has_membership {
            return Err(StorageError::SnapshotDamaged);
        }
        match base_position {
            None => Ok(SnapshotKind::State),
            base_position if base_position == encoded(applied) => Ok(SnapshotKind::Changes),
            Some(_) => Err(StorageError::SnapshotDamaged),
        }
    }

    /// Returns the pairs from the start, up to the first error. The pairs are known to be valid only after all of them
    /// were read without an error, because the checksum is at the end.
    pub(super) fn pairs(&mut self) -> Result<PairReader<'_>, StorageError> {
        self.file.rewind().map_err(|source| self.io_error(source))?;
        PairReader::new(&self.file)
    }
}

#[cfg(test)]
#[path = "snapshot_test.rs"]
mod tests;
