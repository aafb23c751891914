//! Checks a whole stored copy as it is on the disk now. Bypasses the page cache and the cache of recent checks.

use std::fs::File;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::{io, panic, thread};

use proto::blob::BlobCopy;
use rustix::fs::{Advice, fadvise};

use crate::disk::Disk;
use crate::error::BlobError;
use crate::pieces::{self, LEAF_SIZE, PieceList};
use crate::quarantine::WRONG_CONTENT;
use crate::verification_cache::FileState;

/// Bytes checked in one call of [`Scrub::check_next_chunk`], after which the caller can apply its rate limit or stop.
const CHUNK_SIZE: u64 = 4 * 1024 * 1024;

/// Added to the nice value of the threads that check. They get a tenth of a core that another thread also wants, which
/// is still more than the default rate needs.
const NICE_INCREMENT: i32 = 10;

/// A check in progress.
pub struct Scrub {
    disk: Arc<Disk>,
    copy: BlobCopy,
    file: File,
    inode: u64,
    list: PieceList,
    /// Number of bytes that were checked.
    checked: u64,
}

/// See [`crate::BlobStore::scrub`]. Blocks.
pub(crate) fn begin(disk: &Arc<Disk>, copy: BlobCopy) -> Result<Option<Scrub>, BlobError> {
    let Some((file, FileState { inode, .. })) = disk.open_file(&copy)? else { return Ok(None) };
    let list = disk.load_list(&copy, &file, inode)?;
    Ok(Some(Scrub { disk: Arc::clone(disk), copy, file, inode, list, checked: 0 }))
}

impl Scrub {
    /// Checks up to 4 MiB, at low priority. Returns the number of checked bytes, and the rest of the check unless the
    /// copy is complete.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] after the copy was quarantined. Dropping the future is safe.
    pub async fn check_next_chunk(mut self) -> Result<(u64, Option<Self>), BlobError> {
        let disk = Arc::clone(&self.disk);
        let check = move || {
            let checked = at_low_priority(|| self.check_chunk());
            let checked = checked.map_err(BlobError::io("start a thread for", self.disk.layout.root()))??;
            Ok((checked, (self.checked < self.copy.size).then_some(self)))
        };
        disk.blocking(check).await
    }

    fn check_chunk(&mut self) -> Result<u64, BlobError> {
        let start = self.checked;
        let end = self.copy.size.min(start + CHUNK_SIZE);
        // The bytes must come from the disk. If the kernel ignores the advice, the check only becomes weaker.
        let forget = |file: &File| {
            _ = NonZeroU64::new(end - start).map(|len| fadvise(file, start, Some(len), Advice::DontNeed));
        };
        forget(&self.file);
        let mut buffer = vec![0; LEAF_SIZE as usize];
        for index in start / LEAF_SIZE..pieces::leaf_count(end) {
            let leaf = &mut buffer[..pieces::leaf_len(self.copy.size, index).unwrap_or_default()];
            if let Err(error) = self.file.read_exact_at(leaf, index * LEAF_SIZE) {
                return Err(self.disk.read_error(&self.copy, Some(self.inode), error));
            }
            if !self.list.matches(index, leaf) {
                return Err(self.disk.quarantine(&self.copy, Some(self.inode), WRONG_CONTENT));
            }
        }
        forget(&self.file);
        self.checked = end;
        self.disk.volume.metrics.scrubbed_bytes.add(end - start);
        Ok(end - start)
    }
}

/// Runs `work` on a new thread with a low priority, and waits for it. A thread of the runtime cannot be used, because
/// it could not raise its priority again.
fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let run = || {
            // On Linux, this changes only the calling thread. If a sandbox forbids it, the check runs anyway.
            _ = rustix::process::nice(NICE_INCREMENT);
            work()
        };
        let thread = thread::Builder::new().name("scrub".into()).spawn_scoped(scope, run)?;
        Ok(thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_check_runs_at_low_priority() {
        let nice = || rustix::process::getpriority_process(None).expect("a priority");
        let before = nice();
        assert_eq!(at_low_priority(nice).expect("a thread"), (before + NICE_INCREMENT).min(19));
        assert_eq!(nice(), before);
    }
}
