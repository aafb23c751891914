//! Converts the errors of redb.

use std::path::Path;

use super::super::error::StorageError;

pub(super) fn engine_error(path: &Path, source: redb::Error) -> StorageError {
    StorageError::Engine { path: path.to_owned(), source: Box::new(source) }
}
