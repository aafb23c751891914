//! Reads keys and values from the file of the storage engine, and checks each value.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use cluster_core::view::{ReverseView, View, Visit, VisitKey};
use redb::ReadableTable;

use super::super::error::StorageError;
use super::checksum::remove_checksum;
use super::error::engine_error;
use super::value_cache::ValueCache;

/// Consistent view of the file.
pub(super) struct FileView {
    table: Table,
    values: ValueCache,
    path: PathBuf,
    _replaced: ReplacedFile,
}

/// Keeps a file open for its remaining views, once another file has replaced it.
pub(super) type ReplacedFile = Arc<OnceLock<redb::Database>>;

type Table = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

impl FileView {
    pub(super) fn new(table: Table, path: &Path, replaced: ReplacedFile) -> Self {
        Self { table, values: ValueCache::default(), path: path.to_owned(), _replaced: replaced }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Pairs from `from` until before `to`. An inverted range is empty.
    fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = StoredPair<'_>>, StorageError> {
        let range = (from < to).then(|| self.table.range(from..to)).transpose();
        Ok(range.map_err(|error| engine_error(self.path(), error.into()))?.into_iter().flatten())
    }

    fn visit<'a>(
        &self,
        pairs: impl Iterator<Item = StoredPair<'a>>,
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

type StoredBytes<'a> = redb::AccessGuard<'a, &'static [u8]>;
type StoredPair<'a> = Result<(StoredBytes<'a>, StoredBytes<'a>), redb::StorageError>;

impl View for FileView {
    type Error = StorageError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.values.get_or_read(key, || {
            let stored = self.table.get(key).map_err(|error| engine_error(self.path(), error.into()))?;
            stored.map(|value| Ok(remove_checksum(self.path(), key, value.value())?.to_vec())).transpose()
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        if self.values.is_empty(from, to) {
            return Ok(());
        }
        let mut pairs = self.range(from, to)?.peekable();
        if pairs.peek().is_none() {
            self.values.record_empty(from, to);
        }
        self.visit(pairs, visit)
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

impl ReverseView for FileView {
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StorageError> {
        self.visit(self.range(from, to)?.rev(), visit)
    }
}
