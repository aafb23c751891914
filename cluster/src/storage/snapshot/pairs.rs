//! Reads the pairs of a snapshot, up to the first error. The pairs are known to be valid only after all of them were
//! read without an error, because the checksum is at the end.

use std::fs::File;
use std::io::{self, BufReader, Read};

use super::super::error::StorageError;

pub(super) const HEADER: &[u8] = b"shoal-state 1\n";
pub(super) const END_MARKER: u32 = u32::MAX;
/// Maximum size of a key, in bytes. An account, region, name and two digests need far less.
const MAX_KEY: u32 = 4 << 10;
/// Maximum size of a value, in bytes. The largest manifest needs far less.
const MAX_VALUE: u32 = 64 << 20;

pub(in crate::storage) struct PairReader<'a> {
    input: BufReader<&'a File>,
    hasher: blake3::Hasher,
    is_done: bool,
}

impl<'a> PairReader<'a> {
    /// `file` must be at its start.
    pub(super) fn new(file: &'a File) -> Result<Self, StorageError> {
        let input = BufReader::with_capacity(1 << 20, file);
        let mut reader = Self { input, hasher: blake3::Hasher::new(), is_done: false };
        match reader.bytes(HEADER.len() as u32) {
            Ok(header) if header == HEADER => Ok(reader),
            _ => Err(StorageError::SnapshotDamaged),
        }
    }

    fn bytes(&mut self, length: u32) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length as usize];
        self.input.read_exact(&mut bytes)?;
        self.hasher.update(&bytes);
        Ok(bytes)
    }

    fn number(&mut self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.input.read_exact(&mut bytes)?;
        self.hasher.update(&bytes);
        Ok(u32::from_le_bytes(bytes))
    }

    /// Reads the next pair; `None` after the last one.
    fn read_pair(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let damaged = || io::Error::from(io::ErrorKind::InvalidData);
        let key_length = self.number()?;
        if key_length == END_MARKER {
            let mut checksum = [0; blake3::OUT_LEN];
            self.input.read_exact(&mut checksum)?;
            let is_end = self.input.read(&mut [0])? == 0;
            let is_valid = is_end && checksum == *self.hasher.finalize().as_bytes();
            return if is_valid { Ok(None) } else { Err(damaged()) };
        }
        let value_length = self.number()?;
        if key_length > MAX_KEY || value_length > MAX_VALUE {
            return Err(damaged());
        }
        Ok(Some((self.bytes(key_length)?, self.bytes(value_length)?)))
    }
}

impl Iterator for PairReader<'_> {
    type Item = Result<(Vec<u8>, Vec<u8>), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let pair = self.read_pair().map_err(|_| StorageError::SnapshotDamaged).transpose();
        self.is_done = !matches!(pair, Some(Ok(_)));
        pair
    }
}
