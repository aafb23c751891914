//! Describes the state of a scan with Amazon ECR's terms.

use std::collections::BTreeMap;

use cluster_core::record::{EndedScan, ScanRecord, ScanState};
use proto::digest::{Algorithm, Hasher};
use proto::finding::{Coverage, Finding, Report, Severity};

/// All severities, in the order of the counts in scan records.
const SEVERITIES: [Severity; 6] = [
    Severity::Undefined,
    Severity::Informational,
    Severity::Low,
    Severity::Medium,
    Severity::High,
    Severity::Critical,
];

/// Returns a `ScanStatus` and its description.
pub fn status(scan: &ScanRecord) -> (&'static str, &str) {
    let Some(ended) = scan.ended.as_ref().filter(|_| !scan.is_pending) else {
        return ("IN_PROGRESS", "The scan is waiting or running.");
    };
    let (status, default_text) = match ended.state {
        ScanState::Complete if ended.advisories_digest.is_none() => {
            // Clients keep waiting until the status is COMPLETE or FAILED.
            (
                "FAILED",
                "The image was read, but there are no advisories: `shoal scan enable` or `shoal vulndb import` adds some.",
            )
        }
        ScanState::Complete => ("COMPLETE", "The scan was completed successfully."),
        ScanState::Unsupported => ("UNSUPPORTED_IMAGE", "UnsupportedImageError: The image is not supported."),
        ScanState::Limited if ended.advisories_digest.is_some() => {
            ("LIMIT_EXCEEDED", "The image was scanned only in part.")
        }
        ScanState::Limited => ("IMAGE_SIZE_EXCEEDED", "The image is too large."),
        ScanState::Failed => ("FAILED", "The scan failed."),
    };
    (status, if ended.reason.is_empty() { default_text } else { &ended.reason })
}

/// Returns the counts of a scan record by severity, without zeros.
pub fn counts_by_severity(counts: &[u32; 6]) -> impl Iterator<Item = (Severity, u32)> {
    SEVERITIES.into_iter().zip(*counts).filter(|(_, count)| *count > 0)
}

/// Converts counts by severity to the form of scan records.
pub fn to_record_counts(by_severity: &BTreeMap<Severity, u32>) -> [u32; 6] {
    SEVERITIES.map(|severity| by_severity.get(&severity).copied().unwrap_or_default())
}

pub fn count_by_severity(severities: impl Iterator<Item = Severity>) -> BTreeMap<Severity, u32> {
    let mut counts: BTreeMap<Severity, u32> = BTreeMap::new();
    for severity in severities {
        let count = counts.entry(severity).or_default();
        *count = count.saturating_add(1);
    }
    counts
}

/// Summarizes a report. If important parts of the image could not be compared, the state of the scan is not `Complete`.
pub fn summarize(report: &Report) -> EndedScan {
    let Coverage { release, with_data, without_data, skipped, unparsed, .. } = &report.coverage;
    let system = release.as_ref().map(|release| release.name.clone().unwrap_or_else(|| release.id.clone()));
    // Most ecosystems of operating systems have a name with a colon and a release, such as `Debian:12`. The list has
    // the exceptions.
    let is_of_system = |ecosystem: &String| {
        ecosystem.contains(':') || ["Wolfi", "Chainguard", "dpkg", "apk", "rpm"].contains(&ecosystem.as_str())
    };
    // Single packages without advisories, such as those of a third party, do not make the image unsupported.
    let is_unsupported = without_data.keys().any(is_of_system) && !with_data.keys().any(is_of_system);
    let packages_without_data: u64 = without_data.values().sum();
    let stopped = skipped.iter().find(|skipped| skipped.path.is_empty());
    let (state, reason) = if let Some(stopped) = stopped {
        (ScanState::Limited, format!("The image was not read to its end: {}", stopped.reason))
    } else if is_unsupported {
        let system = system.unwrap_or_else(|| "the image's operating system".to_owned());
        (ScanState::Unsupported, format!("UnsupportedImageError: There are no advisories for {system}."))
    } else if report.coverage.gaps().next().is_some() {
        let text = format!(
            "The scan was completed; {} files were not read, {} versions not compared, and there are no advisories \
             for {packages_without_data} packages.",
            skipped.len(),
            unparsed.len()
        );
        (ScanState::Complete, text)
    } else {
        (ScanState::Complete, String::new())
    };
    let counting = report.findings.iter().filter(|finding| finding.is_counted());
    let counts = to_record_counts(&count_by_severity(counting.map(|finding| finding.severity)));
    EndedScan {
        at_ms: 0,
        state,
        reason,
        counts,
        advisories_digest: Some(report.data),
        findings_hash: findings_hash(report),
    }
}

/// Returns a hash of the findings that are counted, without their EPSS scores, which change every day. It is never 0.
fn findings_hash(report: &Report) -> u64 {
    let mut hasher = Hasher::new(Algorithm::Sha256);
    for finding in report.findings.iter().filter(|finding| finding.is_counted()) {
        let Finding { name, package, severity, fixed_version, exploited_since, .. } = finding;
        let (fixed, exploited) = (fixed_version.as_deref().unwrap_or_default(), exploited_since.is_some());
        hasher.update(format!("{name} {package} {severity} {fixed} {exploited}\n").as_bytes());
    }
    hasher.finish().hash().first_chunk().copied().map_or(0, u64::from_be_bytes).max(1)
}
