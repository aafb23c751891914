//! The format levels that this release supports, and the first log entry that it cannot apply.

use std::sync::{Arc, OnceLock};

use cluster_core::command::encoding::DecodeError;
use cluster_core::format_level::SupportedLevels;

/// Levels that this release supports. Clones share the unsupported entry.
#[derive(Clone, Debug)]
pub(crate) struct ReleaseSupport {
    pub(crate) levels: SupportedLevels,
    unsupported: Arc<OnceLock<String>>,
}

impl ReleaseSupport {
    pub(crate) fn new(levels: SupportedLevels) -> Self {
        Self { levels, unsupported: Arc::default() }
    }

    /// Records that this release does not support the entry at `index`.
    pub(crate) fn record_unsupported(&self, index: u64, error: &DecodeError) {
        if self.unsupported.set(format!("entry {index} of the log: {error}")).is_ok() {
            tracing::error!(index, %error, "this node cannot apply a log entry");
        }
    }

    /// Index of the first unsupported entry, with the reason.
    pub(crate) fn unsupported_entry(&self) -> Option<String> {
        self.unsupported.get().cloned()
    }
}
