//! Checksums of the values in the storage engine: 8 bytes after each value, over its key and content.

use std::path::Path;

use super::super::error::StorageError;

const CHECKSUM_LEN: usize = 8;

/// Returns the stored form of a value: the value, then its checksum.
pub(super) fn add_checksum(key: &[u8], value: &[u8]) -> Vec<u8> {
    [value, &checksum(key, value)].concat()
}

pub(super) fn remove_checksum<'a>(
    path: &Path,
    key: &[u8],
    stored: &'a [u8],
) -> Result<&'a [u8], StorageError> {
    match stored.split_last_chunk::<CHECKSUM_LEN>() {
        Some((value, stored_checksum)) if *stored_checksum == checksum(key, value) => Ok(value),
        _ => Err(StorageError::Damaged { path: path.to_owned(), key: key.to_vec() }),
    }
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; CHECKSUM_LEN] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&(key.len() as u64).to_le_bytes()).update(key).update(value);
    let mut checksum = [0; CHECKSUM_LEN];
    checksum.copy_from_slice(&hasher.finalize().as_bytes()[..CHECKSUM_LEN]);
    checksum
}
