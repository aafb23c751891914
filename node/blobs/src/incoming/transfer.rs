//! State and files of one incoming copy. All functions that access files block.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::blob::BlobCopy;

use crate::checksums::checksum;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::SYNC_EVERY;
use crate::path::IncomingPaths;
use crate::pieces::{self, LEAF_SIZE, PieceList};

pub(crate) struct Transfer {
    pub(super) copy: BlobCopy,
    pub(super) paths: IncomingPaths,
    pub(super) file: OnceLock<File>,
    /// Locked while files are opened, renamed or removed; on blocking threads only.
    pub(super) files_lock: Mutex<()>,
    /// Locked while the data file is synced; on blocking threads only.
    sync_lock: Mutex<()>,
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    phase: Phase,
    pub(super) list: Option<Arc<PieceList>>,
    pub(super) leaf_bitmap: Vec<u64>,
    missing: u64,
    /// Checksums of the leaves that are present, by index.
    checksums: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Open,
    Finished,
    /// Another copy with this name was pushed to this node.
    Superseded,
}

impl Transfer {
    pub(super) fn new(copy: BlobCopy, paths: IncomingPaths) -> Self {
        let missing = pieces::leaf_count(copy.size);
        let list = if pieces::has_list(copy.size) { None } else { prove_list(&copy, &[]) };
        let words = usize::try_from(missing.div_ceil(64)).unwrap_or(usize::MAX);
        let state =
            State { phase: Phase::Open, list, leaf_bitmap: vec![0; words], missing, checksums: Vec::new() };
        Self {
            copy,
            paths,
            file: OnceLock::new(),
            files_lock: Mutex::new(()),
            sync_lock: Mutex::new(()),
            state: Mutex::new(state),
        }
    }

    pub(super) fn put_list(&self, disk: &Disk, bytes: &[u8]) -> Result<(), BlobError> {
        disk.volume.ensure_healthy()?;
        let _writing = self.files_lock.lock();
        self.check_open()?;
        if self.list().is_some() {
            return Ok(());
        }
        let list = prove_list(&self.copy, bytes).ok_or_else(|| count_refused(disk))?;
        disk.volume.claim_space(bytes.len() as u64)?;
        let path = &self.paths.list;
        fs::write(path, bytes).map_err(BlobError::io("write", path))?;
        if let Some(file) = self.file.get() {
            let before = self.missing();
            self.check_leaves(file, &list).map_err(BlobError::io("read", &self.paths.data))?;
            disk.volume.metrics.speculative_bytes.add((before - self.missing()) * LEAF_SIZE);
        }
        self.state.lock().list = Some(list);
        Ok(())
    }

    pub(super) fn put_leaf(
        self: &Arc<Self>,
        disk: &Arc<Disk>,
        index: u64,
        content: &[u8],
    ) -> Result<(), BlobError> {
        disk.volume.ensure_healthy()?;
        self.check_open()?;
        let missing = self.missing();
        let (Some(list), Some(file)) = (self.list(), self.file.get()) else {
            return Err(BlobError::Incomplete { missing });
        };
        if pieces::leaf_len(self.copy.size, index) != Some(content.len()) || !list.matches(index, content) {
            return Err(count_refused(disk));
        }
        if self.has(index) {
            return Ok(());
        }
        let more = content.len() as u64;
        disk.volume.claim_space(more)?;
        let path = &self.paths.data;
        file.write_all_at(content, index * LEAF_SIZE).map_err(BlobError::io("write", path))?;
        let present = self.mark(index, content)?;
        disk.volume.metrics.received_bytes.add(more);
        if present.is_multiple_of(SYNC_EVERY / LEAF_SIZE) {
            self.sync_in_background(disk);
        }
        Ok(())
    }

    /// Starts an fdatasync in the background, so that the writer of this leaf does not wait for the disk. First waits
    /// for the previous fdatasync, which limits dirty memory if the disk cannot keep up.
    fn sync_in_background(self: &Arc<Self>, disk: &Arc<Disk>) {
        drop(self.sync_lock.lock());
        let (transfer, syncing) = (Arc::clone(self), Arc::clone(disk));
        // A failure puts the volume out of use, which every later write and `finish` report.
        disk.tasks.spawn_blocking(move || transfer.file.get().map(|file| transfer.sync(&syncing, file)));
    }

    /// Syncs the data file. The kernel reports a failed write to one fdatasync only, so `finish` must not overtake one
    /// that runs in the background.
    fn sync(&self, disk: &Disk, file: &File) -> Result<(), BlobError> {
        let _syncing = self.sync_lock.lock();
        disk.volume.sync_file(file, &self.paths.data)
    }

    pub(super) fn read_leaf(&self, index: u64) -> Result<Bytes, BlobError> {
        let len = pieces::leaf_len(self.copy.size, index).ok_or(BlobError::Missing)?;
        let expected =
            usize::try_from(index).ok().and_then(|index| self.state.lock().checksums.get(index).copied());
        let (Some(expected), Some(file)) = (expected, self.file.get()) else {
            return Err(BlobError::Missing);
        };
        let mut content = vec![0; len];
        let read = file.read_exact_at(&mut content, index * LEAF_SIZE);
        // The leaf was hashed when it arrived. As for a whole copy, the checksum finds later damage.
        if read.is_ok() && checksum(&content) == expected {
            return Ok(Bytes::from(content));
        }
        tracing::error!(digest = %self.copy.digest, leaf = index, "a leaf of an incoming copy changed on the disk");
        let mut state = self.state.lock();
        if let Some((word, bit)) = bitmap_position(&state, index).filter(|_| state.phase == Phase::Open) {
            state.missing += u64::from(state.leaf_bitmap[word] & bit != 0);
            state.leaf_bitmap[word] &= !bit;
        }
        Err(BlobError::Damaged)
    }

    pub(super) fn finish(&self, disk: &Disk) -> Result<BlobCopy, BlobError> {
        let _finishing = self.files_lock.lock();
        if self.state.lock().phase == Phase::Finished {
            return Ok(self.copy);
        }
        disk.volume.ensure_healthy()?;
        self.check_open()?;
        let missing = self.missing();
        let file = self.file.get().filter(|_| missing == 0);
        let file = file.ok_or(BlobError::Incomplete { missing })?;
        let list = pieces::has_list(self.copy.size).then_some(self.paths.list.as_path());
        if let Some(path) = list {
            let list = File::open(path).map_err(BlobError::io("open", path))?;
            disk.volume.sync_file(&list, path)?;
        }
        self.sync(disk, file)?;
        disk.replace(&self.paths.data, list, &self.copy)?;
        let checksums = {
            let mut state = self.state.lock();
            state.phase = Phase::Finished;
            // Slow readers go on with this transfer.
            state.checksums.clone()
        };
        disk.remember_checksums(&self.copy, file, &checksums);
        disk.volume.metrics.copies_received.add(1);
        disk.volume.add_received_copy(self.copy);
        Ok(self.copy)
    }

    /// Ends the transfer, so that no more leaves are written, unless it is finished.
    pub(super) fn supersede(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Open {
            state.phase = Phase::Superseded;
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open && self.file.get().is_some()
    }

    pub(super) fn list(&self) -> Option<Arc<PieceList>> {
        self.state.lock().list.clone()
    }

    pub(super) fn missing(&self) -> u64 {
        self.state.lock().missing
    }

    pub(super) fn has(&self, index: u64) -> bool {
        let state = self.state.lock();
        bitmap_position(&state, index).is_some_and(|(word, bit)| state.leaf_bitmap[word] & bit != 0)
    }

    /// Marks a leaf with checked `content` as present. Returns how many leaves are present, or an error if the transfer
    /// was superseded.
    pub(super) fn mark(&self, index: u64, content: &[u8]) -> Result<u64, BlobError> {
        let checksum = checksum(content);
        let mut state = self.state.lock();
        let position = bitmap_position(&state, index).filter(|_| state.phase != Phase::Superseded);
        let (word, bit) = position.ok_or(BlobError::Missing)?;
        state.missing -= u64::from(state.leaf_bitmap[word] & bit == 0);
        state.leaf_bitmap[word] |= bit;
        let index = usize::try_from(index).map_err(|_| BlobError::Missing)?;
        if state.checksums.len() <= index {
            state.checksums.resize(index + 1, 0);
        }
        state.checksums[index] = checksum;
        Ok(pieces::leaf_count(self.copy.size) - state.missing)
    }

    /// Fails if the transfer was superseded.
    fn check_open(&self) -> Result<(), BlobError> {
        if self.state.lock().phase == Phase::Superseded { Err(BlobError::Missing) } else { Ok(()) }
    }
}

/// Returns the word and the bit of a leaf in the bitmap.
fn bitmap_position(state: &State, index: u64) -> Option<(usize, u64)> {
    let word = usize::try_from(index / 64).ok()?;
    (word < state.leaf_bitmap.len()).then_some((word, 1 << (index % 64)))
}

pub(super) fn prove_list(copy: &BlobCopy, list: &[u8]) -> Option<Arc<PieceList>> {
    PieceList::prove(copy.size, copy.pieces_root, list).map(Arc::new)
}

fn count_refused(disk: &Disk) -> BlobError {
    disk.volume.metrics.pieces_refused.add(1);
    BlobError::WrongPiece
}
