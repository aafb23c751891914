//! Opens, reads and removes single files. Never follows symbolic links. All functions block, except
//! [`open_cached_path`] and [`read_cached`].

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSliceMut};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{Advice, CWD, Mode, OFlags, ResolveFlags, fadvise, openat2};
use rustix::io::{ReadWriteFlags, preadv2};

use crate::error::BlobError;
use crate::pieces::{self, LEAF_SIZE};

/// Bytes written between two calls of fdatasync. Limits dirty memory and keeps the last call short.
pub(crate) const SYNC_EVERY: u64 = 32 * 1024 * 1024;

/// Bytes read at once when a whole file is read.
const READ_SIZE: usize = LEAF_SIZE as usize;

/// Opens an existing regular file. Does not follow symbolic links or wait for pipes and devices.
pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = OpenOptions::new().read(true).custom_flags(flags.bits().cast_signed()).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Opens a file if the kernel has cached its whole path. Never waits for the disk. Also returns `None` after an error,
/// and before Linux 5.12.
pub(crate) fn open_cached_path(path: &Path) -> Option<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED).ok().map(File::from)
}

/// Passes the content of a file to `part`, buffer by buffer.
pub(crate) fn read_whole(file: &File, part: impl FnMut(&[u8])) -> io::Result<()> {
    read_from(file, 0, part)
}

/// Like [`read_whole`], for the content from `offset` on.
pub(crate) fn read_from(file: &File, mut offset: u64, mut part: impl FnMut(&[u8])) -> io::Result<()> {
    let mut buffer = vec![0; READ_SIZE];
    loop {
        match file.read_at(&mut buffer, offset) {
            Ok(0) => return Ok(()),
            Ok(read) => {
                part(&buffer[..read]);
                offset += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Reads `len` bytes if all of them are in the page cache. Never waits for the disk. Also returns `None` after an
/// error, and on file systems that cannot tell.
pub(crate) fn read_cached(file: &File, offset: u64, len: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; len];
    let read = preadv2(file, &mut [IoSliceMut::new(&mut bytes)], offset, ReadWriteFlags::NOWAIT);
    (read == Ok(len)).then_some(bytes)
}

/// Makes later reads of a file come from the disk. After a failed write, the kernel keeps the bytes in the page cache
/// as if they were written, and no later fsync reports them. If the kernel ignores this call, reads may still show such
/// bytes.
pub(crate) fn forget_cached_pages(path: &Path) {
    _ = open_regular(path).map(|file| fadvise(&file, 0, None, Advice::DontNeed));
}

pub(crate) fn read_list(path: &Path, size: u64) -> io::Result<Vec<u8>> {
    let file = open_regular(path)?;
    if file.metadata()?.len() != pieces::leaf_count(size) * pieces::ENTRY_SIZE {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut list = Vec::new();
    read_whole(&file, |part| list.extend_from_slice(part))?;
    Ok(list)
}

/// Opens a file for reading and writing, and creates it if needed.
pub(crate) fn open_or_create(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW.bits().cast_signed();
    OpenOptions::new().read(true).write(true).create(true).truncate(false).custom_flags(flags).open(path)
}

/// Returns the metadata of a file; `None` if it was removed in the meantime.
pub(crate) fn metadata_if_exists(path: &Path) -> Result<Option<fs::Metadata>, BlobError> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(BlobError::io("read the metadata of", path)),
    }
}

/// Converts a time to milliseconds since 1970.
pub(crate) fn unix_millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Removes the files that exist. Returns whether there was one. A failure is only logged.
pub(crate) fn remove_all(paths: &[&PathBuf]) -> bool {
    let removed = paths.iter().map(|path| {
        let failed = |error: &_| tracing::warn!(%error, "cannot remove a file that is no longer needed");
        remove_if_exists(path).inspect_err(failed).unwrap_or(false)
    });
    // `count` removes every file, where `any` would stop at the first.
    removed.filter(|removed| *removed).count() > 0
}

/// Removes a file. Returns false if it did not exist.
pub(crate) fn remove_if_exists(path: &Path) -> Result<bool, BlobError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).map_err(BlobError::io("remove", path)),
    }
}
