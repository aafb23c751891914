//! Keeps the scans that other registries requested. They are only in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::admin::scan::VulnerabilityReport;

/// Maximum number of scans that wait or run.
const MAX_PENDING: usize = 100;
/// Maximum number of finished scans that are kept. As high as `MAX_PENDING`, because all pending scans may end before
/// their clients poll again.
const MAX_RESULTS: usize = MAX_PENDING;
/// Maximum number of vulnerabilities in the kept results, about 1 KiB each. The newest result is kept in any case.
const MAX_VULNERABILITIES: usize = 50_000;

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
        let (mut results, mut vulnerabilities) = (0, 0);
        for index in (0..scans.len()).rev() {
            vulnerabilities += match &scans[index].1 {
                ScanState::Running => continue,
                ScanState::Done(report) => report.vulnerabilities.as_ref().map_or(0, Vec::len),
                ScanState::Failed(_) => 0,
            };
            results += 1;
            if results > MAX_RESULTS || (results > 1 && vulnerabilities > MAX_VULNERABILITIES) {
                scans.remove(index);
            }
        }
    }

    pub(super) fn find(&self, id: &str) -> Option<ScanState> {
        let scans = self.0.lock();
        scans.iter().find(|(other, _)| other == id).map(|(_, state)| state.clone())
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::scan::Vulnerability;

    use super::*;

    fn report(count: usize) -> ScanState {
        let vulnerabilities = Some(vec![Vulnerability::default(); count]);
        ScanState::Done(Arc::new(VulnerabilityReport { vulnerabilities, ..VulnerabilityReport::default() }))
    }

    #[test]
    fn the_results_of_all_pending_scans_are_kept_unless_they_are_large() {
        let scans = ExternalScans::default();
        assert!(scans.begin("running"));
        (0..=MAX_PENDING).for_each(|number| scans.end(&number.to_string(), report(10)));
        assert!(scans.find("0").is_none() && scans.find("1").is_some());
        scans.end("large", report(MAX_VULNERABILITIES + 1));
        assert_eq!(["100", "large", "running"].map(|id| scans.find(id).is_some()), [false, true, true]);
    }
}
