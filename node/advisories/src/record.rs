//! Records of a data set.
//!
//! Field names in the file are short, because they occur a hundred thousand times.

use std::collections::{BTreeMap, BTreeSet};

use proto::finding::Severity;
use proto::package::PackageKind;
use serde::{Deserialize, Serialize};

/// Advisory, without the packages that it affects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Advisory {
    /// Id, such as `DSA-5532-1`.
    #[serde(skip)]
    pub id: String,
    /// Other ids of the same vulnerability. An advisory with several CVE ids covers all of these.
    #[serde(rename = "a", skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    #[serde(rename = "t", skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Description, up to 1024 characters.
    #[serde(rename = "d", skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Severity that the publisher states in words.
    #[serde(rename = "s", skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// CVSS vectors, version 4 or 3.
    #[serde(rename = "v", skip_serializing_if = "Vec::is_empty")]
    pub vectors: Vec<String>,
    /// URLs, at most 10.
    #[serde(rename = "r", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<String>,
    /// Scores and known exploits from other sources, by CVE id.
    #[serde(rename = "e", skip_serializing_if = "BTreeMap::is_empty")]
    pub enrichments: BTreeMap<String, CveEnrichment>,
    /// Time of the latest change, RFC 3339. Empty: unknown.
    #[serde(rename = "m", skip_serializing_if = "String::is_empty")]
    pub changed: String,
    /// Ecosystems that the record names, without their releases.
    #[serde(rename = "f", skip_serializing_if = "Vec::is_empty")]
    pub ecosystems: Vec<String>,
}

impl Advisory {
    /// Returns the id and the aliases.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.id.as_str()).chain(self.aliases.iter().map(String::as_str))
    }

    pub(crate) fn cves(&self) -> BTreeSet<&str> {
        self.names().filter(|name| name.starts_with("CVE-")).collect()
    }

    /// Whether the advisory itself states a severity or a score.
    pub(crate) fn is_rated(&self) -> bool {
        self.severity.is_some() || !self.vectors.is_empty()
    }
}

/// Score and known exploits of a CVE id, from sources other than the advisory itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CveEnrichment {
    /// CVSS vector of version 3 or 4.
    #[serde(rename = "v", skip_serializing_if = "String::is_empty")]
    pub vector: String,
    /// Severity in words, if there is no vector.
    #[serde(rename = "w", skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// Publisher of the vector or the severity.
    #[serde(rename = "s", skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// Whether an exploit is public (SSVC: `poc`, `active`) or in use.
    #[serde(rename = "x", skip_serializing_if = "std::ops::Not::not")]
    pub has_exploit: bool,
    /// Date on which CISA listed the vulnerability as exploited, such as `2024-01-31`.
    #[serde(rename = "k", skip_serializing_if = "Option::is_none")]
    pub exploited_since: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PackageAdvisories {
    /// Affected versions, sorted by advisory id.
    #[serde(rename = "a", skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<Affected>,
    /// CVE ids that never affected the package, according to its distribution.
    #[serde(rename = "n", skip_serializing_if = "Vec::is_empty")]
    pub not_affected: Vec<String>,
}

/// Versions of a package that an advisory affects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Affected {
    #[serde(rename = "i")]
    pub id: String,
    /// Affected ranges, in the ecosystem's order of versions.
    #[serde(rename = "r", skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<Range>,
    /// Affected single versions.
    #[serde(rename = "v", skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<String>,
    /// Affected binary packages of this source package. Empty: all.
    #[serde(rename = "b", skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<String>,
    /// Urgency that Debian assigns, such as `unimportant` or `end-of-life`.
    #[serde(rename = "u", skip_serializing_if = "Option::is_none")]
    pub urgency: Option<String>,
}

/// Affected versions, given by the versions at which the vulnerability begins and ends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Range {
    /// Whether the versions follow semantic versioning, instead of the ecosystem's order.
    #[serde(rename = "s", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_semver: bool,
    /// Events, sorted by version if all versions can be compared.
    #[serde(rename = "e")]
    pub events: Vec<Event>,
}

/// Version at which an affected range begins or ends. The order of the variants is the order of events at the same
/// version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Event {
    /// Affected from this version on. `0` is below all versions.
    #[serde(rename = "i")]
    Introduced(String),
    /// Not affected from this version on.
    #[serde(rename = "f")]
    Fixed(String),
    /// Not affected after this version.
    #[serde(rename = "l")]
    LastAffected(String),
    /// End of the range: it says nothing about this version and later ones.
    #[serde(rename = "e")]
    Limit(String),
}

impl Event {
    pub fn version(&self) -> &str {
        let (Self::Introduced(version)
        | Self::Fixed(version)
        | Self::LastAffected(version)
        | Self::Limit(version)) = self;
        version
    }
}

/// End of a distribution's support for a release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EndOfSupport {
    /// `ID` of `os-release`.
    pub id: String,
    /// Version, such as `12`.
    pub version: String,
    /// Last supported day, such as `2028-06-30`.
    pub until: String,
}

/// Returns the name of a package in its ecosystem's normal form.
pub(crate) fn normalize_name(ecosystem: &str, name: &str) -> String {
    match ecosystem {
        "PyPI" => PackageKind::PyPi.normal_name(name),
        "NuGet" => PackageKind::NuGet.normal_name(name),
        "Packagist" => PackageKind::Composer.normal_name(name),
        _ => name.to_owned(),
    }
}

/// Returns the name of a Maven package without its group.
pub(crate) fn maven_artifact(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, artifact)| artifact)
}
