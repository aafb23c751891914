//! Lets the blocking code of the crate `delta` read a copy of the blob store, with the store's checks.

use std::io::{self, Read, Seek, SeekFrom};

use blobs::Reader;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Use it only on blocking threads.
#[derive(Clone)]
pub(super) struct BlobFile {
    reader: Reader,
    position: u64,
    /// Makes reads fail, which is the only way to end blocking work.
    stop: CancellationToken,
}

impl BlobFile {
    pub(super) fn new(reader: Reader, stop: CancellationToken) -> Self {
        Self { reader, position: 0, stop }
    }
}

impl Read for BlobFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.stop.is_cancelled() {
            return Err(io::Error::other("the work on the delta was stopped"));
        }
        let bytes = Handle::current().block_on(self.reader.read(self.position, buffer.len()));
        let bytes = bytes.map_err(io::Error::other)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }
}

impl Seek for BlobFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.reader.size().checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
