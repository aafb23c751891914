//! Storage engine: ordered keys and values in one file. Only this module and its submodules name redb.
//!
//! redb was chosen over sled 0.34, which could not be opened after a power cut if it had large values. sled also has no
//! consistent views, and was slower and larger in tests.
//!
//! redb does not verify its checksums when it reads. So every value has its own checksum over its key and content, and
//! a flipped byte is a read error, never another value. A flipped byte in redb's B-tree could still hide a value. So
//! opening verifies the whole file, unless that would take too long.

mod checksum;
mod error;
mod file_view;
mod reader;
mod rewrite;
mod silent_panic;
#[cfg(feature = "simulation")]
mod simulated;
mod value_cache;
mod waiting_file;
mod write_buffer;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use redb::{ReadableDatabase, TableDefinition};

use self::checksum::add_checksum;
use self::error::engine_error;
use self::file_view::{FileView, ReplacedFile};
pub use self::reader::Reader;
use self::silent_panic::catch_silently;
use self::waiting_file::{WaitingFile, wait_while_full};
use self::write_buffer::WriteBuffer;
use super::disk_space::DiskSpace;
use super::error::StorageError;

const TABLE: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("data");
/// Size up to which a file is verified when it is opened. This takes well below a second.
const MAX_VERIFIED_BYTES: u64 = 128 << 20;
/// Readers wait while a write fills the buffer, so a write with more changes than this goes straight to the file.
const MAX_BUFFERED_WRITE: usize = 2000;

/// Time at which a write must be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// The write is on disk when the call returns.
    Now,
    /// The next durable write also makes this one durable. Until then, readers see it, but it is lost if the
    /// engine is dropped or the process ends.
    Later,
}

/// Key with its new value. `None` deletes the key.
pub(super) type Change = (Vec<u8>, Option<Vec<u8>>);

type Table<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;

/// File of keys and values. Writes are atomic and run one after the other.
pub(super) struct Engine {
    database: RwLock<redb::Database>,
    cache_bytes: usize,
    current: Mutex<Current>,
    /// Held during a write, so that the buffer does not change during a transaction.
    writing: Mutex<()>,
    pub(super) path: PathBuf,
    pub(super) space: DiskSpace,
}

/// Result of all writes so far, which readers share.
#[derive(Default)]
struct Current {
    /// `None` after a transaction, until the next reader opens a view.
    file: Option<Arc<FileView>>,
    buffer: Arc<WriteBuffer>,
    replaced: ReplacedFile,
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Drop for Engine {
    /// redb writes when it is closed. That write must not wait for space, and frees more pages if no view is open.
    fn drop(&mut self) {
        self.space.stop_waiting();
        self.current.get_mut().file = None;
    }
}

impl Engine {
    /// Creates an empty file. It gets its name only when it is complete, so that a crash never leaves a partial file
    /// under this name. The caller makes the name durable.
    pub(super) fn create(path: &Path) -> Result<(), StorageError> {
        #[cfg(feature = "simulation")]
        if let Some(file) = simulated::file(path) {
            return file.create().map_err(|source| engine_error(path, source));
        }
        let unfinished = path.with_extension("new");
        let io = |error: std::io::Error| engine_error(path, redb::Error::Io(error));
        match std::fs::remove_file(&unfinished) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(io(error)),
            _ => {}
        }
        let create = || -> Result<(), redb::Error> {
            let transaction = redb::Database::create(&unfinished)?.begin_write()?;
            // So that readers always find the table.
            transaction.open_table(TABLE)?;
            Ok(transaction.commit()?)
        };
        create().map_err(|source| engine_error(path, source))?;
        std::fs::File::open(&unfinished).and_then(|file| file.sync_all()).map_err(io)?;
        std::fs::rename(&unfinished, path).map_err(io)
    }

    pub(super) fn exists(path: &Path) -> std::io::Result<bool> {
        #[cfg(feature = "simulation")]
        if let Some(file) = simulated::file(path) {
            return file.exists();
        }
        path.try_exists()
    }

    /// Opens a file that [`Engine::create`] created. `cache_bytes` limits the memory for its pages.
    pub(super) fn open(path: &Path, cache_bytes: usize) -> Result<Self, StorageError> {
        let open = || -> Result<Self, StorageError> {
            let failed = |source: redb::Error| engine_error(path, source);
            let space = DiskSpace::new(path.parent().unwrap_or(path));
            #[cfg(feature = "simulation")]
            if let Some(file) = simulated::file(path) {
                let database = file.open(cache_bytes).map_err(failed)?;
                return Ok(Self::new(database, cache_bytes, path, space));
            }
            let length = std::fs::metadata(path).map_err(|error| failed(redb::Error::Io(error)))?.len();
            if length == 0 {
                // redb would treat it as a new file.
                return Err(StorageError::Empty { path: path.to_owned() });
            }
            let file = WaitingFile::open(path, space.clone()).map_err(failed)?;
            let database = redb::Database::builder()
                .set_cache_size(cache_bytes)
                .set_check_integrity_on_open(length <= MAX_VERIFIED_BYTES)
                .create_with_backend(file)
                .map_err(|error| failed(error.into()))?;
            Ok(Self::new(database, cache_bytes, path, space))
        };
        // redb panics on some damaged files.
        let opened = wait_while_full(|| catch_silently(open));
        opened.unwrap_or_else(|| Err(StorageError::EnginePanicked { path: path.to_owned() }))
    }

    fn new(database: redb::Database, cache_bytes: usize, path: &Path, space: DiskSpace) -> Self {
        Self {
            database: RwLock::new(database),
            cache_bytes,
            current: Mutex::default(),
            writing: Mutex::default(),
            path: path.to_owned(),
            space,
        }
    }

    /// Returns a view of all writes so far. While the view exists, the space of values that are overwritten after it
    /// cannot be reused.
    pub(super) fn reader(&self) -> Result<Reader, StorageError> {
        let Current { file, buffer, replaced } = &mut *self.current.lock();
        let file = match file {
            Some(file) => file,
            None => {
                let open = || -> Result<_, redb::Error> {
                    Ok(self.database.read().begin_read()?.open_table(TABLE)?)
                };
                let table = open().map_err(|source| engine_error(&self.path, source))?;
                file.insert(Arc::new(FileView::new(table, &self.path, Arc::clone(replaced))))
            }
        };
        Ok(Reader { file: Arc::clone(file), buffer: Arc::clone(buffer) })
    }

    /// Sets each key to its value, or deletes it. Readers and the file get all changes at once. After an error, readers
    /// may see changes that never reach the file.
    pub(super) fn write(
        &self,
        changes: impl IntoIterator<Item = Change>,
        durability: Durability,
    ) -> Result<(), StorageError> {
        let changes: Vec<Change> = changes.into_iter().collect();
        let _writing = self.writing.lock();
        if changes.len() > MAX_BUFFERED_WRITE {
            self.flush(Durability::Later)?;
            return self.transact(durability, |table| {
                changes.iter().try_for_each(|(key, value)| write(table, key, value.as_deref()))
            });
        }
        let is_full = {
            let mut current = self.current.lock();
            let buffer = Arc::make_mut(&mut current.buffer);
            changes.into_iter().for_each(|change| buffer.insert(change));
            buffer.is_full()
        };
        if is_full || durability == Durability::Now { self.flush(durability) } else { Ok(()) }
    }

    /// Moves the buffer to the file. The caller holds `writing`.
    fn flush(&self, durability: Durability) -> Result<(), StorageError> {
        let buffer = Arc::clone(&self.current.lock().buffer);
        self.transact(durability, |table| {
            buffer.iter().try_for_each(|(key, value)| write(table, key, value))
        })?;
        // Until now, readers may have had the changes in both places, with the same result.
        self.current.lock().buffer = Arc::default();
        Ok(())
    }

    /// Sets each key to its value, or deletes it. [`OtherKeys`] says whether all other keys are deleted. All changes
    /// are made, or none. They are durable on return. If `changes` yields an error, nothing is changed.
    pub(super) fn import(
        &self,
        changes: impl IntoIterator<Item = Result<Change, StorageError>>,
        other_keys: OtherKeys,
    ) -> Result<(), StorageError> {
        let _writing = self.writing.lock();
        // Otherwise the buffer would hide imported values.
        self.flush(Durability::Later)?;
        let mut change_error = None;
        let written = self.transact(Durability::Now, |table| {
            if other_keys == OtherKeys::Delete {
                table.retain(|_, _| false)?;
            }
            for change in changes {
                match change {
                    Ok((key, value)) => write(table, &key, value.as_deref())?,
                    Err(error) => {
                        change_error = Some(error);
                        // Any error rolls the transaction back.
                        return Err(redb::Error::Corrupted(String::new()));
                    }
                }
            }
            Ok(())
        });
        change_error.map_or(written, Err)
    }

    fn transact(
        &self,
        durability: Durability,
        change: impl FnOnce(&mut Table<'_>) -> Result<(), redb::Error>,
    ) -> Result<(), StorageError> {
        let run = || -> Result<(), redb::Error> {
            let mut transaction = self.database.read().begin_write()?;
            match durability {
                // Makes the next start after a crash fast, at some cost for each write.
                Durability::Now => transaction.set_quick_repair(true),
                Durability::Later => transaction.set_durability(redb::Durability::None)?,
            }
            change(&mut transaction.open_table(TABLE)?)?;
            // With an older view open, redb would keep the overwritten values until the next durable write.
            self.current.lock().file = None;
            Ok(transaction.commit()?)
        };
        let written = wait_while_full(run);
        // A reader may have opened a view during the commit.
        self.current.lock().file = None;
        written.map_err(|source| engine_error(&self.path, source))
    }
}

fn write(table: &mut Table<'_>, key: &[u8], value: Option<&[u8]>) -> Result<(), redb::Error> {
    match value {
        Some(value) => table.insert(key, add_checksum(key, value).as_slice())?,
        None => table.remove(key)?,
    };
    Ok(())
}

/// Treatment of the keys that have no change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherKeys {
    Keep,
    Delete,
}

#[cfg(test)]
#[path = "engine/engine_test.rs"]
mod tests;
