//! Describes gates in words.

use super::{FailMode, Gate, ScanCondition};
use crate::finding::Severity;

/// Describes each condition of a gate in a few words.
pub fn conditions(gate: &Gate, unrated: Option<Severity>) -> Vec<String> {
    let mut texts = Vec::new();
    if let Some(scan) = &gate.scan {
        texts.extend(scan.severity.map(|severity| refused_findings(scan, severity)));
        let is_by_severity = scan.severity > Some(Severity::Undefined) && !scan.only_exploited;
        texts.extend(unrated.and_then(|unrated| match unrated {
            Severity::Undefined if is_by_severity || scan.min_epss.is_some() => {
                Some("unrated ones pass".to_owned())
            }
            severity if is_by_severity => Some(format!("unrated ones count as {severity}")),
            _ => scan.min_epss.map(|_| "an unknown EPSS counts".to_owned()),
        }));
        texts.extend(scan.max_age_days.map(|days| format!("advisories of the last {days} days")));
        texts.extend((gate.fail == FailMode::Open).then(|| "or no scan".to_owned()));
    }
    if let Some(signatures) = &gate.signatures {
        texts.push(format!(
            "{} signature{} of {}",
            signatures.needed,
            if signatures.needed == 1 { "" } else { "s" },
            signatures.names().collect::<Vec<_>>().join("|")
        ));
        texts.extend(signatures.trusted_root.as_ref().map(|_| "by its own trust root".to_owned()));
    }
    texts
}

fn refused_findings(scan: &ScanCondition, severity: Severity) -> String {
    let from = if severity == Severity::Undefined { String::new() } else { format!(" from {severity} on") };
    let fixed = if scan.only_fixed { " with a fix" } else { "" };
    let risk = match (scan.only_exploited, scan.min_epss) {
        (false, None) => String::new(),
        (true, None) => " that is exploited".to_owned(),
        (false, Some(epss)) => format!(" with an EPSS of {epss} or more"),
        (true, Some(epss)) => format!(" that is exploited or has an EPSS of {epss} or more"),
    };
    format!("no finding{from}{fixed}{risk}")
}
