//! Packages of an image, as a scan finds them in its layers and as advisories name them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;

/// Package ecosystem, which defines the form of names and versions. The variants are types of package URLs (purl).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PackageKind {
    /// Debian and Ubuntu (dpkg).
    Deb,
    /// Alpine Linux.
    Apk,
    /// Red Hat, SUSE and other distributions with rpm.
    Rpm,
    /// Python.
    PyPi,
    /// Node.js.
    Npm,
    /// Go modules, and `stdlib`.
    Golang,
    /// Rust crates.
    Cargo,
    /// Java. Names have the form `group:artifact`.
    Maven,
    /// Ruby.
    Gem,
    /// PHP.
    Composer,
    /// .NET.
    NuGet,
}

/// Writes the type as in package URLs, which is also the serialized form.
impl fmt::Display for PackageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl PackageKind {
    /// Returns whether the package manager of the operating system installs such packages.
    pub fn is_system_package(self) -> bool {
        matches!(self, Self::Deb | Self::Apk | Self::Rpm)
    }

    /// Returns the same text for all names that the ecosystem treats as one package (for Python: PEP 503).
    pub fn normal_name(self, name: &str) -> String {
        match self {
            Self::PyPi => {
                let lower = name.to_ascii_lowercase();
                lower.split(['-', '_', '.']).filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-")
            }
            Self::Cargo => name.to_ascii_lowercase().replace('_', "-"),
            Self::NuGet | Self::Composer | Self::Deb => name.to_ascii_lowercase(),
            Self::Apk | Self::Rpm | Self::Npm | Self::Golang | Self::Maven | Self::Gem => name.to_owned(),
        }
    }
}

/// Evidence that an image contains a package.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Evidence {
    #[default]
    Installed,
    /// A lock file lists the package, but it is not installed beside that file.
    Locked,
    /// The name or version was derived from fields that are meant for people.
    Guessed,
    /// A bill of materials in the image lists the package.
    Declared,
}

/// Source package from which a package was built. Advisories of distributions name the source package.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct SourcePackage {
    pub name: String,
    /// Same as that of the package, if the source package has no version of its own.
    pub version: String,
}

/// Package as listed by one file of a layer. The text comes from the image and is not trusted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Package {
    pub kind: PackageKind,
    /// Name in the normalized form of its ecosystem.
    pub name: String,
    /// Version as written, with epoch and release: `1:2.3-4`. Empty: unknown.
    pub version: String,
    /// Such as `amd64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arch: Option<String>,
    /// Set only if its name or version differs from the package's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<SourcePackage>,
    /// Vendor (rpm) or maintainer (dpkg).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vendor: Option<String>,
    /// License as the package states it. Unknown for many packages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub license: Option<String>,
    /// Module and stream of an rpm package, such as `mariadb:10.3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// File that lists the package, without a leading slash.
    pub path: String,
    #[serde(default)]
    pub evidence: Evidence,
}

impl Package {
    /// Returns an installed package without optional information.
    pub fn new(
        kind: PackageKind,
        name: impl Into<String>,
        version: impl Into<String>,
        path: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            name: name.into(),
            version: version.into(),
            arch: None,
            source: None,
            vendor: None,
            license: None,
            module: None,
            path: path.into(),
            evidence: Evidence::Installed,
        }
    }
}

/// Operating system of an image, from `os-release`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OsRelease {
    /// `ID`, such as `debian`.
    pub id: String,
    /// `VERSION_ID`, such as `12`. For Alpine: the branch of its package repositories, such as `3.20` or `edge`.
    pub version: Option<String>,
    /// `VERSION_CODENAME`.
    pub codename: Option<String>,
    /// `PRETTY_NAME`.
    pub name: Option<String>,
}

/// Package with its origin in the image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ImagePackage {
    #[serde(flatten)]
    pub package: Package,
    /// Digest of the layer, as in the manifest, that added the package in this version.
    pub layer: Digest,
    /// Package of the operating system that installed this one. If the distribution published it, the distribution's
    /// advisories apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// File or part of a layer that a scan could not read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct SkippedFile {
    /// Empty: the rest of a layer.
    pub path: String,
    /// Explanation for people.
    pub reason: String,
}

/// Result of reading the layers of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inventory {
    /// `None`: the image has no operating system, or one without a name.
    pub release: Option<OsRelease>,
    /// File from which `release` was detected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_path: Option<String>,
    /// Sorted.
    pub packages: Vec<ImagePackage>,
    /// Sorted. If there are any, the image can contain more packages than listed.
    pub skipped: Vec<SkippedFile>,
}
