//! Collects the findings of an image within limits, and keeps the most severe ones.

use std::cmp::Ordering;

use proto::finding::Finding;
use proto::package::SkippedFile;

/// Maximum number of findings in the report of an image.
const MAX_FINDINGS: usize = 200_000;

/// Approximate maximum size of a report's findings in bytes.
const MAX_BYTES: usize = 128 << 20;

/// Number of findings above [`MAX_FINDINGS`] after which the list is sorted and cut. Sorting more often would be slow.
const SORT_INTERVAL: usize = 20_000;

/// Number of findings after which matching stops, so that a manipulated image cannot take unlimited time.
const MAX_MATCHES: usize = 2_000_000;

#[derive(Default)]
pub(super) struct Findings {
    findings: Vec<Finding>,
    /// Approximate size of `findings` in bytes.
    bytes: usize,
    total: usize,
    is_cut: bool,
}

impl Findings {
    pub(super) fn push(&mut self, finding: Finding) {
        self.total += 1;
        self.bytes += size(&finding);
        self.findings.push(finding);
        if self.findings.len() >= MAX_FINDINGS + SORT_INTERVAL || self.bytes >= 2 * MAX_BYTES {
            self.cut();
        }
    }

    /// Returns whether matching should stop.
    pub(super) fn is_limit_reached(&self) -> bool {
        self.total >= MAX_MATCHES
    }

    /// Returns an entry for the report if findings are missing from it.
    pub(super) fn skipped(&self) -> Option<SkippedFile> {
        let reason = "the image has too many findings to list them all".to_owned();
        let is_cut = self.is_cut || self.total > MAX_FINDINGS || self.bytes > MAX_BYTES;
        is_cut.then_some(SkippedFile { path: String::new(), reason })
    }

    /// Returns the findings, the most severe first.
    pub(super) fn finish(mut self) -> Vec<Finding> {
        self.cut();
        self.findings
    }

    fn cut(&mut self) {
        self.findings.sort_by(compare);
        let (mut bytes, before) = (0, self.findings.len());
        let count = self.findings.iter().take(MAX_FINDINGS).take_while(|finding| {
            bytes += size(finding);
            bytes <= MAX_BYTES
        });
        let count = count.count();
        self.findings.truncate(count);
        self.bytes = self.findings.iter().map(size).sum();
        self.is_cut |= count < before;
    }
}

/// Returns the approximate size of a finding in bytes.
fn size(finding: &Finding) -> usize {
    let texts = finding.references.iter().chain(&finding.ids).map(String::len).sum::<usize>();
    size_of::<Finding>() + finding.description.len() + finding.path.len() + texts + 128 * finding.cvss.len()
}

fn compare(a: &Finding, b: &Finding) -> Ordering {
    b.severity
        .cmp(&a.severity)
        .then_with(|| a.name.cmp(&b.name))
        .then_with(|| a.package.cmp(&b.package))
        .then_with(|| a.path.cmp(&b.path))
}
