//! The Raft log and vote of this node.
//!
//! Each change is appended to the [`Segments`] as a [`Record`]. [`EntryTable`] is the result of all records, in memory.
//! All records are read at the start, so that a node with a damaged or incomplete log never answers a request.

mod conflict;
mod disk_sync;
mod entry_table;
mod frame;
mod purged_files;
mod reader;
mod recent_entries;
mod segments;
mod sync_mark;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::sync::Notify;

use self::disk_sync::Syncer;
pub(super) use self::entry_table::LogHead;
use self::entry_table::{EntryLocation, EntryTable, Record};
use self::segments::Segments;
use super::blocking::blocking;
use super::disk_space::DiskSpace;
use super::encoding::Storable;
use super::engine::{Durability, Engine};
use super::error::StorageError;
use super::panic_flag::PanicFlag;
use super::raft_types::{LogId, Vote};

use super::type_config::{Entry, TypeConfig};

/// Total size up to which records are encoded and hashed on the calling thread, in bytes. This takes well below a
/// millisecond. Larger ones go to a thread that may block.
const MAX_INLINE_BYTES: usize = 128 << 10;

/// Clones share one log.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    segments: Arc<Segments>,
    table: Arc<Mutex<EntryTable>>,
    syncer: Arc<Syncer>,
    synced_vote: Arc<Mutex<Option<Vote>>>,
    /// File of the state. Synced before the log entries that it has applied are purged.
    state: Arc<Engine>,
    /// Whether the index of the last committed entry is synced to disk before the entry is applied.
    syncs_before_apply: Arc<AtomicBool>,
    /// The state on disk certainly has all entries before this index.
    durable_state_end: Arc<AtomicU64>,
    /// Notified after each purge.
    purges: Arc<Notify>,
    panic_flag: PanicFlag,
}

/// Time at which a record must be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncMode {
    /// The record is on disk when the call returns.
    Now,
    /// The record is on disk soon.
    Soon,
}

impl LogStore {
    /// Creates an empty log in the new directory `dir`. After a crash, it is complete or absent. The caller makes the
    /// name durable. Blocks.
    pub(super) fn create(dir: &Path, head: LogHead) -> Result<(), StorageError> {
        Segments::create(dir, &Record::Head(head).encode())
    }

    /// Reads the whole log in `dir`. `state` holds the applied entries.
    pub(super) fn open(dir: &Path, state: Arc<Engine>) -> Result<Self, StorageError> {
        let mut table = EntryTable::default();
        let segments = Segments::open(dir, state.space.clone(), &mut |path, start, payload| {
            let record = Record::read(path, start.offset, payload)?;
            let locate = |log_id| EntryLocation { log_id, start, len: payload.len() };
            let damaged = || StorageError::DamagedAt { path: path.to_owned(), offset: start.offset };
            table.apply(&record, locate).then_some(()).ok_or_else(damaged)
        })?;
        if !table.is_complete() {
            return Err(StorageError::Incomplete { path: dir.to_owned(), index: table.first });
        }
        Ok(Self {
            segments: Arc::new(segments),
            table: Arc::new(Mutex::new(table)),
            syncer: Arc::default(),
            synced_vote: Arc::default(),
            state,
            syncs_before_apply: Arc::default(),
            durable_state_end: Arc::default(),
            purges: Arc::default(),
            panic_flag: PanicFlag::default(),
        })
    }

    /// Disk of the log and the state.
    pub(crate) fn space(&self) -> &DiskSpace {
        &self.state.space
    }

    /// Whether a task that used this log has panicked.
    pub(crate) fn has_user_panicked(&self) -> bool {
        self.panic_flag.is_set()
    }

    /// Newest vote that this node has given or accepted.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.head().vote
    }

    /// Newest vote that has reached the disk since the log was opened.
    pub(crate) fn synced_vote(&self) -> Option<Vote> {
        *self.synced_vote.lock()
    }

    /// Id of the node that the log belongs to; `None` in a new log.
    pub(crate) fn owner(&self) -> Option<u64> {
        self.head().owner
    }

    /// Assigns the log to `node`, durably. Blocks.
    pub(crate) fn set_owner(&self, node: NodeId) -> Result<(), StorageError> {
        self.write_blocking(&[Record::Owner(node.get())], SyncMode::Now)
    }

    /// From now on, syncs the index of the last committed entry before that entry is applied. After a crash, the node
    /// can then restore the state that it has shown without any other node. Costs one more sync each time the commit
    /// index advances.
    pub(crate) fn sync_before_apply(&self) {
        self.syncs_before_apply.store(true, Ordering::Relaxed);
    }

    /// Total size of the stored entries, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.table.lock().bytes
    }

    /// Total size of the log files, in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.segments.bytes()
    }

    pub(super) fn purged_index(&self) -> Option<u64> {
        self.head().purged.map(|log_id| log_id.index)
    }

    fn head(&self) -> LogHead {
        self.table.lock().head
    }

    fn path(&self) -> PathBuf {
        self.segments.dir.clone()
    }

    /// Appends records and applies them to the table in memory. With `Soon`, does not block if the segment has room.
    /// Calls never overlap, since Raft changes the log from one task.
    fn write_blocking(&self, records: &[Record], sync: SyncMode) -> Result<(), StorageError> {
        if self.segments.is_full() {
            self.segments.rotate(&Record::Head(self.head()).encode())?;
        }
        let payloads: Vec<_> = records.iter().map(Storable::encode).collect();
        let starts = self.segments.append(&payloads)?;
        {
            let mut table = self.table.lock();
            for ((record, payload), start) in records.iter().zip(&payloads).zip(starts) {
                let locate = |log_id| EntryLocation { log_id, start, len: payload.len() };
                if !table.apply(record, locate) {
                    self.segments.stop_writing();
                    return Err(StorageError::DamagedAt { path: self.path(), offset: start.offset });
                }
            }
        }
        if sync == SyncMode::Now {
            self.segments.sync()?;
        }
        Ok(())
    }

    async fn write(&self, records: Vec<Record>, sync: SyncMode) -> Result<(), StorageError> {
        let size: usize = records.iter().map(Record::size_hint).sum();
        if sync == SyncMode::Soon && size <= MAX_INLINE_BYTES && !self.segments.is_full() {
            // This does not access the disk.
            return self.write_blocking(&records, sync);
        }
        let log = self.clone();
        blocking(self.path(), move || log.write_blocking(&records, sync)).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let head = self.head();
        Ok(LogState { last_purged_log_id: head.purged, last_log_id: head.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let written = self.write(vec![Record::Vote(*vote)], SyncMode::Now).await;
        written.map_err(io::Error::other)?;
        *self.synced_vote.lock() = Some(*vote);
        Ok(())
    }

    /// Synced soon, or at once after [`LogStore::sync_before_apply`]. So after a crash, the stored index may be
    /// slightly older, but the log always has its entry.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        let sync =
            if self.syncs_before_apply.load(Ordering::Relaxed) { SyncMode::Now } else { SyncMode::Soon };
        let written = self.write(vec![Record::Committed(committed)], sync).await;
        written.map_err(io::Error::other)?;
        if sync == SyncMode::Soon {
            self.request_sync(None);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.head().committed)
    }

    /// Does not wait for the disk. Meanwhile a leader sends the entries to the others (Ongaro's thesis, 10.2.1), and a
    /// follower answers heartbeats.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records = entries.into_iter().map(Record::Entry).collect();
        self.write(records, SyncMode::Soon).await.map_err(io::Error::other)?;
        self.request_sync(Some(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = {
            let table = self.table.lock();
            let kept = last.and_then(|last| table.locations(0, last.index + 1).last());
            kept.map_or(table.head.purged, |location| Some(location.log_id))
        };
        let written = self.write(vec![Record::Truncated(last)], SyncMode::Now).await;
        written.map_err(io::Error::other)
    }

    /// Needs no IO if the state on disk already has the purged entries: see [`purged_files`].
    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        if !self.is_in_durable_state(log_id.index) {
            let state = Arc::clone(&self.state);
            let synced = blocking(self.path(), move || state.write([], Durability::Now)).await;
            synced.map_err(io::Error::other)?;
        }
        let written = self.write(vec![Record::Purged(log_id)], SyncMode::Soon).await;
        written.map_err(io::Error::other)?;
        self.purges.notify_one();
        Ok(())
    }
}

#[cfg(test)]
#[path = "log/log_test.rs"]
mod tests;
