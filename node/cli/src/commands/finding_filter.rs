//! Filters the findings of a scan, and counts those that are not shown.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::admin::scan::ScanResult;
use proto::finding::Severity;

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct FindingFilter {
    /// Only findings of this severity or worse: low, medium, high, critical. Unrated findings count as high
    #[arg(long, value_name = "SEVERITY", value_parser = severity)]
    pub(super) severity: Option<Severity>,
    /// Only findings that a newer version fixes
    #[arg(long)]
    pub(super) fixed: bool,
    /// Also show findings that do not affect the image, and those in files for building kernels
    #[arg(long)]
    pub(super) all: bool,
}

/// Numbers of findings that a filter removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HiddenFindings {
    less_severe: BTreeMap<Severity, usize>,
    without_fix: usize,
    /// Harmless findings, which totals leave out. See [`proto::finding::Finding::is_counted`].
    not_counted: usize,
}

pub(super) fn severity(text: &str) -> Result<Severity, String> {
    let all = [Severity::Low, Severity::Medium, Severity::High, Severity::Critical];
    let found = all.into_iter().find(|one| one.to_string().eq_ignore_ascii_case(text));
    found.ok_or_else(|| "low, medium, high or critical".to_owned())
}

/// Counts an unrated finding as a new gate does.
fn or_high(severity: Severity) -> Severity {
    if severity == Severity::Undefined { Severity::High } else { severity }
}

impl FindingFilter {
    /// Removes the findings that the filter hides, and the updates that fix nothing of at least the filter's severity.
    pub(super) fn apply(&self, result: &mut ScanResult) -> HiddenFindings {
        let mut hidden = HiddenFindings::default();
        if let Some(report) = &mut result.report {
            report.findings.retain(|finding| {
                if !self.all && !finding.is_counted() {
                    hidden.not_counted += 1;
                    return false;
                }
                self.keeps(finding.severity, finding.fixed_version.is_some(), &mut hidden)
            });
        }
        let least = self.severity.unwrap_or_default();
        for update in &mut result.updates {
            update.fixes.retain(|severity, _| or_high(*severity) >= least);
        }
        result.updates.retain(|update| !update.fixes.is_empty());
        result.updates.sort_by_key(|update| Reverse(update.fixed_findings()));
        hidden
    }

    /// Returns whether to show a finding. Otherwise counts it in `hidden`.
    pub(super) fn keeps(&self, severity: Severity, has_fix: bool, hidden: &mut HiddenFindings) -> bool {
        if self.severity.is_some_and(|least| or_high(severity) < least) {
            *hidden.less_severe.entry(severity).or_default() += 1;
            false
        } else if self.fixed && !has_fix {
            hidden.without_fix += 1;
            false
        } else {
            true
        }
    }
}

impl HiddenFindings {
    /// Formats the number of findings: `3 findings`, or `0 of 20 findings`.
    pub(super) fn summary(&self, shown: usize) -> String {
        match self.without_fix + self.less_severe.values().sum::<usize>() {
            0 => crate::output::count(shown as u64, "finding"),
            hidden => format!("{shown} of {}", crate::output::count((shown + hidden) as u64, "finding")),
        }
    }

    /// Says which findings are not shown. `None`: all are shown.
    pub(super) fn note(&self) -> Option<String> {
        let less_severe = self.less_severe.iter().rev();
        let mut parts: Vec<String> =
            less_severe.map(|(severity, count)| format!("{count} {severity}")).collect();
        if self.without_fix > 0 {
            parts.push(format!("{} without a fix", self.without_fix));
        }
        if self.not_counted > 0 {
            parts.push(format!("{} that are harmless here (--all shows them)", self.not_counted));
        }
        (!parts.is_empty()).then(|| format!("not shown: {}", parts.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(filter: FindingFilter) -> (usize, HiddenFindings) {
        let findings = [
            (Severity::High, true),
            (Severity::High, false),
            (Severity::Medium, true),
            (Severity::Informational, false),
        ];
        let mut hidden = HiddenFindings::default();
        let shown =
            findings.iter().filter(|(severity, has_fix)| filter.keeps(*severity, *has_fix, &mut hidden));
        (shown.count(), hidden)
    }

    #[test]
    fn findings_that_a_filter_hides_are_counted() {
        let severity = |severity| FindingFilter { severity: Some(severity), ..FindingFilter::default() };
        let fixed = FindingFilter { fixed: true, ..severity(Severity::High) };
        for (filter, summary, note) in [
            (FindingFilter::default(), "4 findings", None),
            (severity(Severity::Low), "3 of 4 findings", Some("not shown: 1 INFORMATIONAL")),
            (
                severity(Severity::Critical),
                "0 of 4 findings",
                Some("not shown: 2 HIGH, 1 MEDIUM, 1 INFORMATIONAL"),
            ),
            (fixed, "1 of 4 findings", Some("not shown: 1 MEDIUM, 1 INFORMATIONAL, 1 without a fix")),
        ] {
            let (shown, hidden) = hidden(filter);
            assert_eq!((hidden.summary(shown).as_str(), hidden.note().as_deref()), (summary, note));
        }
    }

    #[test]
    fn harmless_findings_are_in_no_total() {
        let hidden = HiddenFindings { not_counted: 2, ..HiddenFindings::default() };
        assert_eq!(hidden.summary(3), "3 findings");
        assert_eq!(hidden.note().as_deref(), Some("not shown: 2 that are harmless here (--all shows them)"));
    }
}
