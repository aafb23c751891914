//! Files of the log: records in numbered segments.
//!
//! ```text
//! log/00000001.log   frames (see [`frame`]); the first one has a head
//! log/00000002.log   started when the previous segment was full and on disk; only the last segment grows
//! log/synced         position up to which the log was on disk at the last sync (see [`sync_mark`])
//! ```
//!
//! After the records of the last segment follow zeros: space that is reserved for the next records.
//!
//! A crash can cut off records that were not synced. So an incomplete end of the last segment is removed at the start.
//! But if a later frame or `synced` says that this part was on disk, it is damaged, and the log is refused. After a
//! failed write or sync, nothing is written or synced again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::super::disk_space::DiskSpace;
use super::super::error::StorageError;
use super::super::file::{self, File};
use super::frame::{self, SegmentOffset};
use super::sync_mark;

/// Size from which a segment gets no further records, in bytes.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Disk space is reserved in steps of this many bytes.
const RESERVATION_STEP: u64 = 1 << 20;
const MARK_FILE: &str = "synced";

/// Callback for each record: its file, location and payload.
pub(super) type RecordVisitor<'a> = dyn FnMut(&Path, SegmentOffset, &[u8]) -> Result<(), StorageError> + 'a;

/// Segment files of the log. All methods block on IO, except [`Segments::append`] and those that only read a field.
#[derive(Debug)]
pub(super) struct Segments {
    pub(super) dir: PathBuf,
    tail: Mutex<Tail>,
    /// Held during a sync. Locked before `tail`.
    syncing: Mutex<()>,
    mark: File,
    space: DiskSpace,
}

#[derive(Debug, Default)]
struct Tail {
    /// Segments by number. Only the last one grows.
    segments: BTreeMap<u64, Segment>,
    /// End of the last segment that is not in its file yet. The next sync writes it.
    unwritten: Vec<u8>,
    /// Number of bytes of the last segment that are on disk.
    synced: u64,
    /// Bytes appended since the start of the process, and how many of them are on disk.
    appended: u64,
    appended_synced: u64,
    is_broken: bool,
}

#[derive(Clone, Debug)]
struct Segment {
    file: Arc<File>,
    /// Bytes of the records.
    len: u64,
    /// Bytes that are reserved in the file.
    reserved: u64,
}

impl Segments {
    /// Creates an empty log in the new directory `dir`. After a crash, it is complete or absent. The caller makes the
    /// name durable.
    pub(super) fn create(dir: &Path, head: &[u8]) -> Result<(), StorageError> {
        file::create_dir(dir, |dir| create_segment(dir, 1, head).map(drop)).map_err(io_error(dir))
    }

    /// Reads the log in `dir` and calls `visit` for each record.
    pub(super) fn open(
        dir: &Path,
        space: DiskSpace,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<Self, StorageError> {
        let names = file::names(dir).map_err(io_error(dir))?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
        numbers.sort_unstable();
        let mark_path = dir.join(MARK_FILE);
        let mark = File::open(&mark_path).map_err(io_error(&mark_path))?;
        let marked = sync_mark::decode(&mark.read_all().map_err(io_error(&mark_path))?);
        let first = numbers.first().copied().unwrap_or(1);
        let last = numbers.last().copied().unwrap_or(1).max(marked.map_or(0, |start| start.segment));
        if let Some(missing) = (first..=last).find(|number| numbers.binary_search(number).is_err()) {
            return Err(StorageError::Missing { path: segment_path(dir, missing) });
        }
        let mut segments = BTreeMap::new();
        for number in first..=last {
            let path = segment_path(dir, number);
            let file = File::open(&path).map_err(io_error(&path))?;
            let content = file.read_all().map_err(io_error(&path))?;
            let len = read_frames(&path, number, &content, visit)?;
            let is_short = marked.is_some_and(|mark| mark.segment == number && mark.offset > len);
            if is_short || len < content.len() as u64 || len == 0 {
                let is_first = len == 0 && number == first;
                if is_short || is_first || number < last || frame::was_synced(&content, number, len) {
                    return Err(StorageError::DamagedAt { path, offset: len });
                }
                if len == 0 {
                    // The crash came before its first record was on disk, so it never had entries.
                    file::remove(&path).and_then(|()| file::sync_names(dir)).map_err(io_error(&path))?;
                    break;
                }
                file.set_len(len).map_err(io_error(&path))?;
            }
            if number == last {
                // After a failed sync, the system may treat unwritten pages as written. Then the sync below would
                // write nothing, so these bytes are written again.
                let synced = marked.filter(|mark| mark.segment == number).map_or(0, |mark| mark.offset);
                let doubtful = usize::try_from(synced).ok().and_then(|from| content.get(from..len as usize));
                file.write_at(synced, doubtful.unwrap_or_default()).map_err(io_error(&path))?;
            }
            segments.insert(number, Segment { file: Arc::new(file), len, reserved: len });
        }
        let tail = Mutex::new(Tail { segments, ..Tail::default() });
        let opened = Self { dir: dir.to_owned(), tail, syncing: Mutex::new(()), mark, space };
        // The records that were just read must survive a crash, since the node acts on them.
        opened.sync_last()?;
        Ok(opened)
    }

    /// Total size of all segments, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.tail.lock().segments.values().map(|segment| segment.len).sum()
    }

    pub(super) fn stop_writing(&self) {
        self.tail.lock().is_broken = true;
    }

    /// Number of the last segment.
    pub(super) fn last_number(&self) -> u64 {
        self.tail.lock().last().map_or(0, |(number, _)| number)
    }

    /// Whether the next record needs a new segment.
    pub(super) fn is_full(&self) -> bool {
        self.tail.lock().last().is_none_or(|(_, segment)| segment.len >= SEGMENT_BYTES)
    }

    /// Starts a new segment with `head`. First syncs the last one and removes its reserved space.
    pub(super) fn rotate(&self, head: &[u8]) -> Result<(), StorageError> {
        let _syncing = self.syncing.lock();
        self.sync_last()?;
        let (number, full) = self.tail.lock().last_writable(&self.dir)?;
        let truncated = full.file.set_len(full.len).and_then(|()| full.file.sync());
        let create = || create_segment(&self.dir, number + 1, head);
        let created = truncated.and_then(|()| self.space.retry_while_full(create));
        let mut tail = self.tail.lock();
        match created {
            // Appending must not happen during this call, because the record would be in the wrong file.
            Ok(_) if !tail.unwritten.is_empty() => {
                tail.is_broken = true;
                Err(StorageError::Broken { path: self.dir.clone() })
            }
            Ok(segment) => {
                tail.synced = segment.len;
                tail.segments.insert(number + 1, segment);
                Ok(())
            }
            Err(error) => {
                tail.is_broken = true;
                Err(io_error(&segment_path(&self.dir, number + 1))(error))
            }
        }
    }

    /// Appends records in memory, and returns their starts. [`Segments::sync`] writes them to disk. Does not block.
    pub(super) fn append(&self, payloads: &[Vec<u8>]) -> Result<Vec<SegmentOffset>, StorageError> {
        let mut tail = self.tail.lock();
        let (number, mut segment) = tail.last_writable(&self.dir)?;
        if payloads.iter().any(|payload| payload.len() > frame::MAX_PAYLOAD) {
            // Reading would reject such a record.
            return Err(io_error(&segment_path(&self.dir, number))(io::ErrorKind::InvalidInput.into()));
        }
        let (before, synced) = (segment.len, tail.synced);
        let mut starts = Vec::with_capacity(payloads.len());
        for payload in payloads {
            let start = SegmentOffset { segment: number, offset: segment.len };
            frame::push(&mut tail.unwritten, start, synced, payload);
            segment.len += frame::size(payload.len());
            starts.push(start);
        }
        tail.appended += segment.len - before;
        tail.segments.insert(number, segment);
        Ok(starts)
    }

    /// Whether a sync would write records.
    pub(super) fn needs_sync(&self) -> bool {
        let tail = self.tail.lock();
        tail.appended_synced < tail.appended && !tail.is_broken
    }

    /// Writes everything that was appended before the call, durably. Parallel calls share one sync.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        let appended = self.tail.lock().appended;
        let _syncing = self.syncing.lock();
        let synced = self.tail.lock().appended_synced;
        if synced >= appended { Ok(()) } else { self.sync_last() }
    }

    /// Syncs the last segment. The caller holds `syncing` or has the only reference.
    fn sync_last(&self) -> Result<(), StorageError> {
        let (number, mut segment, appended, bytes) = {
            let mut tail = self.tail.lock();
            let (number, segment) = tail.last_writable(&self.dir)?;
            (number, segment, tail.appended, std::mem::take(&mut tail.unwritten))
        };
        let synced = segment.write_last(&bytes, &self.space);
        let synced = synced.map_err(io_error(&segment_path(&self.dir, number)));
        let marked = synced.and_then(|()| {
            let mark = sync_mark::encode(SegmentOffset { segment: number, offset: segment.len });
            let written = self.space.retry_while_full(|| self.mark.write_at(0, &mark));
            written.map_err(io_error(&self.dir.join(MARK_FILE)))
        });
        let mut tail = self.tail.lock();
        if marked.is_err() {
            tail.is_broken = true;
        } else {
            tail.synced = segment.len;
            tail.appended_synced = appended;
            if let Some(last) = tail.segments.get_mut(&number) {
                last.reserved = segment.reserved;
            }
        }
        marked
    }

    /// Reads the record at `start`, whose payload has `len` bytes.
    pub(super) fn read(&self, start: SegmentOffset, len: usize) -> Result<Vec<u8>, StorageError> {
        let path = segment_path(&self.dir, start.segment);
        let damaged = || StorageError::DamagedAt { path: path.clone(), offset: start.offset };
        let is_in_file = {
            let tail = self.tail.lock();
            tail.last().is_none_or(|(last, _)| start.segment < last || start.offset < tail.synced)
        };
        if !is_in_file {
            self.sync()?;
        }
        let segment = self.tail.lock().segments.get(&start.segment).cloned().ok_or_else(damaged)?;
        let mut bytes = vec![0; usize::try_from(frame::size(len)).map_err(|_| damaged())?];
        segment.file.read_at(start.offset, &mut bytes).map_err(io_error(&path))?;
        let frame = frame::read(&bytes, start).ok_or_else(damaged)?;
        Ok(frame.payload.to_vec())
    }

    /// Deletes the segments before `number`, oldest first. Always keeps the last one.
    pub(super) fn remove_before(&self, number: u64) -> Result<(), StorageError> {
        loop {
            let (oldest, last) = {
                let tail = self.tail.lock();
                let (last, _) = tail.last_writable(&self.dir)?;
                (tail.segments.first_key_value().map_or(last, |(oldest, _)| *oldest), last)
            };
            if oldest >= number.min(last) {
                return Ok(());
            }
            let path = segment_path(&self.dir, oldest);
            // Each deletion is made durable before the next, since a gap between segments counts as damage.
            file::remove(&path).and_then(|()| file::sync_names(&self.dir)).map_err(io_error(&path))?;
            self.tail.lock().segments.remove(&oldest);
        }
    }
}

impl Segment {
    /// Writes the last `bytes` of the segment, durably.
    fn write_last(&mut self, bytes: &[u8], space: &DiskSpace) -> io::Result<()> {
        let start = self.len - bytes.len() as u64;
        space.retry_while_full(|| self.file.write_at(start, bytes))?;
        // After the write, so that the reservation cannot take the last free blocks from these bytes.
        if self.len > self.reserved {
            self.reserved = self.len.next_multiple_of(RESERVATION_STEP);
            self.file.reserve(self.len, self.reserved);
        }
        self.file.sync()
    }
}

impl Tail {
    fn last(&self) -> Option<(u64, &Segment)> {
        self.segments.last_key_value().map(|(number, segment)| (*number, segment))
    }

    /// Returns the last segment. `Err`: an earlier write or sync failed.
    fn last_writable(&self, dir: &Path) -> Result<(u64, Segment), StorageError> {
        let last = self.last().filter(|_| !self.is_broken);
        let broken = || StorageError::Broken { path: dir.to_owned() };
        last.map(|(number, segment)| (number, segment.clone())).ok_or_else(broken)
    }
}

/// Creates segment `number`, durably.
fn create_segment(dir: &Path, number: u64, head: &[u8]) -> io::Result<Segment> {
    let file = File::open(&segment_path(dir, number))?;
    let mut bytes = Vec::new();
    frame::push(&mut bytes, SegmentOffset { segment: number, offset: 0 }, 0, head);
    // A crash may have left the start of an earlier try.
    file.set_len(0)?;
    file.write_at(0, &bytes)?;
    file.sync()?;
    file::sync_names(dir)?;
    let len = bytes.len() as u64;
    Ok(Segment { file: Arc::new(file), len, reserved: len })
}

/// Calls `visit` for each valid frame. Returns the offset after the last one.
fn read_frames(
    path: &Path,
    segment: u64,
    content: &[u8],
    visit: &mut RecordVisitor<'_>,
) -> Result<u64, StorageError> {
    let mut offset = 0;
    loop {
        let start = SegmentOffset { segment, offset };
        let rest = usize::try_from(offset).ok().and_then(|offset| content.get(offset..)).unwrap_or_default();
        let Some(frame) = frame::read(rest, start) else { return Ok(offset) };
        visit(path, start, frame.payload)?;
        offset += frame::size(frame.payload.len());
    }
}

fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:08}.log"))
}

fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(".log").filter(|digits| digits.len() >= 8)?.parse().ok()
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> StorageError + use<> {
    let path = path.to_owned();
    |source| StorageError::Engine { path, source: source.into() }
}

#[cfg(test)]
#[path = "segments_test.rs"]
mod tests;
