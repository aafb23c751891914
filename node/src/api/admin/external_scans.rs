//! Keeps the scans that other registries requested. They are only in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::admin::scan::VulnerabilityReport;

/// Maximum number of scans that wait or run.
const MAX_PENDING: usize = 100;
/// Maximum number of finished scans that are kept.
const MAX_RESULTS: usize = 8;

#[derive(Clone)]
pub(super) enum ScanState {
    Running,
    Done(Arc<VulnerabilityReport>),
    Failed(String),
}

/// Scans for other registries with their ids, the newest last. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct ExternalScans(Arc<Mutex<VecDeque<(String, ScanState)>>>);

impl ExternalScans {
    /// Adds a scan. Returns false if too many are waiting or running.
    pub(super) fn begin(&self, id: &str) -> bool {
        let mut scans = self.0.lock();
        let has_room =
            scans.iter().filter(|(_, state)| matches!(state, ScanState::Running)).count() < MAX_PENDING;
        if has_room {
            scans.push_back((id.to_owned(), ScanState::Running));
        }
        has_room
    }

    pub(super) fn end(&self, id: &str, outcome: ScanState) {
        let mut scans = self.0.lock();
        // Moves the scan to the end, so that the results are sorted by completion and the oldest one is removed first.
        scans.retain(|(other, _)| other != id);
        scans.push_back((id.to_owned(), outcome));
        let is_done = |(_, state): &(String, ScanState)| !matches!(state, ScanState::Running);
        if scans.iter().filter(|scan| is_done(scan)).count() > MAX_RESULTS {
            let oldest = scans.iter().position(is_done);
            oldest.and_then(|index| scans.remove(index));
        }
    }

    pub(super) fn find(&self, id: &str) -> Option<ScanState> {
        let scans = self.0.lock();
        scans.iter().find(|(other, _)| other == id).map(|(_, state)| state.clone())
    }
}
