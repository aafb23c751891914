//! Known vulnerabilities of an image.

use askama::Template;
use proto::admin::scan::{PackageUpdate, PlatformScan, ScanInfo, ScanResult};
use proto::finding::{Coverage, Finding, FixState, Gap, Report, Severity};
use proto::search::{PackageQuery, VulnerabilityQuery, plain_text};

use super::change::ChangeKind;
use super::place::ImagePlace;
use super::rights::ImageRights;
use crate::frame::Frame;
use crate::link::is_web_address;
use crate::pages::paging::{PAGE_SIZE, Paging};
use crate::pages::severity;
use crate::text::{DisplayTime, count, shorten};

/// Status of a scan that waits or runs.
pub(super) const IN_PROGRESS: &str = "IN_PROGRESS";
/// Maximum number of entries in the list of gaps.
const MAX_GAPS: usize = 20;
const MAX_UPDATES: usize = 5;

#[derive(Template)]
#[template(path = "findings.html")]
pub struct FindingsPage {
    frame: Frame,
    place: ImagePlace,
    summary: String,
    scanned: Option<DisplayTime>,
    /// Whether the page updates itself.
    is_running: bool,
    /// Value of `do` for the button that scans the image. `None`: the user may not scan it.
    scan: Option<&'static str>,
    platforms: Vec<PlatformRow>,
    /// The updates that fix most, each with its packages, its two versions and the number of findings.
    updates: Vec<[String; 4]>,
    rows: Vec<FindingRow>,
    /// Parts of the image that were not compared with advisories.
    gaps: Vec<String>,
    paging: Paging,
    filter: FindingFilter,
    /// Says how many findings match. `None`: the page has none to filter.
    matching: Option<String>,
    /// Address of the findings as a file. `None`: there is no result.
    export: Option<String>,
}

/// Parameters in the address of the page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FindingFilter {
    /// Text in the name of the vulnerability or the package, in any case.
    pub text: String,
    /// Lowest severity, such as `high`. Empty: all.
    pub severity: String,
    pub only_fixable: bool,
    /// Number of matching findings on earlier pages.
    pub start: usize,
}

impl FindingFilter {
    const SEVERITIES: [Severity; 4] = [Severity::Critical, Severity::High, Severity::Medium, Severity::Low];

    pub fn matches(&self, finding: &Finding) -> bool {
        let lowest = Self::SEVERITIES.into_iter().find(|severity| severity.word() == self.severity);
        finding.severity >= lowest.unwrap_or_default()
            && (!self.only_fixable || finding.fixed_version.is_some())
            && self.has_text(finding)
    }

    /// Whether the text is a part of an id or of a package's name, or a search of all images would find it.
    fn has_text(&self, finding: &Finding) -> bool {
        let part = PackageQuery::fold(&plain_text(&self.text));
        let packages = || std::iter::once(&finding.package).chain(&finding.source).map(String::as_str);
        let is_package = |query: PackageQuery| packages().any(|name| query.matches(finding.kind, name));
        let is_id = |query: VulnerabilityQuery| finding.names().any(|id| query.matches(id));
        part.is_empty()
            || finding.names().chain(packages()).any(|name| PackageQuery::fold(name).contains(&part))
            || self.text.parse().is_ok_and(is_package)
            || self.text.parse().is_ok_and(is_id)
    }

    fn link(&self, frame: &Frame, path: &str, last: (&str, &str)) -> String {
        let fixable = if self.only_fixable { "on" } else { "" };
        frame.link(
            path,
            &[
                ("view", "findings"),
                ("q", &self.text),
                ("severity", &self.severity),
                ("fixable", fixable),
                last,
            ],
        )
    }
}

struct PlatformRow {
    name: String,
    address: String,
    findings: String,
}

struct FindingRow {
    severity: String,
    /// Class of its badge. Findings that the totals leave out have no colour.
    class: &'static str,
    name: String,
    /// Address of an advisory.
    advisory: Option<String>,
    title: String,
    package: String,
    version: String,
    exploited: Option<String>,
    fix: String,
    notes: Vec<String>,
}

impl FindingsPage {
    /// Shows the findings that match. `result` is `None` if the image was never scanned.
    pub fn new(
        frame: Frame,
        name: &str,
        result: Option<&ScanResult>,
        filter: FindingFilter,
        rights: ImageRights,
        now_ms: u64,
    ) -> Self {
        let place = ImagePlace::new(&frame, name, rights, "Findings");
        let scan = result.map(|result| &result.scan);
        let report = result.and_then(|result| result.report.as_ref());
        let all = report.map(|report| report.findings.as_slice()).unwrap_or_default();
        let findings: Vec<&Finding> = all.iter().filter(|finding| filter.matches(finding)).collect();
        let (start, end) = (filter.start, filter.start.saturating_add(PAGE_SIZE));
        let next =
            (end < findings.len()).then(|| filter.link(&frame, &place.path, ("after", &end.to_string())));
        let total = count(all.len() as u64, "finding");
        let matching =
            if findings.len() < all.len() { format!("{} of {total}", findings.len()) } else { total };
        let platform = |scan: &PlatformScan| PlatformRow {
            name: shorten(&scan.platform),
            address: frame.link(
                &format!("/repositories/{}@{}", scan.scan.repository, scan.scan.digest),
                &[("view", "findings")],
            ),
            findings: counts(&scan.scan),
        };
        Self {
            summary: scan
                .map_or_else(|| "This image was not scanned yet.".to_owned(), |scan| summary(scan, report)),
            scanned: scan.and_then(|scan| scan.ended_ms).map(|ended_ms| DisplayTime::new(ended_ms, now_ms)),
            is_running: scan.is_some_and(|scan| scan.status == IN_PROGRESS),
            scan: rights.may_scan.then(|| ChangeKind::Scan.name()),
            platforms: result.iter().flat_map(|result| &result.images).map(platform).collect(),
            updates: result
                .iter()
                .flat_map(|result| &result.updates)
                .take(if filter == FindingFilter::default() { MAX_UPDATES } else { 0 })
                .map(update_row)
                .collect(),
            rows: findings.into_iter().skip(start).take(PAGE_SIZE).map(finding_row).collect(),
            gaps: report.map(|report| gaps(&report.coverage)).unwrap_or_default(),
            paging: Paging {
                first: filter.link(&frame, &place.path, ("after", "")),
                next,
                is_later: start > 0,
            },
            matching: (!all.is_empty()).then_some(matching),
            export: scan
                .and_then(|scan| scan.ended_ms)
                .map(|_| filter.link(&frame, &place.path, ("format", "csv"))),
            filter,
            place,
            frame,
        }
    }
}

/// Names the number of findings of each severity, the highest first.
fn counts(scan: &ScanInfo) -> String {
    let counts = scan.counts.iter().rev().filter(|(_, count)| **count > 0);
    let texts: Vec<String> = counts.map(|(severity, count)| format!("{count} {}", severity.word())).collect();
    let found = if texts.is_empty() { "no known vulnerabilities".to_owned() } else { texts.join(", ") };
    match scan.status.as_str() {
        "COMPLETE" => found,
        "LIMIT_EXCEEDED" => format!("{found}, but only a part was scanned"),
        _ => shorten(&scan.description),
    }
}

fn summary(scan: &ScanInfo, report: Option<&Report>) -> String {
    match report.and_then(|report| report.data_changed.get(..10)) {
        Some(day) => format!("{}; compared with advisories of {}", counts(scan), shorten(day)),
        None => counts(scan),
    }
}

fn update_row(update: &PackageUpdate) -> [String; 4] {
    let packages = Vec::from_iter(update.packages.iter().map(String::as_str)).join(", ");
    let fixes: Vec<_> =
        update.fixes.iter().rev().map(|(severity, count)| format!("{count} {}", severity.word())).collect();
    let origin = if update.is_in_base_image { " (in the base image)" } else { "" };
    [shorten(&packages) + origin, shorten(&update.version), shorten(&update.fixed_version), fixes.join(", ")]
}

fn finding_row(finding: &Finding) -> FindingRow {
    let exploited = finding.exploited_since.as_deref().map(|day| format!("exploited since {}", shorten(day)));
    let statement = finding.statement.as_deref().map(shorten);
    let uncertain = finding.is_uncertain.then(|| "may be about another version stream".to_owned());
    FindingRow {
        severity: finding.severity.word(),
        class: if finding.is_counted() { severity::class(finding.severity) } else { "" },
        name: shorten(&finding.name),
        advisory: finding.references.iter().find(|address| is_web_address(address)).cloned(),
        title: shorten(finding.title.as_ref().unwrap_or(&finding.description)),
        package: shorten(&finding.package),
        version: shorten(&finding.version),
        exploited,
        fix: fix(finding),
        notes: [finding.epss.map(|epss| format!("EPSS {epss}")), uncertain, statement]
            .into_iter()
            .flatten()
            .collect(),
    }
}

/// Says what can be done about a vulnerability.
pub(super) fn fix(finding: &Finding) -> String {
    let text = match (finding.state, &finding.fixed_version) {
        (FixState::NotAffected, _) => "harmless here",
        (_, Some(version)) => return format!("fixed in {}", shorten(version)),
        (FixState::Fixed, None) => "fixed in a newer version",
        (FixState::Affected, None) => "no fix yet",
        (FixState::WillNotFix, None) => "will not be fixed",
        (FixState::Deferred, None) => "fix deferred",
        (FixState::EndOfLife, None) => "package no longer maintained",
        (FixState::UnderInvestigation, None) => "being investigated",
    };
    text.to_owned()
}

/// Describes the parts of the image in which the scan could miss vulnerabilities.
fn gaps(coverage: &Coverage) -> Vec<String> {
    let ended = coverage.unsupported_since.iter();
    let ended = ended.map(|day| format!("The support of the operating system ended on {}.", shorten(day)));
    let without_data = coverage.without_data.iter().map(|(ecosystem, packages)| {
        format!("There are no advisories for {} of {}.", count(*packages, "package"), shorten(ecosystem))
    });
    let unparsed = coverage.unparsed.iter();
    let unparsed = unparsed.map(|package| shorten(&Gap::Unparsed(package).to_string()));
    let skipped = coverage.skipped.iter().map(|file| {
        let path = if file.path.is_empty() { "The rest of a layer" } else { file.path.as_str() };
        format!("{} was not read: {}", shorten(path), shorten(&file.reason))
    });
    let unreadable = coverage.unreadable_statements.iter();
    let unreadable = unreadable.map(|text| format!("A VEX document is ignored: {}", shorten(text)));
    ended.chain(without_data).chain(unreadable).chain(unparsed).chain(skipped).take(MAX_GAPS).collect()
}
