//! Progress and result of one run, which a job reports to the module that runs it.

use std::sync::atomic::{AtomicBool, AtomicU64};

/// Progress of a run, in images or blobs.
#[derive(Debug, Default)]
pub(crate) struct JobProgress {
    /// Processed items.
    pub(crate) done: AtomicU64,
    /// Total number of items. 0: not known yet.
    pub(crate) total: AtomicU64,
    /// Freed disk space. Each blob counts once, however many copies it had.
    pub(crate) freed_bytes: AtomicU64,
    /// Whether the run has done work that no later run has to repeat.
    pub(crate) has_advanced: AtomicBool,
    /// Held for reading during a step that must not happen twice. A node that stops lets such steps end.
    pub(crate) unrepeatable: tokio::sync::RwLock<()>,
}

pub(crate) struct JobResult {
    /// Whether the job is complete. If not, it runs again.
    pub(crate) is_complete: bool,
    /// Summary for operators.
    pub(crate) summary: String,
}

impl JobResult {
    /// Returns the result of a run after which the job is complete.
    pub(crate) fn complete(summary: impl Into<String>) -> Self {
        Self { is_complete: true, summary: summary.into() }
    }
}
