//! File of the storage engine whose writes wait while the disk is full. Part of `engine`, because only that module uses
//! redb.
//!
//! redb also writes on threads that only read, to free memory, and ignores a failure there. These threads may serve
//! clients, so they never wait.

use std::cell::Cell;
use std::fs::File;
use std::ops::Bound;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

use crate::storage::disk_space::DiskSpace;

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(false) };
}

/// Runs `change`. Meanwhile, writes of this thread to a [`WaitingFile`] wait while the disk is full.
pub(super) fn wait_while_full<T>(change: impl FnOnce() -> T) -> T {
    let could_wait = MAY_WAIT.replace(true);
    let result = change();
    MAY_WAIT.set(could_wait);
    result
}

#[derive(Debug)]
pub(super) struct WaitingFile {
    file: FileBackend,
    space: DiskSpace,
}

impl WaitingFile {
    /// Opens an existing file.
    pub(super) fn open(path: &Path, space: DiskSpace) -> Result<Self, redb::Error> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self { file: FileBackend::new(file), space })
    }

    fn write_or_wait(&self, mut write: impl FnMut() -> BackendResult<()>) -> BackendResult<()> {
        if MAY_WAIT.get() { Ok(self.space.retry_while_full(|| Ok(write()?))?) } else { write() }
    }
}

type BackendResult<T> = Result<T, BackendError>;

impl StorageBackend for WaitingFile {
    fn len(&self) -> BackendResult<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> BackendResult<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> BackendResult<()> {
        self.write_or_wait(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> BackendResult<()> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> BackendResult<()> {
        self.write_or_wait(|| self.file.write(offset, data))
    }

    fn close(&self) -> BackendResult<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<bool> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<bool> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<()> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<()> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<()> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> BackendResult<bool> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};
    use std::{io, thread};

    use super::*;

    #[test]
    fn only_a_change_waits_for_space() {
        // Every write to this device finds the disk full.
        let device = Path::new("/dev/full");
        let space = DiskSpace::new(Path::new("/dev"));
        let file = WaitingFile::open(device, space.clone()).unwrap();
        let write = || file.write(0, b"page").map_err(|error| io::Error::from(error).kind());
        assert_eq!(write(), Err(io::ErrorKind::StorageFull));
        thread::scope(|scope| {
            let change = scope.spawn(|| wait_while_full(write));
            let started = Instant::now();
            while !space.is_exhausted() && started.elapsed() < Duration::from_secs(60) {
                thread::sleep(Duration::from_millis(1));
            }
            let (written, is_waiting) = (write(), space.is_exhausted() && !change.is_finished());
            // Before the checks, because the scope waits for the thread also after a panic.
            space.stop_waiting();
            assert_eq!(written, Err(io::ErrorKind::StorageFull));
            assert!(is_waiting);
            assert_eq!(change.join().unwrap(), Err(io::ErrorKind::StorageFull));
        });
    }
}
