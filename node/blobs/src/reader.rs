//! Reads copies. Every byte is checked before it is returned, and a copy that fails the check is quarantined.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use proto::blob::BlobCopy;
use rustix::io::Errno;

use crate::checksums::checksum;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::{open_cached_path, open_regular, read_cached, read_list, read_whole};
use crate::pieces::{self, LEAF_SIZE, PieceHasher, PieceList};
use crate::quarantine::WRONG_CONTENT;
use crate::verification_cache::{FileState, LeafChecksums, VERIFY_BLOCK_SIZE, VerifiedCopy};

/// Number of blocks that are checked ahead of the block being sent. Checking a block takes longer than sending it.
const BLOCKS_AHEAD: usize = 2;
/// Checking a blob of up to this many bytes takes less time than passing it to another thread.
const MAX_INLINE_SIZE: u64 = 32 << 10;

/// An open copy. It keeps working after the copy's file is removed.
#[derive(Clone)]
pub struct Reader {
    disk: Arc<Disk>,
    copy: BlobCopy,
    inode: u64,
    file: Arc<File>,
    verified: Arc<VerifiedCopy>,
}

impl Reader {
    /// Length in bytes.
    pub fn size(&self) -> u64 {
        self.copy.size
    }

    pub fn copy(&self) -> &BlobCopy {
        &self.copy
    }

    /// Returns the proven piece list, with which another node can check leaves itself: 32 bytes for each leaf, empty
    /// for a blob of one leaf.
    pub fn piece_list(&self) -> Vec<u8> {
        self.verified.list.to_bytes()
    }

    /// Returns the checked leaf `index`, for sending it to another node; `None` past the last one.
    ///
    /// # Errors
    /// As [`Reader::read`]. Dropping the future is safe.
    pub async fn leaf(&self, index: u64) -> Result<Option<Bytes>, BlobError> {
        match pieces::leaf_len(self.size(), index) {
            Some(len) => self.read(index * LEAF_SIZE, len).await.map(Some),
            None => Ok(None),
        }
    }

    /// The open file, for sending [`Reader::verified_parts`] without copying them.
    pub fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Returns the parts of `range` in order, each when its bytes may be sent from [`Reader::file`]. A part has at most
    /// [`VERIFY_BLOCK_SIZE`] bytes. Meanwhile, short blocking tasks check the next [`BLOCKS_AHEAD`] blocks. So a slow
    /// client holds no thread, and no memory.
    ///
    /// # Errors
    /// As [`Reader::read`], in place of the damaged part. Dropping the stream is safe.
    pub fn verified_parts(
        &self,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Range<u64>, BlobError>> + Send + use<> {
        let (ahead, reader) = (self.clone(), self.clone());
        let parts = blocks_of(&(range.start..range.end.min(self.size()))).map(move |block| {
            let block = block_range(block, ahead.size());
            ahead.ensure_verified(block.start.max(range.start)..block.end.min(range.end))
        });
        // Checked again if needed: the first check may have expired by the time a slow client reaches the part.
        stream::iter(parts).buffered(1 + BLOCKS_AHEAD).and_then(move |part| reader.ensure_verified(part))
    }

    /// Whether all blocks of `range` are *fresh*: their last check is still valid. Blocks past the end are never fresh.
    pub(crate) fn is_fresh(&self, range: Range<u64>) -> bool {
        let (blocks, now) = (blocks_of(&range), self.disk.clock.now());
        FileState::of(&self.file).is_ok_and(|state| self.verified.is_fresh(state, blocks, now))
    }

    /// Checks every block of `range` that is not fresh, on a blocking thread, and returns `range`. The check begins
    /// before the future is polled, and continues if it is dropped.
    pub(crate) fn ensure_verified(
        &self,
        range: Range<u64>,
    ) -> impl Future<Output = Result<Range<u64>, BlobError>> + Send + use<> {
        let check = (!self.is_fresh(range.clone()) && self.verify_inline().is_none()).then(|| {
            let (reader, range) = (self.clone(), range.clone());
            self.disk.blocking(move || reader.verify_stale_blocks(range))
        });
        async move {
            if let Some(check) = check {
                check.await?;
            }
            Ok(range)
        }
    }

    /// Returns the checked bytes of a small blob in the page cache. `None` also if they are wrong.
    fn verify_inline(&self) -> Option<Vec<u8>> {
        let size = Some(self.size()).filter(|size| *size <= MAX_INLINE_SIZE)?;
        let (before, now) = (FileState::of(&self.file).ok()?, self.disk.clock.now());
        let content =
            read_cached(&self.file, 0, to_usize(size)).filter(|read| self.verified.list.matches(0, read))?;
        let mut checksums = LeafChecksums::default();
        checksums[0] = checksum(&content);
        self.disk.volume.metrics.hashed_bytes.add(size);
        self.disk.volume.metrics.verified_bytes.add(size);
        self.verified.record_check(before, FileState::of(&self.file).ok()?, 0, checksums, now);
        Some(content)
    }

    fn verify_stale_blocks(&self, range: Range<u64>) -> Result<(), BlobError> {
        for block in blocks_of(&(range.start..range.end.min(self.size()))) {
            if !self.is_fresh(block_range(block, self.size())) {
                self.verify_block(block, |_, _| ())?;
            }
        }
        Ok(())
    }

    /// Returns checked bytes from `offset` on: at most `max_len`, and never past the end of the [`VERIFY_BLOCK_SIZE`]
    /// that contains `offset`. The result is empty only at the end of the blob or if `max_len` is 0.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] after the copy was quarantined. Dropping the future is safe.
    pub async fn read(&self, offset: u64, max_len: usize) -> Result<Bytes, BlobError> {
        if offset >= self.size() || max_len == 0 {
            return Ok(Bytes::new());
        }
        let block = to_usize(offset / VERIFY_BLOCK_SIZE);
        let end = block_range(block, self.size()).end.min(offset.saturating_add(max_len as u64));
        // Passing a read to another thread takes longer than copying the bytes from the page cache.
        let cached = match self.is_fresh(offset..end) {
            true => read_cached(&self.file, offset, to_usize(end - offset)).map(Bytes::from),
            false => self.verify_inline().map(|all| Bytes::from(all).slice(to_usize(offset)..to_usize(end))),
        };
        let bytes = match cached {
            Some(bytes) => bytes,
            None => {
                let reader = self.clone();
                self.disk.blocking(move || reader.read_in_block(block, offset..end)).await?
            }
        };
        self.disk.volume.metrics.read_bytes.add(bytes.len() as u64);
        Ok(bytes)
    }

    /// Like [`Reader::read`], for all bytes of a range inside the blob.
    pub async fn read_all(&self, mut range: Range<u64>) -> Result<Vec<Bytes>, BlobError> {
        let mut pieces = Vec::new();
        while !range.is_empty() {
            let piece = self.read(range.start, to_usize(range.end - range.start)).await?;
            if piece.is_empty() {
                return Err(BlobError::Damaged);
            }
            range.start += piece.len() as u64;
            pieces.push(piece);
        }
        Ok(pieces)
    }

    /// Reads `range`, which lies inside one block.
    fn read_in_block(&self, block: usize, range: Range<u64>) -> Result<Bytes, BlobError> {
        if self.is_fresh(range.clone()) {
            return self.read_exact(range).map(Bytes::from);
        }
        let mut content = Vec::with_capacity(to_usize(range.end - range.start));
        self.verify_block(block, |offset, leaf| {
            let in_leaf = |at: u64| to_usize(at.saturating_sub(offset)).min(leaf.len());
            content.extend_from_slice(&leaf[in_leaf(range.start)..in_leaf(range.end)]);
        })?;
        Ok(content.into())
    }

    /// Reads and checks one block. Passes each checked leaf to `receive`, with its offset in the blob.
    fn verify_block(&self, block: usize, mut receive: impl FnMut(u64, &[u8])) -> Result<(), BlobError> {
        let range = block_range(block, self.size());
        let failed = |error| self.disk.read_error(&self.copy, Some(self.inode), error);
        let state = || FileState::of(&self.file).map_err(failed);
        let (before, now) = (state()?, self.disk.clock.now());
        // A leaf stays in the processor's cache until it is hashed. A whole block would not.
        let mut buffer = vec![0; to_usize(LEAF_SIZE.min(range.end - range.start))];
        let (known, mut checksums) = (self.verified.checksums(before, block), LeafChecksums::default());
        for (position, offset) in range.clone().step_by(LEAF_SIZE as usize).enumerate() {
            let leaf = &mut buffer[..to_usize(LEAF_SIZE.min(range.end - offset))];
            self.file.read_exact_at(leaf, offset).map_err(failed)?;
            checksums[position] = checksum(leaf);
            let is_unchanged = known.is_some_and(|known| known[position] == checksums[position]);
            if !is_unchanged {
                self.disk.volume.metrics.hashed_bytes.add(leaf.len() as u64);
                if !self.verified.list.matches(offset / LEAF_SIZE, leaf) {
                    return Err(self.disk.quarantine(&self.copy, Some(self.inode), WRONG_CONTENT));
                }
            }
            receive(offset, leaf);
        }
        self.disk.volume.metrics.verified_bytes.add(range.end - range.start);
        self.verified.record_check(before, state()?, block, checksums, now);
        Ok(())
    }

    fn read_exact(&self, range: Range<u64>) -> Result<Vec<u8>, BlobError> {
        let mut content = vec![0; to_usize(range.end - range.start)];
        let read = self.file.read_exact_at(&mut content, range.start);
        read.map_err(|error| self.disk.read_error(&self.copy, Some(self.inode), error))?;
        Ok(content)
    }
}

impl Disk {
    /// Opens a copy for reading, with its proven piece list. A missing file is reported as damage.
    pub(crate) fn open_copy(self: Arc<Self>, copy: BlobCopy) -> Result<Reader, BlobError> {
        match Arc::clone(&self).open_if_exists(copy)? {
            Some(reader) => Ok(reader),
            None => Err(self.report_missing(&copy)),
        }
    }

    /// Like [`Disk::open_copy`], but returns `None` for a missing file and does not report it as damage.
    pub(crate) fn open_if_exists(self: Arc<Self>, copy: BlobCopy) -> Result<Option<Reader>, BlobError> {
        let Some((file, state)) = self.open_file(&copy)? else { return Ok(None) };
        let verified = match self.known_list(&copy, state) {
            Some(verified) => verified,
            None => self.remember_list(&copy, self.load_list(&copy, &file, state.inode)?, state),
        };
        Ok(Some(Reader { disk: self, copy, inode: state.inode, file: Arc::new(file), verified }))
    }

    /// Opens a copy without waiting for the disk. `None`: only [`Disk::open_if_exists`] can tell.
    pub(crate) fn open_at_once(self: &Arc<Self>, copy: BlobCopy) -> Option<Reader> {
        let file = open_cached_path(&self.layout.copy(&copy.digest, copy.generation))?;
        let found = file.metadata().ok().filter(|found| found.is_file() && found.len() == copy.size)?;
        let state = FileState::from(&found);
        let verified = self.known_list(&copy, state)?;
        Some(Reader { disk: Arc::clone(self), copy, inode: state.inode, file: Arc::new(file), verified })
    }

    /// Returns the piece list of a copy if that needs no file: it is cached, or the blob is too small to have one.
    fn known_list(&self, copy: &BlobCopy, state: FileState) -> Option<Arc<VerifiedCopy>> {
        let cached = self.verification_cache.get(&(copy.digest, copy.generation));
        cached.filter(|cached| cached.list.is_of(copy.size, copy.pieces_root)).or_else(|| {
            let list =
                (!pieces::has_list(copy.size)).then(|| PieceList::prove(copy.size, copy.pieces_root, &[]));
            Some(self.remember_list(copy, list??, state))
        })
    }

    fn remember_list(&self, copy: &BlobCopy, list: PieceList, state: FileState) -> Arc<VerifiedCopy> {
        let verified = Arc::new(VerifiedCopy::new(list, state));
        self.verification_cache.insert((copy.digest, copy.generation), &verified);
        verified
    }

    /// Opens the file of a copy and checks its length; `None` if there is no file.
    pub(crate) fn open_file(&self, copy: &BlobCopy) -> Result<Option<(File, FileState)>, BlobError> {
        let path = self.layout.copy(&copy.digest, copy.generation);
        let opened = open_regular(&path).and_then(|file| Ok((FileState::of(&file)?, file)));
        let (state, file) = match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| self.read_error(copy, None, error))?,
        };
        if state.size != copy.size {
            return Err(self.quarantine(copy, Some(state.inode), "the file has another length"));
        }
        Ok(Some((file, state)))
    }

    /// Loads and proves the piece list of a copy. Computes it again if the file is missing or damaged.
    pub(crate) fn load_list(&self, copy: &BlobCopy, file: &File, inode: u64) -> Result<PieceList, BlobError> {
        let path = self.layout.pieces(&copy.digest, copy.generation);
        let found = if pieces::has_list(copy.size) { read_list(&path, copy.size) } else { Ok(Vec::new()) };
        let proven = found.ok().and_then(|list| PieceList::prove(copy.size, copy.pieces_root, &list));
        if let Some(list) = proven {
            return Ok(list);
        }
        tracing::warn!(digest = %copy.digest, generation = %copy.generation, "piece list is missing or damaged: computing it again from the blob");
        let mut list = Vec::new();
        let mut hasher = PieceHasher::new();
        read_whole(file, |part| hasher.update(part, &mut list))
            .map_err(|error| self.read_error(copy, Some(inode), error))?;
        hasher.finish(&mut list);
        let proven = PieceList::prove(copy.size, copy.pieces_root, &list);
        let proven = proven.ok_or_else(|| self.quarantine(copy, Some(inode), WRONG_CONTENT))?;
        // The file only saves work for the next reader, so it needs no fsync and may fail. Without the copy's file it
        // is not written, because nothing would ever remove it.
        let _names_lock = self.damage.lock_names();
        let has_copy = self.layout.copy(&copy.digest, copy.generation).exists();
        if has_copy && let Err(error) = std::fs::write(&path, &list) {
            tracing::warn!(digest = %copy.digest, %error, "cannot write the piece list of a blob");
        }
        Ok(proven)
    }

    /// Quarantines the copy if `error` concerns this file, but not if it concerns the process or the whole system.
    pub(crate) fn read_error(&self, copy: &BlobCopy, inode: Option<u64>, error: io::Error) -> BlobError {
        let of_the_file = [
            Errno::IO,
            Errno::ACCESS,
            Errno::PERM,
            Errno::LOOP,
            Errno::ISDIR,
            Errno::NXIO,
            Errno::UCLEAN,
            Errno::BADMSG,
        ];
        let of_the_file = of_the_file.map(|errno| Some(errno.raw_os_error())).contains(&error.raw_os_error())
            || matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData);
        if of_the_file {
            return self.quarantine(copy, inode, &error.to_string());
        }
        let path = self.layout.copy(&copy.digest, copy.generation);
        BlobError::io("read", &path)(error)
    }
}

/// Converts an offset or a block number. It always fits, because a file larger than the address space cannot be stored.
fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn blocks_of(range: &Range<u64>) -> Range<usize> {
    if range.is_empty() {
        return 0..0;
    }
    to_usize(range.start / VERIFY_BLOCK_SIZE)..to_usize(range.end.div_ceil(VERIFY_BLOCK_SIZE))
}

fn block_range(block: usize, size: u64) -> Range<u64> {
    let start = block as u64 * VERIFY_BLOCK_SIZE;
    start..(start + VERIFY_BLOCK_SIZE).min(size)
}
