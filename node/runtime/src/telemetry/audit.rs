//! The audit log of this node: one JSON line ([`AuditEntry`]) for each access decision.
//!
//! The files of `<data-dir>/audit/` are named `<milliseconds since 1970>.jsonl`, after the time of their creation. New
//! lines go to the newest file; when it is full, a new one is created and the oldest is deleted.
//!
//! A separate thread writes the lines, so that no request waits for the disk. If [`QUEUE_CAPACITY`] lines are waiting,
//! or writing fails, entries are dropped and counted. Lines are synced within [`SYNC_INTERVAL`]. A crash may cut off
//! the last line, which readers skip.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use proto::admin::audit::{AuditEntry, AuditPage};
use tokio_util::sync::CancellationToken;

use super::audit_files::{LogFiles, MAX_FILES, file_times, parse_position, path};
use crate::wall_clock::now_ms;

/// Maximum number of lines that wait for the writer.
const QUEUE_CAPACITY: usize = 16_384;
/// Longest time until a written line is synced.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which lines collect after a write, so that requests need not wake the writer for each.
const BATCH_TIME: Duration = Duration::from_millis(50);

/// Lower limit of the file size at which a new file is started, in bytes.
const MIN_FILE_SIZE: u64 = 64 << 10;
/// Longest line that is read, in bytes.
const MAX_LINE_SIZE: u64 = 64 << 10;
/// Maximum length of a reason, in characters. Reasons quote the names of policy statements, which users choose.
const MAX_REASON: usize = 512;
/// Maximum size of the changes that one audit entry lists, in bytes.
///
/// With JSON's escapes, they stay below [`MAX_LINE_SIZE`].
const MAX_CHANGES_SIZE: usize = 8 << 10;
/// Maximum number of entries of one page.
const PAGE_SIZE: usize = 1000;
/// A page ends once this many bytes were read from the files.
const PAGE_BYTES: u64 = 1 << 20;

/// Handle to the audit log. Dropping it waits until all queued entries are written.
#[derive(Debug)]
pub struct AuditLog {
    sender: Option<SyncSender<Task>>,
    writer: Option<JoinHandle<()>>,
    counts: Arc<Counts>,
    directory: PathBuf,
    /// Cancelled when the writer thread ends.
    pub ended: CancellationToken,
}

enum Task {
    Write(String),
    /// Replies whether the lines before it are on disk.
    Sync(SyncSender<bool>),
    /// Replies when the lines before it can be read.
    Flush(SyncSender<bool>),
}

#[derive(Debug, Default)]
struct Counts {
    written: AtomicU64,
    lost: AtomicU64,
}

impl AuditLog {
    /// Opens the log in `directory` and continues it. The files together take about `size` bytes. Blocks.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn open(directory: PathBuf, size: u64) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        let counts = Arc::new(Counts::default());
        let log = LogWriter::open(directory.clone(), (size / MAX_FILES).max(MIN_FILE_SIZE))?;
        let (sender, receiver) = sync_channel(QUEUE_CAPACITY);
        let (counted, ended) = (counts.clone(), CancellationToken::new());
        let guard = ended.clone().drop_guard();
        let writer = std::thread::Builder::new().name("audit".to_owned()).spawn(move || {
            let _guard = guard;
            log.run(&receiver, &counted)
        })?;
        Ok(Self { sender: Some(sender), writer: Some(writer), counts, directory, ended })
    }

    /// Queues an entry for the writer thread.
    pub fn record(&self, entry: &AuditEntry) {
        let reason = entry.reason.chars().take(MAX_REASON).collect();
        let changes = first_changes(&entry.changes);
        let line = serde_json::to_string(&AuditEntry { reason, changes, ..entry.clone() }).ok();
        let sent = line
            .zip(self.sender.as_ref())
            .is_some_and(|(line, sender)| sender.try_send(Task::Write(line)).is_ok());
        if !sent {
            self.counts.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Writes entries, and returns whether all of them are on disk. Blocks.
    pub fn record_durably(&self, entries: &[AuditEntry]) -> bool {
        let lost = self.counts().1;
        entries.iter().for_each(|entry| self.record(entry));
        self.ask_writer(Task::Sync) && self.counts().1 == lost
    }

    /// Waits until the queued entries are in the files. Blocks.
    pub fn flush(&self) {
        self.ask_writer(Task::Flush);
    }

    fn ask_writer(&self, task: fn(SyncSender<bool>) -> Task) -> bool {
        let (reply, answer) = sync_channel(1);
        let is_sent = self.sender.as_ref().is_some_and(|sender| sender.send(task(reply)).is_ok());
        self.writer.iter().for_each(|writer| writer.thread().unpark());
        is_sent && answer.recv() == Ok(true)
    }

    pub fn files(&self) -> LogFiles {
        LogFiles(self.directory.clone())
    }

    /// Returns the numbers of written and of dropped entries.
    pub fn counts(&self) -> (u64, u64) {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        (load(&self.counts.written), load(&self.counts.lost))
    }

    /// Reads a page of entries: after the position `next` of an earlier page, or else from `since_ms` on. Blocks.
    ///
    /// # Errors
    /// `InvalidInput` if `next` is no valid position; otherwise a file cannot be read.
    pub fn read(&self, since_ms: u64, next: Option<&str>) -> io::Result<AuditPage> {
        self.flush();
        let (from, offset) = match next {
            Some(next) => parse_position(next).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?,
            None => (since_ms, 0),
        };
        let mut page = AuditPage {
            entries: Vec::new(),
            next: format!("{from}.{offset}"),
            more: false,
            teams: Vec::new(),
        };
        let mut bytes_read = 0;
        let file_times = file_times(&self.directory)?;
        // A file holds the entries up to the creation time of the next file.
        let first = file_times.partition_point(|created_ms| *created_ms <= from).saturating_sub(1);
        for created_ms in file_times.into_iter().skip(first) {
            let path = path(&self.directory, created_ms);
            let mut file = match File::open(&path) {
                Ok(file) => file,
                // The file was deleted meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let mut at = if created_ms == from { offset } else { 0 };
            file.seek(SeekFrom::Start(at))?;
            let mut lines = BufReader::new(file);
            while page.entries.len() < PAGE_SIZE && bytes_read < PAGE_BYTES {
                let mut line = Vec::new();
                let length = lines.by_ref().take(MAX_LINE_SIZE).read_until(b'\n', &mut line)? as u64;
                let is_whole = line.last() == Some(&b'\n');
                // The end of the file, or a line that is still being written.
                if length == 0 || !is_whole && length < MAX_LINE_SIZE {
                    break;
                }
                (at, bytes_read) = (at + length, bytes_read + length);
                if !is_whole {
                    // Shoal writes no line of this length. The rest is read as another line and fails to parse.
                    continue;
                }
                let entry = serde_json::from_slice::<AuditEntry>(&line).ok();
                page.entries.extend(entry.filter(|entry| entry.time_ms >= since_ms));
            }
            page.next = format!("{created_ms}.{at}");
            if page.entries.len() >= PAGE_SIZE || bytes_read >= PAGE_BYTES {
                page.more = true;
                break;
            }
        }
        Ok(page)
    }
}

fn first_changes(all: &[String]) -> Vec<String> {
    let mut size = 0;
    let fits = |change: &&String| {
        size += change.len();
        size <= MAX_CHANGES_SIZE
    };
    let mut first: Vec<String> = all.iter().take_while(fits).cloned().collect();
    if first.len() < all.len() {
        first.push(format!("and {} more", all.len() - first.len()));
    }
    first
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        drop(self.sender.take());
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}

/// State of the writer thread.
struct LogWriter {
    directory: PathBuf,
    file: File,
    length: u64,
    /// File size at which a new file is started.
    max_file_size: u64,
    is_synced: bool,
    is_failing: bool,
}

impl LogWriter {
    fn open(directory: PathBuf, max_file_size: u64) -> io::Result<Self> {
        let newest = file_times(&directory)?.last().copied();
        let (file, length) = open_for_append(&directory, newest.unwrap_or_else(now_ms))?;
        Ok(Self { directory, file, length, max_file_size, is_synced: true, is_failing: false })
    }

    fn run(mut self, lines: &Receiver<Task>, counts: &Counts) {
        let mut synced = Instant::now();
        loop {
            let first = match lines.recv_timeout(SYNC_INTERVAL) {
                Err(RecvTimeoutError::Disconnected) => break,
                first => first.ok(),
            };
            let is_busy = first.is_some();
            for task in first.into_iter().chain(lines.try_iter().take(QUEUE_CAPACITY)) {
                match task {
                    Task::Write(line) => self.write_and_count(&line, counts),
                    Task::Flush(reply) => _ = reply.send(true),
                    Task::Sync(reply) => {
                        self.sync();
                        _ = reply.send(self.is_synced);
                    }
                }
            }
            if !self.is_synced && synced.elapsed() >= SYNC_INTERVAL {
                self.sync();
                synced = Instant::now();
            }
            if is_busy {
                std::thread::park_timeout(BATCH_TIME);
            }
        }
        self.sync();
    }

    fn write_and_count(&mut self, line: &str, counts: &Counts) {
        let written = self.write(line);
        let counted = if written.is_ok() { &counts.written } else { &counts.lost };
        counted.fetch_add(1, Ordering::Relaxed);
        if let (Err(error), false) = (&written, self.is_failing) {
            tracing::error!(%error, "cannot write the audit log: entries are lost");
        }
        self.is_failing = written.is_err();
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        if self.length >= self.max_file_size {
            self.rotate()?;
        }
        let written = self.file.write_all(format!("{line}\n").as_bytes());
        self.is_synced = false;
        if written.is_err() {
            // Part of the line may have been written. Remove it, so that the next line begins there.
            self.file.set_len(self.length)?;
        }
        written?;
        self.length += line.len() as u64 + 1;
        Ok(())
    }

    /// Starts a new file and deletes the oldest. A crash in between may leave one file too many or too few.
    fn rotate(&mut self) -> io::Result<()> {
        self.sync();
        let present = file_times(&self.directory)?;
        let next = present.last().map_or(0, |newest| newest + 1).max(now_ms());
        (self.file, self.length) = open_for_append(&self.directory, next)?;
        let surplus = (present.len() + 1).saturating_sub(MAX_FILES as usize);
        for oldest in &present[..surplus] {
            fs::remove_file(path(&self.directory, *oldest))?;
        }
        Ok(())
    }

    fn sync(&mut self) {
        if self.is_synced {
            return;
        }
        match self.file.sync_data() {
            Ok(()) => self.is_synced = true,
            Err(error) => tracing::warn!(%error, "cannot sync the audit log: trying again"),
        }
    }
}

/// Opens a file for appending and returns it with its length. Ends a line that a crash cut off.
fn open_for_append(directory: &Path, created_ms: u64) -> io::Result<(File, u64)> {
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .read(true)
        .mode(0o600)
        .open(path(directory, created_ms))?;
    let length = file.seek(SeekFrom::End(0))?;
    let mut last = *b"\n";
    if length > 0 {
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut last)?;
    }
    if last == *b"\n" {
        return Ok((file, length));
    }
    file.write_all(b"\n")?;
    Ok((file, length + 1))
}

#[cfg(test)]
#[path = "audit_test.rs"]
mod tests;
