//! Finds advisories that may concern a Java archive whose Maven group is unknown or guessed. A *namesake* is a package
//! with the same artifact name in another group.

use std::collections::BTreeSet;

use proto::package::{Evidence, Inventory, Package, PackageKind};

use super::range::{VersionMatch, match_version};
use crate::data::{DataError, DataSet};
use crate::record::maven_artifact;
use crate::version::VersionOrder;

/// Names that applications give their own archives. They say nothing about the library inside.
const COMMON_NAMES: [&str; 16] = [
    "api",
    "app",
    "application",
    "backend",
    "client",
    "common",
    "commons",
    "core",
    "demo",
    "main",
    "model",
    "server",
    "service",
    "util",
    "utils",
    "web",
];

/// Maximum number of unidentified archives in a report.
const MAX_UNIDENTIFIED: usize = 100;

/// Returns the paths of the Java archives whose group is unknown, and that belong to no system package.
pub(super) fn unidentified(inventory: &Inventory) -> Vec<String> {
    let packages =
        inventory.packages.iter().filter(|found| found.owner.is_none()).map(|found| &found.package);
    let unknown =
        packages.filter(|package| package.kind == PackageKind::Maven && !package.name.contains(':'));
    let paths: BTreeSet<&String> = unknown.map(|package| &package.path).collect();
    paths.into_iter().take(MAX_UNIDENTIFIED).cloned().collect()
}

/// Returns the artifact name of a Maven package whose group does not come from its own metadata.
pub(super) fn guessed_artifact(package: &Package) -> Option<&str> {
    let is_guessed = package.kind == PackageKind::Maven && package.evidence == Evidence::Guessed;
    Some(maven_artifact(&package.name)).filter(|artifact| is_guessed && !COMMON_NAMES.contains(artifact))
}

/// Returns a package of another group that has the same artifact name, and may be vulnerable in this version. `None`
/// if the package has advisories under its own name.
pub(super) fn vulnerable_namesake<'a>(
    package: &Package,
    data: &'a DataSet,
) -> Result<Option<&'a str>, DataError> {
    let Some(artifact) = guessed_artifact(package) else { return Ok(None) };
    let names = data.maven_names(artifact)?;
    if names.contains(&package.name) {
        return Ok(None);
    }
    for name in names {
        let may_apply = |affected| {
            match_version(affected, &package.version, VersionOrder::Maven) != VersionMatch::NotAffected
        };
        if data.lookup("Maven", name)?.affected.iter().any(may_apply) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
