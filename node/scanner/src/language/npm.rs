//! Node.js: reads packages below `node_modules`, and those in `package-lock.json`.

use std::collections::BTreeMap;

use proto::package::{Evidence, PackageKind};
use serde::Deserialize;

use super::json::{self, Lenient};
use super::package_collector::PackageCollector;
use crate::path;

#[derive(Deserialize)]
struct Manifest {
    name: Option<Lenient<String>>,
    version: Option<Lenient<String>>,
    license: Option<Lenient<License>>,
    private: Option<Lenient<bool>>,
}

/// The current and the old form of the field.
#[derive(Deserialize)]
#[serde(untagged)]
enum License {
    Text(String),
    Object {
        #[serde(rename = "type")]
        name: String,
    },
}

/// Content of `package-lock.json`. Since version 2 it has `packages`, and for older readers also `dependencies`.
#[derive(Deserialize)]
struct Lock {
    packages: Option<BTreeMap<String, Locked>>,
    #[serde(default)]
    dependencies: BTreeMap<String, Dependency>,
}

/// A package in `packages`. Its key is the path at which it would be installed.
#[derive(Deserialize)]
struct Locked {
    /// Only set if the name differs from the end of the path.
    name: Option<Lenient<String>>,
    version: Option<Lenient<String>>,
    license: Option<Lenient<License>>,
    #[serde(default)]
    dev: bool,
}

/// A package in `dependencies`. Its key is the name under which it is imported.
#[derive(Deserialize)]
struct Dependency {
    version: Option<Lenient<String>>,
    #[serde(default)]
    dev: bool,
    #[serde(default)]
    dependencies: BTreeMap<String, Dependency>,
}

/// Whether a folder is that of an installed package: Node.js finds packages only there. Yarn links to those in its
/// store, such as `node_modules/.store/lodash-npm-4.17.20-6382451519/package`.
pub(super) fn is_package(folder: &str) -> bool {
    let (parent, name) = path::split(folder);
    let (above, scope) = path::split(parent);
    let modules = match path::split(above) {
        (modules, ".store") if name == "package" => modules,
        _ if scope.starts_with('@') => above,
        _ => parent,
    };
    path::split(modules).1 == "node_modules"
}

/// Reads `package.json`. Files without name and version belong to parts of packages, or to their tests.
pub(super) fn read(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    add(json::read(bytes)?, collector)
}

/// Reads `package.json` outside `node_modules`. npm publishes no private package, so advisories for its name mean another one.
pub(super) fn read_folder(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let mut manifest: Manifest = json::read(bytes)?;
    if manifest.private.take().and_then(Lenient::get) == Some(true) {
        Ok(())
    } else {
        add(manifest, collector)
    }
}

fn add(manifest: Manifest, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    if let (Some(name), Some(version)) = (json::text(manifest.name), json::text(manifest.version)) {
        collector.add(PackageKind::Npm, name, version, license(manifest.license))?;
    }
    Ok(())
}

/// Reads `package-lock.json` without development dependencies. The file does not prove that its packages are in the
/// image, but a bundler may have copied their code.
pub(super) fn read_lock(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let lock: Lock = json::read(bytes)?;
    let Some(packages) = lock.packages else {
        return read_dependencies(lock.dependencies, collector);
    };
    for (path, locked) in packages {
        // Other paths are the project itself and its workspaces. Links have no version.
        let Some((_, name)) = path.rsplit_once("node_modules/") else { continue };
        if let (Some(version), false) = (json::text(locked.version), locked.dev) {
            let name = json::text(locked.name).unwrap_or_else(|| name.to_owned());
            let license = license(locked.license);
            collector.add(PackageKind::Npm, name, version, license)?.evidence = Evidence::Locked;
        }
    }
    Ok(())
}

/// Reads nested dependencies. [`json::read`] limits their depth.
fn read_dependencies(
    dependencies: BTreeMap<String, Dependency>,
    collector: &mut PackageCollector<'_>,
) -> Result<(), String> {
    for (name, dependency) in dependencies {
        let version = json::text(dependency.version).unwrap_or_default();
        // `npm:name@version` is another package that is installed under this name.
        let alias = version.strip_prefix("npm:").and_then(|alias| alias.rsplit_once('@'));
        let (name, version) = alias.unwrap_or((&name, &version));
        // Otherwise the version is the address of a file or repository.
        if version.starts_with(|first: char| first.is_ascii_digit()) && !dependency.dev {
            collector.add(PackageKind::Npm, name, version, None)?.evidence = Evidence::Locked;
        }
        read_dependencies(dependency.dependencies, collector)?;
    }
    Ok(())
}

fn license(license: Option<Lenient<License>>) -> Option<String> {
    match license?.get()? {
        License::Text(name) | License::Object { name } => Some(name),
    }
}

#[cfg(test)]
#[path = "npm_test.rs"]
mod tests;
