//! Reads the state: the file of the storage engine, with the changes that are only in memory on top.

use std::path::Path;
use std::sync::Arc;

use cluster_core::view::{KeyOrder, ReverseView, View, Visit, VisitKey, scan_with_changes};

use super::super::error::StorageError;
use super::file_view::FileView;
use super::write_buffer::WriteBuffer;

/// Consistent view of the state. Clones share it.
///
/// A read takes some microseconds if the pages are in memory, otherwise a disk read. Short reads may run on an async
/// thread.
#[derive(Clone)]
pub struct Reader {
    pub(super) file: Arc<FileView>,
    pub(super) buffer: Arc<WriteBuffer>,
}

impl Reader {
    /// Path of the file.
    pub(in crate::storage) fn path(&self) -> &Path {
        self.file.path()
    }

    #[cfg(test)]
    pub(super) fn is_same_view(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file) && Arc::ptr_eq(&self.buffer, &other.buffer)
    }
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").field("path", &self.path()).finish_non_exhaustive()
    }
}

impl View for Reader {
    type Error = StorageError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        match self.buffer.get(key) {
            Some(changed) => Ok(changed.map(<[u8]>::to_vec)),
            None => self.file.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        let changes = self.buffer.range(from, to);
        scan_with_changes(changes, KeyOrder::Ascending, |visit| self.file.scan(from, to, visit), visit)
    }

    fn scan_keys(&self, from: &[u8], to: &[u8], visit: &mut VisitKey<'_>) -> Result<(), StorageError> {
        let scan = |visit: &mut Visit<'_>| self.file.scan_keys(from, to, &mut |key| visit(key, &[]));
        scan_with_changes(self.buffer.range(from, to), KeyOrder::Ascending, scan, &mut |key, _| visit(key))
    }
}

impl ReverseView for Reader {
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        let changes = self.buffer.range(from, to).rev();
        scan_with_changes(
            changes,
            KeyOrder::Descending,
            |visit| self.file.scan_reverse(from, to, visit),
            visit,
        )
    }
}
