//! Finds the packages of an image that a person searches for. In doubt, a package is found.

use std::cmp::Ordering;

use proto::package::{Evidence, OsRelease, Package, PackageKind};
use proto::search::{PackageQuery, plain_text};

use super::key::Key;
use crate::record::maven_artifact;
use crate::version::VersionOrder;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackageMatch {
    OtherName,
    /// The name matches, but the version is surely not below the limit.
    NotBelow,
    Found,
}

/// Compares the names of a package and of its source package with `query`, and their versions with `below`.
pub fn match_package(
    package: &Package,
    release: Option<&OsRelease>,
    query: &PackageQuery,
    below: Option<&str>,
) -> PackageMatch {
    let is_guessed = package.kind == PackageKind::Maven && package.evidence == Evidence::Guessed;
    let is_named = query.matches(package.kind, &package.name)
        || (is_guessed && query.matches(package.kind, maven_artifact(&package.name)));
    let source = package.source.as_ref().filter(|source| query.matches(package.kind, &source.name));
    if !is_named && source.is_none() {
        return PackageMatch::OtherName;
    }
    let Some(below) = below else { return PackageMatch::Found };
    let (key, in_advisories) = Key::of(package, release);
    let of_source = source.map(|source| match package.version.split_once(':') {
        // Source packages of rpm are listed without their epoch.
        Some((epoch, _)) if package.kind == PackageKind::Rpm => format!("{epoch}:{}", source.version),
        _ => source.version.clone(),
    });
    // Debian goes back to an older version as in `5.6.1+really5.4.5-1`.
    let real = package.version.split_once("+really").map(|(_, real)| real);
    let versions = [Some(&*in_advisories), is_named.then_some(&*package.version), of_source.as_deref(), real];
    let order = VersionOrder::of_ecosystem(&key.ecosystem);
    let may_be_below =
        |version| order.and_then(|order| compare(order, version, below)).is_none_or(Ordering::is_lt);
    if versions.into_iter().flatten().any(may_be_below) {
        PackageMatch::Found
    } else {
        PackageMatch::NotBelow
    }
}

/// Compares an installed version with a person's. Ignores the epoch unless she gave one: advisories of upstream projects
/// have none. `None`: they cannot be compared.
fn compare(order: VersionOrder, installed: &str, limit: &str) -> Option<Ordering> {
    let limit = plain_text(limit);
    let limit = bare_version(limit.trim_start_matches(['<', ' ']))?;
    let installed = bare_version(installed)?;
    // PEP 440 writes `1!2.0`.
    let epoch_end = installed.find([':', '!']).filter(|_| !limit.contains([':', '!']));
    order.compare(epoch_end.map_or(installed, |end| &installed[end + 1..]), limit)
}

/// Returns the version without `v` or `go` before it. `None`: it is a word, a range or a pattern, which some orders
/// would compare all the same.
fn bare_version(text: &str) -> Option<&str> {
    let version = ["v", "V", "go"].iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(text);
    let is_pattern = version.contains(['*', ',', '|']) || version.ends_with(".x") || version.ends_with(".X");
    (version.starts_with(|character: char| character.is_ascii_digit()) && !is_pattern).then_some(version)
}

#[cfg(test)]
mod tests {
    use proto::package::PackageKind::{Deb, Golang, Maven, PyPi, Rpm};
    use proto::package::SourcePackage;

    use super::PackageMatch::{Found, NotBelow, OtherName};
    use super::*;

    fn search(package: &Package, name: &str, below: Option<&str>) -> PackageMatch {
        let id = if package.kind == Rpm { "rhel" } else { "debian" }.to_owned();
        let release = OsRelease { id, version: Some("12".to_owned()), ..OsRelease::default() };
        match_package(package, Some(&release), &name.parse().unwrap(), below)
    }

    #[test]
    fn only_versions_that_are_surely_not_older_are_left_out() {
        for (kind, installed, below, expected) in [
            (Deb, "1:9.2p1-2", "9.8", Found),
            (Deb, "1:9.2p1-2", "9.1", NotBelow),
            (Deb, "1:9.2p1-2", "1:9.2p1-3", Found),
            (Deb, "2:1.0-1", "1:9.0", NotBelow),
            (Deb, "5.6.1+really5.4.5-1", "5.6.0", Found),
            (Rpm, "1:3.0.7-24.el9", "3.0.8", Found),
            (Rpm, "3.0.7-24.el9", "v3.0.8", Found),
            (Rpm, "3.0.7-24.el9", "v3.0.6", NotBelow),
            (Rpm, "3.0.7-24.el9", "<=3.0.7", Found),
            (Rpm, "3.0.7-24.el9", "latest", Found),
            (PyPi, "1!2.0", "3", Found),
            (PyPi, "6.0", " < 6.0 ", NotBelow),
            (PyPi, "", "6.0", Found),
            (Golang, "1.21.0", "go1.20.5", NotBelow),
            (Maven, "2.14.1", "V2.15.0", Found),
            (Maven, "2.14.1", "2.x", Found),
            (Maven, "2.14.1", "", Found),
        ] {
            let package = Package::new(kind, "a", installed, "x");
            assert_eq!(search(&package, "a", Some(below)), expected, "{installed} below {below}");
        }
    }

    #[test]
    fn a_package_is_found_by_its_source_and_each_name_has_its_own_version() {
        let built = |kind, version, source_version: &str| Package {
            source: Some(SourcePackage { name: "lvm2".to_owned(), version: source_version.to_owned() }),
            ..Package::new(kind, "dmsetup", version, "x")
        };
        let deb = built(Deb, "2:1.02.185-2", "2.03.16-2");
        assert_eq!([search(&deb, "LVM2", None), search(&deb, "lvm", None)], [Found, OtherName]);
        assert_eq!(search(&deb, "dmsetup", Some("1.02.190")), Found);
        assert_eq!(search(&deb, "lvm2", Some("2.03.10")), NotBelow);
        assert_eq!(search(&built(Rpm, "9:2.03-2", "2.03-2"), "lvm2", Some("9:2.03-1")), NotBelow);
    }

    #[test]
    fn a_guessed_group_does_not_hide_an_artifact() {
        let package = Package::new(Maven, "org.guess:log4j-core", "2.14.1", "x");
        let name = "org.apache.logging.log4j:log4j-core";
        assert_eq!(search(&package, name, None), OtherName);
        assert_eq!(search(&Package { evidence: Evidence::Guessed, ..package }, name, None), Found);
    }
}
