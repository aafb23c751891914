//! Free space on the disk of the metadata.
//!
//! A write that finds the disk full waits until there is space again. openraft and redb take every failed write as
//! final, although nothing is damaged: the metadata of this node would stop until a restart.
//!
//! The file `ballast` only takes up space. Other programs may fill the disk to the last byte: then the metadata and the
//! next start of the node use the space of this file.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustix::fs::FallocateFlags;

const BALLAST_FILE: &str = "ballast";
/// Maximum number of bytes that are kept free by default.
const MAX_RESERVE: u64 = 32 << 20;
/// Time before a write that found the disk full is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Disk of one metadata directory. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct DiskSpace(Arc<SpaceState>);

#[derive(Debug)]
struct SpaceState {
    dir: PathBuf,
    reserve_bytes: OnceLock<u64>,
    /// Whether less than the reserve was free at the last measurement.
    is_low: AtomicBool,
    /// Number of writes that wait for space.
    waiting: AtomicUsize,
    is_stopping: AtomicBool,
}

/// Result of one measurement, in bytes.
struct Measured {
    free: u64,
    reserve: u64,
}

impl DiskSpace {
    pub(super) fn new(dir: &Path) -> Self {
        Self(Arc::new(SpaceState {
            dir: dir.to_owned(),
            reserve_bytes: OnceLock::new(),
            is_low: AtomicBool::new(false),
            waiting: AtomicUsize::new(0),
            is_stopping: AtomicBool::new(false),
        }))
    }

    /// Sets the number of bytes to keep free, once. The default is a fortieth of the volume, at most [`MAX_RESERVE`].
    pub(crate) fn set_reserve(&self, bytes: u64) {
        let _ = self.0.reserve_bytes.set(bytes);
        self.measure();
    }

    /// Whether less than the reserve was free at the last measurement.
    pub(crate) fn is_low(&self) -> bool {
        self.0.is_low.load(Ordering::Relaxed)
    }

    /// Measures the free space. Fails if it is less than the reserve.
    pub(super) fn check(&self) -> io::Result<()> {
        self.measure();
        if self.is_low() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Whether `bytes` more fit, if they may use the reserve.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.measure().is_some_and(|space| bytes <= space.free)
    }

    /// Waits until an eighth of the reserve is free, or an eighth of [`MAX_RESERVE`] if that is less. Blocks.
    ///
    /// Called before a change of the state. redb holds locks while it writes. If it waited for space then, readers
    /// would wait, too.
    pub(super) fn wait_for_room(&self) {
        let check = || -> io::Result<()> {
            let is_full = |space: &Measured| space.free < space.reserve.min(MAX_RESERVE) / 8;
            if self.measure().as_ref().is_some_and(is_full) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            Ok(())
        };
        // Fails only while the node stops.
        let _ = self.retry_while_full(check);
    }

    /// Whether a write waits for space.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.0.waiting.load(Ordering::Relaxed) > 0
    }

    /// From now on, a write fails if the disk is full. Otherwise the process could not end.
    pub(crate) fn stop_waiting(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Runs `write`, and repeats it while the disk is full. Blocks.
    pub(super) fn retry_while_full<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut is_waiting = false;
        let result = loop {
            let result = write();
            if !result.as_ref().is_err_and(is_full) || self.0.is_stopping.load(Ordering::Relaxed) {
                break result;
            }
            if self.shrink_ballast() {
                continue;
            }
            if !is_waiting {
                is_waiting = true;
                if self.0.waiting.fetch_add(1, Ordering::Relaxed) == 0 {
                    let path = self.0.dir.display();
                    tracing::error!(%path, "the disk is full: this node changes no metadata until there is space");
                }
            }
            std::thread::sleep(RETRY_DELAY);
        };
        if is_waiting && self.0.waiting.fetch_sub(1, Ordering::Relaxed) == 1 && result.is_ok() {
            tracing::info!("the disk has space again: this node continues to change metadata");
        }
        result
    }

    /// Measures the free space. If there is enough, grows the ballast back to half the size of the reserve. Blocks.
    pub(crate) fn refresh(&self) {
        let Some(Measured { free, reserve }) = self.measure() else { return };
        let size = reserve / 2;
        if size == 0 || free < reserve.saturating_add(size) {
            return;
        }
        let path = self.0.dir.join(BALLAST_FILE);
        let refill = || -> io::Result<()> {
            let file = File::options().write(true).create(true).truncate(false).open(path)?;
            if file.metadata()?.len() < size {
                rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, size)?;
            }
            Ok(())
        };
        if let Err(error) = refill() {
            // Some file systems cannot reserve space.
            tracing::debug!(%error, "cannot reserve space for a full disk");
        }
    }

    /// Releases half of the ballast. Keeps an eighth of the reserve for the next start. Returns false if no more can be
    /// released.
    fn shrink_ballast(&self) -> bool {
        let shrink = || -> io::Result<bool> {
            let file = File::options().write(true).open(self.0.dir.join(BALLAST_FILE))?;
            let size = file.metadata()?.len();
            let kept = self.measure().map_or(size, |space| (size / 2).max(space.reserve / 8));
            if kept < size {
                file.set_len(kept)?;
            }
            Ok(kept < size)
        };
        shrink().unwrap_or(false)
    }

    /// `None`: the free space cannot be read. Then a full disk makes the write itself wait.
    fn measure(&self) -> Option<Measured> {
        let volume = rustix::fs::statvfs(&self.0.dir).ok()?;
        let default = || (volume.f_blocks.saturating_mul(volume.f_frsize) / 40).min(MAX_RESERVE);
        let reserve = self.0.reserve_bytes.get().copied().unwrap_or_else(default);
        let free = volume.f_bavail.saturating_mul(volume.f_frsize);
        self.0.is_low.store(free < reserve, Ordering::Relaxed);
        Some(Measured { free, reserve })
    }
}

/// Releases all space that the metadata directory `dir` holds for a full disk, so that a node can start. The running
/// node reserves it again. Blocks.
pub fn release_ballast(dir: &Path) {
    // Without this file, there is nothing to release.
    let _ = std::fs::remove_file(dir.join(BALLAST_FILE));
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn disk_space(reserve: u64) -> (TempDir, DiskSpace) {
        let dir = TempDir::new().unwrap();
        let space = DiskSpace::new(dir.path());
        space.set_reserve(reserve);
        (dir, space)
    }

    #[test]
    fn a_write_waits_while_the_disk_is_full_and_fails_for_other_reasons() {
        let (_dir, space) = disk_space(0);
        let mut outcomes =
            [Err(io::ErrorKind::StorageFull), Err(io::ErrorKind::QuotaExceeded), Ok(7)].into_iter();
        let written = space.retry_while_full(|| outcomes.next().unwrap().map_err(io::Error::from));
        assert_eq!((written.unwrap(), space.is_exhausted()), (7, false));
        let failed = space.retry_while_full(|| Err::<(), _>(io::ErrorKind::PermissionDenied.into()));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        space.stop_waiting();
        let failed = space.retry_while_full(|| Err::<(), _>(io::ErrorKind::StorageFull.into()));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn a_full_disk_gets_the_ballast_but_for_the_part_of_the_next_start() {
        let (dir, space) = disk_space(64 << 10);
        let size = || std::fs::metadata(dir.path().join(BALLAST_FILE)).map_or(0, |file| file.len());
        space.refresh();
        assert_eq!(size(), 32 << 10);
        let mut writes = 0;
        let written = space.retry_while_full(|| {
            writes += 1;
            if writes <= 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        written.unwrap();
        assert_eq!(size(), 8 << 10);
        assert!(!space.shrink_ballast());
        release_ballast(dir.path());
        assert_eq!(size(), 0);
    }

    #[test]
    fn a_change_of_the_state_does_not_begin_while_the_disk_is_full() {
        // This file system has no free space.
        let space = DiskSpace::new(Path::new("/proc"));
        space.set_reserve(MAX_RESERVE);
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| space.wait_for_room());
            let started = std::time::Instant::now();
            while !space.is_exhausted() && started.elapsed() < Duration::from_secs(60) {
                std::thread::sleep(Duration::from_millis(1));
            }
            let is_waiting = space.is_exhausted() && !waiting.is_finished();
            // Before the check, because the scope waits for the thread also after a panic.
            space.stop_waiting();
            assert!(is_waiting);
        });
        disk_space(u64::MAX).1.wait_for_room();
    }

    #[test]
    fn without_its_reserve_a_disk_is_low() {
        let (dir, space) = disk_space(u64::MAX);
        space.refresh();
        assert!(space.is_low() && space.check().is_err() && !dir.path().join(BALLAST_FILE).exists());
        assert!(!disk_space(0).1.is_low());
    }
}
