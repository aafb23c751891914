//! JSON documents of vulnerability scans and of the advisories that scans use.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::vulndb::{SourceInfo, UpdateStatus};
use crate::digest::Digest;
use crate::finding::{Report, Severity};
use crate::grant::GrantPattern;
use crate::package::PackageKind;

/// Request to scan an image, or to read its scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScanRequest {
    pub registry: Option<String>,
    /// `repository:tag` or `repository@digest`.
    pub image: String,
}

/// Whether images are scanned after each push: a request, and its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScanOnPush {
    pub registry: Option<String>,
    /// Name of a repository, or a pattern with `*`, such as `team/*`.
    pub repositories: String,
    pub is_on: bool,
}

/// Patterns of the repositories whose images are scanned after each push. A repository can also turn this on in its own
/// settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScanOnPushPatterns {
    pub patterns: Vec<String>,
}

/// Status of an image's scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScanInfo {
    pub registry: String,
    pub repository: String,
    /// Digest of the image.
    pub digest: String,
    pub tags: Vec<String>,
    /// Tags of the indexes that contain the image.
    pub index_tags: Vec<String>,
    /// For a platform without a tag of its own, the digest of an index that contains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<String>,
    /// Status in the terms of Amazon ECR, such as `COMPLETE`. `NOT_SCANNED`: no scan was requested for this image of an
    /// index.
    pub status: String,
    /// Explanation of the status, for people.
    pub description: String,
    /// End of the last scan, milliseconds since 1970.
    pub ended_ms: Option<u64>,
    /// Number of findings of the last scan, by severity.
    pub counts: BTreeMap<Severity, u32>,
}

/// Page of scans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Scans {
    /// Sorted by repository and digest.
    pub scans: Vec<ScanInfo>,
    /// Present: the caller is a lead, and only the repositories of these teams are included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<GrantPattern>,
    /// Value of `after` for the next page; absent: this is the last page.
    pub next: Option<String>,
}

/// Scan of an image, with its findings by the current advisories.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanResult {
    /// The worst scan of all its images, if the image is an index.
    pub scan: ScanInfo,
    /// Absent: the scan is not complete, there are no advisories, or the image is an index with several images.
    pub report: Option<Report>,
    /// Scans of the images of an index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<PlatformScan>,
    /// Layers that come from the base image, by their digests. Empty: unknown, or there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub base_layers: Vec<Digest>,
    /// Updates that fix findings of `report`, sorted by the number of fixed findings, the highest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub updates: Vec<PackageUpdate>,
}

/// Update of one package, or of the packages that were built from one source package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PackageUpdate {
    pub kind: PackageKind,
    /// Names of the installed packages.
    pub packages: BTreeSet<String>,
    /// Installed version.
    pub version: String,
    /// First version that fixes all findings that are counted in `fixes`.
    pub fixed_version: String,
    /// Number of findings that the update fixes, by severity.
    pub fixes: BTreeMap<Severity, u32>,
    /// Whether the packages come from the base image, so that a newer base image may have the update. False if unknown.
    pub is_in_base_image: bool,
}

impl PackageUpdate {
    /// Returns the number of findings that the update fixes.
    pub fn fixed_findings(&self) -> u32 {
        self.fixes.values().sum()
    }
}

/// Scan of one image of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlatformScan {
    /// Such as `linux/arm64/v8`; empty if the index does not name the platform.
    pub platform: String,
    pub scan: ScanInfo,
}

/// Reports of third-party scanners on an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ThirdPartyReports {
    /// One report for each scanner that has scanned the image.
    pub reports: Vec<ThirdPartyReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ThirdPartyReport {
    /// Name of the scanner in the registry's settings.
    pub scanner: String,
    pub report: VulnerabilityReport,
}

/// Report in the format `application/vnd.security.vulnerability.report; version=1.1` of Harbor's pluggable scanner API.
/// Unknown fields are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VulnerabilityReport {
    /// RFC 3339.
    pub generated_at: Option<String>,
    /// Program that made the report.
    pub scanner: Option<ScannerProgram>,
    pub vulnerabilities: Option<Vec<Vulnerability>>,
}

/// Name and version of a scanner, as it reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScannerProgram {
    /// Such as `Trivy`.
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub vendor: String,
    #[serde(default)]
    pub version: String,
}

/// Vulnerability of a package in a [`VulnerabilityReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Vulnerability {
    /// Such as `CVE-2024-6387`.
    pub id: String,
    pub package: String,
    /// Installed version.
    #[serde(default)]
    pub version: String,
    /// First version that is not vulnerable; absent or empty: there is none.
    pub fix_version: Option<String>,
    /// `Unknown`, `Negligible`, `Low`, `Medium`, `High`, `Critical`.
    #[serde(default)]
    pub severity: String,
    pub description: Option<String>,
    pub links: Option<Vec<String>>,
}

impl Vulnerability {
    /// Converts the severity of the report. An unknown text gives [`Severity::Undefined`].
    pub fn severity(&self) -> Severity {
        match self.severity.as_str() {
            "Negligible" => Severity::Informational,
            "Low" => Severity::Low,
            "Medium" => Severity::Medium,
            "High" => Severity::High,
            "Critical" => Severity::Critical,
            _ => Severity::Undefined,
        }
    }
}

/// Advisories stored in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Advisories {
    /// Advisories that scans use.
    pub current: Option<DataSetInfo>,
    /// Advisories that a rollback restores.
    pub previous: Option<DataSetInfo>,
    #[serde(default)]
    pub updates: UpdateStatus,
}

/// Version of the advisories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataSetInfo {
    pub digest: String,
    /// Time of the newest change in the records, RFC 3339.
    pub changed: String,
    /// Number of records by ecosystem.
    pub records: BTreeMap<String, u64>,
    #[serde(default)]
    pub sources: Vec<SourceInfo>,
}

/// Request for a bill of materials (SBOM).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SbomRequest {
    pub registry: Option<String>,
    /// `repository:tag` or `repository@digest`.
    pub image: String,
    #[serde(default)]
    pub format: SbomFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SbomFormat {
    /// SPDX 2.3.
    #[default]
    Spdx,
    /// CycloneDX 1.6.
    CycloneDx,
}

/// Artifact that was attached to an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attached {
    /// Digest of the artifact's manifest.
    pub digest: String,
}

/// Search for images that contain a package or a vulnerability.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PackageSearch {
    /// Name of the package or of its source package, in any case. Its group or scope may be left out.
    pub package: Option<String>,
    /// Find only versions of the package older than this one, and those that cannot be compared with it. Without an
    /// epoch, that of the package is ignored.
    pub below: Option<String>,
    /// Any id of the vulnerability, in any case: `CVE-…`, `GHSA-…`.
    pub vulnerability: Option<String>,
    /// [`SearchHits::next`] of the previous page.
    pub after: Option<String>,
    /// Number of hits after which the page ends. It has all hits of its last image, so it can have a few more. Absent:
    /// only a time limit ends the page.
    pub limit: Option<usize>,
}

/// Page of search results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchHits {
    /// One entry for each matching package of an image.
    pub hits: Vec<SearchHit>,
    /// Number of images that were searched for this page.
    pub searched: u64,
    /// Number of images that were not searched, because no scan was ever requested for them.
    #[serde(default)]
    pub without_scan: u64,
    /// Number of images that were not searched, because their scan failed or is not finished.
    pub not_searched: u64,
    /// Number of searched images without a hit whose scan has gaps, such as unreadable files.
    #[serde(default)]
    pub partly_searched: u64,
    /// Number of searched images without a hit in which the vulnerability is declared harmless.
    #[serde(default)]
    pub not_affected: u64,
    /// Up to 10 names in the searched images that resemble the wanted one, the closest first.
    #[serde(default)]
    pub similar: Vec<String>,
    /// Up to 10 versions of the package that `below` has left out.
    #[serde(default)]
    pub newer_versions: Vec<String>,
    /// Searches for a vulnerability only: time of the newest advisory, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advisories_changed: Option<String>,
    /// Whether only repositories are included whose findings the caller may read, and not the whole cluster.
    #[serde(default)]
    pub is_limited: bool,
    /// Present: the caller is a lead, and only the repositories of these teams are included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<GrantPattern>,
    /// Value of `after` for the next page; absent: this is the last page.
    pub next: Option<String>,
}

/// Matching package of an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchHit {
    pub registry: String,
    pub repository: String,
    /// Digest of the image.
    pub digest: String,
    pub tags: Vec<String>,
    /// Tags of the indexes that contain the image.
    pub index_tags: Vec<String>,
    /// For an entry of an index, its platform, such as `linux/arm64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    pub package: String,
    /// Installed version.
    pub version: String,
    /// Searches for a vulnerability only: first version that is not vulnerable.
    pub fixed_version: Option<String>,
}
