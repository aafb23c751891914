//! Decides whether an image passes a gate: a pure function of its scans and signatures.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use proto::day::Day;
use proto::digest::Digest;
use proto::finding::{Finding, FixState, Relevance, Report, Severity};
use proto::gate::{ExceptionTarget, FailMode, Gate, GateMode, GatePattern, ScanCondition};

/// Maximum number of reasons that are kept.
pub(super) const MAX_REASONS: usize = 100;

/// Maximum number of reasons in an error message.
const MAX_SHOWN_REASONS: usize = 3;

/// Scans and signatures of an image, or of all images of an index.
#[derive(Clone, Debug, Default)]
pub(super) struct GateInput {
    /// Digests for which exceptions and signatures apply: the image's own, and those of the indexes that contain it.
    pub digests: BTreeSet<Digest>,
    /// Scan results by image.
    pub scans: Vec<(Digest, ScanResult)>,
    /// Names of the gate's keys that signed one of `digests`.
    pub signers: BTreeSet<String>,
}

#[derive(Clone, Debug)]
pub(super) enum ScanResult {
    /// Findings of the scan, by the current advisories.
    Report(Arc<Report>),
    /// There is no scan result. The text says why.
    Unavailable(String),
}

/// Reasons why an image does not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The scan result is missing or does not cover the whole image. The text says why.
    NoScanResult(String),
    /// The image was compared with advisories that are too old.
    OldAdvisories { days: i32, max_days: u32 },
    /// Too few of the gate's keys signed the image.
    Signatures { found: usize, needed: u32 },
    /// The image has a vulnerability that the gate does not allow.
    Finding { severity: Severity, name: String, package: String, version: String, fixed: Option<String> },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoScanResult(reason) => f.write_str(reason),
            Self::OldAdvisories { days, max_days } => {
                write!(f, "the advisories are {days} days old, but at most {max_days} are allowed")
            }
            Self::Signatures { found, needed } => {
                write!(f, "signed by {found} of the trusted keys, but at least {needed} must sign")
            }
            Self::Finding { severity, name, package, version, fixed } => {
                write!(f, "{name} ({severity}) in {package} {version}")?;
                fixed.as_ref().map_or(Ok(()), |fixed| write!(f, ", fixed in {fixed}"))
            }
        }
    }
}

/// Decision of a gate about an image.
#[derive(Clone, Debug)]
pub struct GateDecision {
    pub pattern: GatePattern,
    pub mode: GateMode,
    /// Reasons why the image does not pass. Empty: it passes.
    pub reasons: Vec<Reason>,
    /// Names of the gate's keys that signed the image.
    pub signers: Vec<String>,
    /// Images that the gate needs scanned.
    pub(super) unscanned: Vec<Digest>,
    /// Index of the log entry that last changed the gate.
    pub(super) changed_index: u64,
}

impl GateDecision {
    /// Whether the image can be pulled.
    pub fn is_allowed(&self) -> bool {
        self.reasons.is_empty() || self.mode != GateMode::Enforce
    }

    /// Whether signatures are missing. A client that wants to sign the image must still be able to read it.
    pub fn lacks_signatures(&self) -> bool {
        self.reasons.iter().any(|reason| matches!(reason, Reason::Signatures { .. }))
    }
}

impl fmt::Display for GateDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "gate {}: ", self.pattern)?;
        for (place, reason) in self.reasons.iter().take(MAX_SHOWN_REASONS).enumerate() {
            write!(f, "{}{reason}", if place == 0 { "" } else { "; " })?;
        }
        match self.reasons.len() {
            0..=MAX_SHOWN_REASONS => Ok(()),
            count => write!(f, "; and {} more: see `shoal gate check`", count - MAX_SHOWN_REASONS),
        }
    }
}

/// Returns the reasons why the image does not pass on this day, at most [`MAX_REASONS`]. If there are none, it passes.
pub(super) fn decide(gate: &Gate, input: &GateInput, today: Day) -> Vec<Reason> {
    let excepted: Vec<&ExceptionTarget> = gate
        .exceptions
        .iter()
        .filter(|exception| today <= exception.until)
        .map(|exception| &exception.target)
        .collect();
    let is_excepted = |image: &Digest| {
        excepted.iter().any(|target| matches!(target, ExceptionTarget::Digest(digest) if digest == image))
    };
    if input.digests.iter().any(is_excepted) {
        return Vec::new();
    }
    let mut reasons = Vec::new();
    if let Some(condition) = &gate.signatures {
        let has_signed =
            |key: &&proto::gate::TrustedKey| key.is_valid_on(today) && input.signers.contains(&key.name);
        let found = condition.keys.iter().filter(has_signed).count();
        if found < condition.needed as usize {
            reasons.push(Reason::Signatures { found, needed: condition.needed });
        }
    }
    if let Some(condition) = &gate.scan {
        for (_, scan) in input.scans.iter().filter(|(image, _)| !is_excepted(image)) {
            match scan {
                ScanResult::Unavailable(_) if gate.fail == FailMode::Open => {}
                ScanResult::Unavailable(reason) => reasons.push(Reason::NoScanResult(reason.clone())),
                ScanResult::Report(report) => {
                    check_scan(condition, gate.fail, report, &excepted, today, &mut reasons)
                }
            }
        }
    }
    // Removes duplicates: the images of an index have most findings in common.
    let mut distinct = Vec::new();
    for reason in reasons {
        if distinct.len() < MAX_REASONS && !distinct.contains(&reason) {
            distinct.push(reason);
        }
    }
    distinct
}

fn check_scan(
    condition: &ScanCondition,
    fail: FailMode,
    report: &Report,
    excepted: &[&ExceptionTarget],
    today: Day,
    reasons: &mut Vec<Reason>,
) {
    let is_excepted_package = |name: &str| {
        excepted.iter().any(|target| matches!(target, ExceptionTarget::Package(package) if package == name))
    };
    if fail == FailMode::Closed {
        let gaps = report.coverage.gaps().filter(|gap| !gap.package().is_some_and(is_excepted_package));
        reasons.extend(gaps.take(MAX_REASONS).map(|gap| Reason::NoScanResult(gap.to_string())));
    }
    if let Some(max_days) = condition.max_age_days {
        match report.data_changed.get(..10).and_then(|day| day.parse::<Day>().ok()) {
            Some(changed) if i64::from(today.since(changed)) <= i64::from(max_days) => {}
            Some(changed) => reasons.push(Reason::OldAdvisories { days: today.since(changed), max_days }),
            None => {
                reasons.push(Reason::NoScanResult("the advisories do not say how old they are".to_owned()))
            }
        }
    }
    let Some(min_severity) = condition.severity else { return };
    let is_excepted = |finding: &Finding| {
        excepted.iter().any(|target| match target {
            ExceptionTarget::Vulnerability(name) => finding.has_id(name),
            ExceptionTarget::Package(name) => {
                *name == finding.package || finding.source.as_ref() == Some(name)
            }
            ExceptionTarget::Digest(_) => false,
        })
    };
    let is_violation = |finding: &&Finding| {
        finding.severity >= min_severity
            && finding.state != FixState::NotAffected
            && finding.class == Relevance::Ordinary
            && (!condition.only_fixed || finding.fixed_version.is_some())
            && (!condition.only_exploited || finding.exploited_since.is_some())
            && !is_excepted(finding)
    };
    reasons.extend(report.findings.iter().filter(is_violation).take(MAX_REASONS).map(|finding| {
        Reason::Finding {
            severity: finding.severity,
            name: finding.name.clone(),
            package: finding.package.clone(),
            version: finding.version.clone(),
            fixed: finding.fixed_version.clone(),
        }
    }));
}

#[cfg(test)]
#[path = "decision_test.rs"]
mod tests;
