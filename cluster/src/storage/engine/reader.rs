//! Reads keys and values from the storage engine, and checks each value.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_core::view::{ReverseView, View, Visit, VisitKey};

use super::super::error::StorageError;
use super::checksum::remove_checksum;
use super::error::engine_error;
use super::value_cache::ValueCache;

/// Consistent view of one file. Clones share it.
///
/// A read takes some microseconds if the pages are in memory, otherwise a disk read. Short reads may run on an async
/// thread.
#[derive(Clone)]
pub struct Reader(Arc<OpenView>);

struct OpenView {
    table: Table,
    values: ValueCache,
    path: PathBuf,
}

type Table = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

impl Reader {
    pub(super) fn new(table: Table, path: &Path) -> Self {
        Self(Arc::new(OpenView { table, values: ValueCache::default(), path: path.to_owned() }))
    }

    /// Path of the file.
    pub(in crate::storage) fn path(&self) -> &Path {
        &self.0.path
    }

    #[cfg(test)]
    pub(super) fn is_same_view(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Pairs from `from` until before `to`. An inverted range is empty.
    fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = StoredPair>, StorageError> {
        let range = (from < to).then(|| self.0.table.range::<&[u8]>(from..to)).transpose();
        Ok(range.map_err(|error| engine_error(self.path(), error.into()))?.into_iter().flatten())
    }

    fn visit(
        &self,
        pairs: impl Iterator<Item = StoredPair>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        for pair in pairs {
            let (key, value) = pair.map_err(|error| engine_error(self.path(), error.into()))?;
            let value = remove_checksum(self.path(), key.value(), value.value())?;
            if let ControlFlow::Break(()) = visit(key.value(), value) {
                break;
            }
        }
        Ok(())
    }
}

type StoredBytes = redb::AccessGuard<'static, &'static [u8]>;
type StoredPair = Result<(StoredBytes, StoredBytes), redb::StorageError>;

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").field("path", &self.path()).finish_non_exhaustive()
    }
}

impl View for Reader {
    type Error = StorageError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.0.values.get_or_read(key, || {
            let stored = self.0.table.get(key).map_err(|error| engine_error(self.path(), error.into()))?;
            stored.map(|value| Ok(remove_checksum(self.path(), key, value.value())?.to_vec())).transpose()
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        self.visit(self.range(from, to)?, visit)
    }

    fn scan_keys(&self, from: &[u8], to: &[u8], visit: &mut VisitKey<'_>) -> Result<(), StorageError> {
        for pair in self.range(from, to)? {
            let (key, _) = pair.map_err(|error| engine_error(self.path(), error.into()))?;
            if visit(key.value()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl ReverseView for Reader {
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        self.visit(self.range(from, to)?.rev(), visit)
    }
}
