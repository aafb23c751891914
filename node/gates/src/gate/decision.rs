//! Decides whether an image passes a gate: a pure function of its scans and signatures.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use proto::day::Day;
use proto::digest::Digest;
use proto::finding::{Finding, FixState, Relevance, Report, Severity};
use proto::gate::{ExceptionTarget, FailMode, Gate, GateMode, GatePattern, MAX_REASONS, ScanCondition};

/// Maximum number of reasons in an error message.
const MAX_SHOWN_REASONS: usize = 3;

/// Scans and signatures of an image, or of all images of an index.
#[derive(Clone, Debug, Default)]
pub(super) struct GateInput {
    /// Digests for which exceptions and signatures apply: the image's own, and those of the indexes that contain it.
    pub digests: BTreeSet<Digest>,
    /// Scan results by image.
    pub scans: Vec<(Digest, ScanResult)>,
    /// Names of the gate's keys and identities that signed one of `digests`.
    pub signers: BTreeSet<String>,
    /// Reasons why keyless signatures do not count.
    pub rejected_signatures: BTreeSet<String>,
    /// See [`ScanCondition::missing_data`].
    pub missing_data: Option<&'static str>,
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
    OldAdvisories { ecosystem: String, days: i32, max_days: u32 },
    /// No manifest contains the blob. `is_in_trash`: one in the trash does.
    NoImage { is_in_trash: bool },
    /// Too few of the gate's keys and identities signed the image.
    Signatures { found: usize, needed: u32, is_keyless: bool },
    /// A keyless signature does not count. The text says why.
    RejectedSignature(String),
    /// The image has a vulnerability that the gate does not allow.
    Finding {
        severity: Severity,
        name: String,
        package: String,
        version: String,
        fixed: Option<String>,
        /// Why it counts for a gate on exploits or EPSS.
        risk: Option<String>,
    },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoScanResult(reason) | Self::RejectedSignature(reason) => f.write_str(reason),
            Self::NoImage { is_in_trash: true } => {
                f.write_str("only images in the trash have this layer: `shoal image undo` restores one")
            }
            Self::NoImage { is_in_trash: false } => f.write_str("no image has this layer"),
            Self::OldAdvisories { ecosystem, days, max_days } => {
                write!(
                    f,
                    "the advisories are {days} days old, but at most {max_days} are allowed ({ecosystem})"
                )
            }
            Self::Signatures { found, needed, is_keyless } => {
                let signers = if *is_keyless { "signers" } else { "keys" };
                write!(f, "signed by {found} of the trusted {signers}, but at least {needed} must sign")
            }
            Self::Finding { severity, name, package, version, fixed, risk } => {
                let severity =
                    if *severity == Severity::Undefined { severity.word() } else { severity.to_string() };
                write!(f, "{name} ({severity}) in {package} {version}")?;
                fixed.iter().try_for_each(|fixed| write!(f, ", fixed in {fixed}"))?;
                risk.iter().try_for_each(|risk| write!(f, ", {risk}"))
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
    /// See [`has_passing_platform`].
    pub has_passing_platform: bool,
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

    /// Whether a blob is refused only because no manifest names it, as during its push or after a permanent deletion.
    pub fn is_of_unused_blob(&self) -> bool {
        self.reasons == [Reason::NoImage { is_in_trash: false }]
    }

    /// Whether signatures are missing.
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
        let identities =
            condition.identities.iter().filter(|identity| input.signers.contains(&identity.to_string()));
        let found = condition.keys.iter().filter(has_signed).count() + identities.count();
        if found < condition.needed as usize {
            let is_keyless = !condition.identities.is_empty();
            reasons.push(Reason::Signatures { found, needed: condition.needed, is_keyless });
            reasons.extend(input.rejected_signatures.iter().cloned().map(Reason::RejectedSignature));
        }
    }
    if let Some(condition) = &gate.scan {
        let missing = input.missing_data.filter(|_| gate.fail == FailMode::Closed);
        let missing = missing.filter(|_| input.scans.iter().any(|(image, _)| !is_excepted(image)));
        reasons.extend(missing.map(|data| Reason::NoScanResult(format!("the cluster does not have {data}"))));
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

/// Whether an index is refused only because the scans of some platforms are missing or partial, while another one passes.
pub(super) fn has_passing_platform(gate: &Gate, input: &GateInput, reasons: &[Reason], today: Day) -> bool {
    let passes_alone = |scan: &(Digest, ScanResult)| {
        decide(gate, &GateInput { scans: vec![scan.clone()], ..input.clone() }, today).is_empty()
    };
    !reasons.is_empty()
        && reasons.iter().all(|reason| matches!(reason, Reason::NoScanResult(_)))
        && input.scans.iter().any(passes_alone)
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
        let check = |(ecosystem, changed): (&String, &String)| check_age(ecosystem, changed, max_days, today);
        reasons.extend(report.coverage.with_data.iter().filter_map(check));
    }
    let is_excepted = |finding: &Finding| {
        excepted.iter().any(|target| match target {
            ExceptionTarget::Vulnerability(name) => finding.has_id(name),
            ExceptionTarget::Package(name) => finding.is_in_package(name),
            ExceptionTarget::Digest(_) => false,
        })
    };
    let is_violation = |finding: &&Finding| is_refused(condition, finding) && !is_excepted(finding);
    reasons.extend(report.findings.iter().filter(is_violation).take(MAX_REASONS).map(|finding| {
        Reason::Finding {
            severity: finding.severity,
            name: finding.name.clone(),
            package: finding.package.clone(),
            version: finding.version.clone(),
            fixed: finding.fixed_version.clone(),
            risk: risk(condition, finding),
        }
    }));
}

/// `changed` is the time of the newest advisory for the ecosystem.
fn check_age(ecosystem: &str, changed: &str, max_days: u32, today: Day) -> Option<Reason> {
    let Some(changed) = changed.get(..10).and_then(|day| day.parse::<Day>().ok()) else {
        return Some(Reason::NoScanResult(format!(
            "the advisories for {ecosystem} do not say how old they are"
        )));
    };
    let (ecosystem, days) = (ecosystem.to_owned(), today.since(changed));
    (i64::from(days) > i64::from(max_days)).then_some(Reason::OldAdvisories { ecosystem, days, max_days })
}

fn risk(condition: &ScanCondition, finding: &Finding) -> Option<String> {
    let exploited = finding.exploited_since.as_ref().filter(|_| condition.only_exploited);
    let epss = || finding.epss.map_or("EPSS unknown".to_owned(), |epss| format!("EPSS {epss}"));
    exploited.map(|day| format!("exploited since {day}")).or(condition.min_epss.map(|_| epss()))
}

fn is_refused(condition: &ScanCondition, finding: &Finding) -> bool {
    let ScanCondition { severity: Some(least), only_fixed, only_exploited, min_epss, unrated, .. } =
        *condition
    else {
        return false;
    };
    let unrated = unrated.unwrap_or(ScanCondition::DEFAULT_UNRATED);
    let severity = if finding.severity == Severity::Undefined { unrated } else { finding.severity };
    let is_likely = min_epss.is_some_and(|least| {
        finding.epss.map_or(unrated != Severity::Undefined, |epss| epss.probability >= least.get())
    });
    let is_exploited = only_exploited && finding.exploited_since.is_some();
    let is_selected = (!only_fixed || finding.fixed_version.is_some())
        && (is_exploited || is_likely || (!only_exploited && min_epss.is_none()));
    // Malware gets no fix and no EPSS, and needs no exploit.
    let is_malware = finding.names().any(|name| name.starts_with("MAL-"));
    severity >= least
        && finding.state != FixState::NotAffected
        && finding.class == Relevance::Ordinary
        && (is_selected || is_malware)
}

#[cfg(test)]
#[path = "decision_test.rs"]
mod tests;
