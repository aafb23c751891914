//! Progress and result of one run, which a job reports to the module that runs it.

use std::sync::atomic::AtomicU64;

/// Progress of a run, in images or blobs.
#[derive(Debug, Default)]
pub(super) struct JobProgress {
    /// Processed items.
    pub(super) done: AtomicU64,
    /// Total number of items. 0: not known yet.
    pub(super) total: AtomicU64,
    /// Freed disk space. Each blob counts once, however many copies it had.
    pub(super) freed_bytes: AtomicU64,
}

pub(super) struct JobResult {
    /// Whether the job is complete. If not, it runs again.
    pub(super) is_complete: bool,
    /// Summary for operators.
    pub(super) summary: String,
}

impl JobResult {
    /// Returns the result of a run after which the job is complete.
    pub(super) fn complete(summary: impl Into<String>) -> Self {
        Self { is_complete: true, summary: summary.into() }
    }
}
