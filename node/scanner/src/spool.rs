//! Temporary files of a scan.

use std::io::{self, Read, Seek, SeekFrom, Write};

use tempfile::SpooledTempFile;

/// Bytes that are written between two checks of the free space.
const CHECK_INTERVAL: usize = 4 << 20;
/// Upper limit of the disk space that a scan keeps free, in bytes.
const MAX_RESERVE: u64 = 64 << 20;

/// A file in memory that moves to the temporary directory, without a name, when it gets large. Writes fail before that
/// disk is full, because the node may store its data there too.
pub(crate) struct SpoolFile {
    file: SpooledTempFile,
    unchecked_bytes: usize,
}

impl SpoolFile {
    /// `memory_limit`: maximum number of bytes in memory.
    pub(crate) fn new(memory_limit: usize) -> Self {
        Self { file: SpooledTempFile::new(memory_limit), unchecked_bytes: 0 }
    }
}

impl Write for SpoolFile {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.unchecked_bytes += buffer.len();
        if self.unchecked_bytes >= CHECK_INTERVAL {
            self.unchecked_bytes = 0;
            // If the free space cannot be read, a full disk makes the write itself fail.
            let volume = rustix::fs::statvfs(std::env::temp_dir());
            if volume.is_ok_and(|volume| is_nearly_full(volume.f_blocks, volume.f_bavail, volume.f_frsize)) {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        self.file.write(buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Read for SpoolFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Seek for SpoolFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Whether the free space is below the reserve: a twentieth of the disk, but at most [`MAX_RESERVE`].
fn is_nearly_full(blocks: u64, free_blocks: u64, block_size: u64) -> bool {
    let reserve = (blocks.saturating_mul(block_size) / 20).min(MAX_RESERVE);
    free_blocks.saturating_mul(block_size) < reserve
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_leaves_space_for_the_node() {
        assert_eq!([49, 50].map(|free| is_nearly_full(1000, free, 1)), [true, false]);
        let reserve = MAX_RESERVE / 4096;
        assert_eq!([reserve - 1, reserve].map(|free| is_nearly_full(1 << 40, free, 4096)), [true, false]);
    }
}
