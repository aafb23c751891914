//! Colours of severities. Each comes with its word.

use std::collections::BTreeMap;

use proto::finding::Severity;

pub(super) struct SeverityBadge {
    /// Class in `console.css`.
    pub(super) class: &'static str,
    pub(super) text: String,
}

pub(super) fn class(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "critical",
        Severity::High => "bad",
        Severity::Medium => "warning",
        Severity::Low | Severity::Informational | Severity::Undefined => "",
    }
}

/// Returns the colour for a part of a bar: `partN` in `console.css`.
pub(super) fn color(severity: Severity) -> usize {
    match severity {
        Severity::Critical => 6,
        Severity::High => 5,
        Severity::Medium => 4,
        Severity::Low | Severity::Informational | Severity::Undefined => 3,
    }
}

/// Returns a badge for each severity that occurs, the highest first.
pub(super) fn badges(counts: &BTreeMap<Severity, u32>) -> Vec<SeverityBadge> {
    let counts = counts.iter().rev().filter(|(_, count)| **count > 0);
    counts
        .map(|(severity, count)| SeverityBadge {
            class: class(*severity),
            text: format!("{count} {}", severity.word()),
        })
        .collect()
}
