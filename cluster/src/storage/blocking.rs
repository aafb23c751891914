//! Runs work on the metadata files outside of the async runtime.

use std::path::PathBuf;

use super::error::StorageError;
use crate::environment;

/// Runs `work` on a thread that may block. A panic becomes [`StorageError::EnginePanicked`] for the file `path`.
pub(super) async fn blocking<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let result = environment::blocking(work).await;
    result.unwrap_or_else(|_| Err(StorageError::EnginePanicked { path }))
}
