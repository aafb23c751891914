//! Vulnerabilities that a scan found in the packages of an image.

use std::collections::BTreeMap;
use std::fmt;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::package::{OsRelease, PackageKind, SkippedFile};

/// Severity in the terms of Amazon ECR, the least severe first.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    Display,
    JsonSchema,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum Severity {
    /// No source states a severity.
    #[default]
    #[display("UNDEFINED")]
    Undefined,
    /// Needs no action.
    #[display("INFORMATIONAL")]
    Informational,
    /// CVSS base score 0.1 to 3.9.
    #[display("LOW")]
    Low,
    /// CVSS base score 4.0 to 6.9.
    #[display("MEDIUM")]
    Medium,
    /// CVSS base score 7.0 to 8.9.
    #[display("HIGH")]
    High,
    /// CVSS base score 9.0 and above.
    #[display("CRITICAL")]
    Critical,
}

impl Severity {
    /// Returns the word for people, such as `high` or `unrated`.
    pub fn word(self) -> String {
        if self == Self::Undefined { "unrated".to_owned() } else { self.to_string().to_lowercase() }
    }
}

/// Status of a fix, as published for the package's ecosystem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FixState {
    /// A newer version of the package fixes the vulnerability.
    Fixed,
    /// There is no fix yet.
    Affected,
    WillNotFix,
    Deferred,
    /// The package is no longer maintained.
    EndOfLife,
    /// Whether the package is vulnerable is still being investigated.
    UnderInvestigation,
    /// Harmless in this image, as declared by a VEX statement or by the advisory. The finding is listed, but not
    /// included in any count.
    NotAffected,
}

/// Whether a finding is as relevant as its severity says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Relevance {
    #[default]
    Ordinary,
    /// The distribution considers the vulnerability irrelevant, so gates ignore it.
    Unimportant,
    /// The vulnerability is in a kernel, but the image contains only kernel headers. Not included in any count unless
    /// requested.
    KernelHeaders,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Cvss {
    /// Such as `CVSS:3.1/AV:N/…`.
    pub vector: String,
    /// Base score of the vector, 0.0 to 10.0.
    pub score: f64,
    /// Id of the advisory, or name of the enrichment source.
    pub source: String,
}

/// Score of the Exploit Prediction Scoring System (<https://www.first.org/epss>).
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Epss {
    /// Probability that the vulnerability is exploited within 30 days, 0 to 1.
    pub probability: f64,
    /// Share of all vulnerabilities with the same or a lower probability, 0 to 1.
    pub percentile: f64,
}

impl fmt::Display for Epss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // FIRST publishes five digits.
        if self.probability < 0.01 {
            write!(f, "{:.5}", self.probability)
        } else {
            write!(f, "{:.3}", self.probability)
        }
    }
}

/// One vulnerability in one package of an image.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// CVE id, else GHSA id, else the id of the advisory.
    pub name: String,
    /// Ids of all advisories about the vulnerability, and its other names. Sorted.
    pub ids: Vec<String>,
    /// Short summary, if a source has one.
    pub title: Option<String>,
    /// At most 1024 characters.
    pub description: String,
    pub kind: PackageKind,
    /// Name of the installed package.
    pub package: String,
    /// Installed version.
    pub version: String,
    /// Such as `amd64`.
    pub arch: Option<String>,
    /// Name of the source package in the advisories, if it differs from the package's name.
    pub source: Option<String>,
    /// File in the image that lists the package.
    pub path: String,
    /// Digest of the layer that added the package. See [`crate::package::ImagePackage::layer`].
    pub layer: Digest,
    pub state: FixState,
    /// First version that is not vulnerable.
    pub fixed_version: Option<String>,
    pub severity: Severity,
    /// Advisory or other source from which the severity is taken; `None`: no source states one.
    pub severity_source: Option<String>,
    /// Sorted by source.
    pub cvss: Vec<Cvss>,
    /// Day since which the vulnerability is known to be exploited (CISA KEV), such as `2024-01-31`.
    pub exploited_since: Option<String>,
    #[serde(default)]
    pub has_exploit: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epss: Option<Epss>,
    #[serde(default)]
    pub class: Relevance,
    /// Whether the advisories may be about another version stream of the package (rpm modules).
    #[serde(default)]
    pub is_uncertain: bool,
    /// At most 10 URLs.
    pub references: Vec<String>,
    /// Newest statement (VEX or advisory) on whether the vulnerability affects this image: its author and the reason.
    pub statement: Option<String>,
}

impl Finding {
    /// Returns whether counts include the finding. They leave out vulnerabilities that are declared harmless, and those
    /// in a kernel of which the image has only headers.
    pub fn is_counted(&self) -> bool {
        self.state != FixState::NotAffected && self.class != Relevance::KernelHeaders
    }

    /// Returns whether `id` is any name of the vulnerability, such as its CVE or GHSA id, in any case.
    pub fn has_id(&self, id: &str) -> bool {
        self.names().any(|name| name.eq_ignore_ascii_case(id.trim()))
    }

    /// Returns the name and the other ids.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.ids).map(String::as_str)
    }

    /// Returns whether the package or its source package has this name, by the rules of its ecosystem.
    pub fn is_in_package(&self, name: &str) -> bool {
        let name = self.kind.normal_name(name.trim());
        std::iter::once(&self.package).chain(&self.source).any(|own| self.kind.normal_name(own) == name)
    }
}

/// Parts of an image that could be compared with advisories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Coverage {
    pub release: Option<OsRelease>,
    /// File from which the operating system was detected, such as `etc/os-release`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_path: Option<String>,
    /// Number of packages by kind. `None`: an older release wrote the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packages: Option<BTreeMap<PackageKind, u64>>,
    /// Ecosystems whose advisories were compared, with the time of the newest change in their archive (RFC 3339).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub with_data: BTreeMap<String, String>,
    /// Number of packages by ecosystem, as advisories name it (`Debian:12`, `PyPI`), for which there are no advisories
    /// at all.
    pub without_data: BTreeMap<String, u64>,
    /// Names of the system packages that a third party published. The distribution's advisories do not cover them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub third_party: Vec<String>,
    /// Paths of the Java archives whose group is unknown, at most 100. They are not reported as a [`Gap`], because an
    /// application's own archives look the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unidentified: Vec<String>,
    /// Packages that cannot be compared with advisories: `name version`. The version is empty if it is unknown. If the
    /// name is in doubt, [`NAMESAKE_INFIX`] and the name of a vulnerable package follow.
    pub unparsed: Vec<String>,
    /// Files that the scan could not read. See [`crate::package::Inventory::skipped`].
    pub skipped: Vec<SkippedFile>,
    /// VEX statements that concern none of the findings, at most 100: vulnerability and product.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmatched_statements: Vec<String>,
    /// VEX documents that were ignored: the digest of each, and why it cannot be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable_statements: Vec<String>,
    /// Last day of support for the operating system, if it has passed.
    pub unsupported_since: Option<String>,
}

/// Suffix of an ecosystem's name in [`Coverage::without_data`], for packages that a third party published.
pub const THIRD_PARTY_SUFFIX: &str = ", not its own";
/// Text in an entry of [`Coverage::unparsed`], between a Java archive of uncertain group and the vulnerable package
/// that the archive may be.
pub const NAMESAKE_INFIX: &str = " may be the vulnerable ";

/// Part of an image that was not compared with advisories, so that it may have unknown vulnerabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap<'a> {
    Unread(&'a SkippedFile),
    WithoutData {
        ecosystem: &'a str,
        packages: u64,
    },
    /// Name of a package from a third party.
    ThirdParty(&'a str),
    /// An entry of [`Coverage::unparsed`].
    Unparsed(&'a str),
}

impl Gap<'_> {
    /// Returns the name of the package, if the gap concerns a single one.
    pub fn package(&self) -> Option<&str> {
        match self {
            Self::Unread(_) | Self::WithoutData { .. } => None,
            Self::ThirdParty(name) => Some(name),
            Self::Unparsed(package) => package.split(' ').next(),
        }
    }
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unread(SkippedFile { path, reason }) if path.is_empty() => {
                write!(f, "a layer could not be scanned to its end: {reason}")
            }
            Self::Unread(SkippedFile { path, reason }) => write!(f, "{path}: {reason}"),
            Self::WithoutData { ecosystem, packages } => {
                write!(f, "there are no advisories for {packages} packages of {ecosystem}")
            }
            Self::ThirdParty(name) => {
                write!(f, "there are no advisories for {name}, because a third party published it")
            }
            Self::Unparsed(package) => match package.strip_suffix(' ') {
                Some(name) => write!(f, "the version of {name} is unknown"),
                None if package.contains(NAMESAKE_INFIX) => write!(f, "{package}: its group is uncertain"),
                None => write!(f, "the version of {package} cannot be compared"),
            },
        }
    }
}

impl Coverage {
    /// Returns all parts of the image that were not compared with advisories.
    pub fn gaps(&self) -> impl Iterator<Item = Gap<'_>> {
        // Each package of a third party has a gap of its own, except in reports of older releases.
        let has_names = !self.third_party.is_empty();
        let without_data = self
            .without_data
            .iter()
            .filter(move |(ecosystem, _)| !has_names || !ecosystem.ends_with(THIRD_PARTY_SUFFIX))
            .map(|(ecosystem, packages)| Gap::WithoutData { ecosystem, packages: *packages });
        let third_party = self.third_party.iter().map(|name| Gap::ThirdParty(name));
        let unparsed = self.unparsed.iter().map(|package| Gap::Unparsed(package));
        self.skipped.iter().map(Gap::Unread).chain(without_data).chain(third_party).chain(unparsed)
    }
}

/// Result of comparing an image with the advisories. The same image and advisories always give the same report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// Sorted by severity, the highest first, then by name, package and path.
    pub findings: Vec<Finding>,
    /// Gaps of the scan. If there are any, vulnerabilities can exist although `findings` is empty.
    pub coverage: Coverage,
    /// Digest of the advisories.
    pub data: Digest,
    /// Time of the newest change in the advisories, RFC 3339: of the image's ecosystem that is furthest behind.
    pub data_changed: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_has_its_own_ids_only() {
        let finding = serde_json::json!({
            "name": "CVE-2024-1", "ids": ["CVE-2024-1", "GHSA-a"], "title": null, "description": "",
            "kind": "pypi", "package": "a", "version": "1", "arch": null, "path": "",
            "layer": format!("sha256:{}", "0".repeat(64)), "state": "affected", "fixed_version": null,
            "severity": "HIGH", "severity_source": null, "cvss": [], "exploited_since": null, "references": [],
            "statement": null
        });
        let finding: Finding = serde_json::from_value(finding).expect("a finding");
        assert!(finding.has_id("CVE-2024-1") && finding.has_id("GHSA-a"));
        assert!(!finding.has_id("CVE-2024-2"));
        assert!(finding.has_id("cve-2024-1") && !finding.has_id("CVE-2024"));
        assert!(finding.is_in_package("A") && !finding.is_in_package("x/a"));
        assert!(!Finding { kind: PackageKind::Npm, ..finding }.is_in_package("A"));
    }
}
