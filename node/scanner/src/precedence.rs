//! Chooses between several sources that list the same package.

use std::collections::BTreeSet;

use proto::package::{Evidence, ImagePackage, PackageKind};

use crate::path;

/// Removes packages of a lock file if packages of the same kind are installed in its folder or below. Also removes
/// packages that are only declared in a bill of materials, if another source lists them.
pub(crate) fn remove_superseded(packages: &mut Vec<ImagePackage>) {
    let all = || packages.iter().map(|package| &package.package);
    let with = |evidence| all().filter(move |package| package.evidence == evidence);
    let locked: BTreeSet<(PackageKind, &str)> =
        with(Evidence::Locked).map(|package| (package.kind, path::split(&package.path).0)).collect();
    let installed: BTreeSet<(PackageKind, &str)> = with(Evidence::Installed)
        // A linked folder does not show that the dependencies were installed.
        .filter(|package| package.kind != PackageKind::Npm || package.path.contains("node_modules/"))
        .flat_map(|package| {
            // For a lock file in the root, only npm packages in `/node_modules` count as installed. Otherwise the base
            // image's own npm would count.
            let is_in_root = package.kind != PackageKind::Npm || package.path.starts_with("node_modules/");
            let root = is_in_root.then_some("");
            path::parents(&package.path).chain(root).map(|folder| (package.kind, folder))
        })
        .filter(|folder| locked.contains(folder))
        .collect();
    let detected: BTreeSet<(PackageKind, &str)> = all()
        .filter(|package| package.evidence != Evidence::Declared)
        .map(|package| (package.kind, package.name.as_str()))
        .collect();
    let is_kept = all().map(|package| match package.evidence {
        Evidence::Installed | Evidence::Guessed => true,
        Evidence::Locked => !installed.contains(&(package.kind, path::split(&package.path).0)),
        Evidence::Declared => !detected.contains(&(package.kind, package.name.as_str())),
    });
    let is_kept: Vec<bool> = is_kept.collect();
    let mut is_kept = is_kept.into_iter();
    packages.retain(|_| is_kept.next().unwrap_or(true));
}

#[cfg(test)]
mod tests {
    use proto::digest::{Algorithm, Digest};
    use proto::package::Package;

    use super::*;

    fn left(packages: &[(&str, &str, Evidence)]) -> Vec<String> {
        let package = |&(name, path, evidence): &(&str, &str, _)| Package {
            evidence,
            ..Package::new(PackageKind::Npm, name, "1", path)
        };
        let layer = Digest::of(Algorithm::Sha256, b"");
        let mut packages: Vec<_> = packages
            .iter()
            .map(package)
            .map(|package| ImagePackage { package, layer, owner: None })
            .collect();
        remove_superseded(&mut packages);
        packages.into_iter().map(|package| package.package.name).collect()
    }

    #[test]
    fn lock_files_count_only_where_nothing_is_installed() {
        let packages = [
            ("a", "app/node_modules/a/package.json", Evidence::Installed),
            ("b", "app/package-lock.json", Evidence::Locked),
            ("c", "other/package-lock.json", Evidence::Locked),
        ];
        assert_eq!(left(&packages), ["a", "c"]);
    }

    #[test]
    fn a_lock_file_in_the_root_counts_beside_global_packages() {
        let lock = ("b", "package-lock.json", Evidence::Locked);
        let global = ("npm", "usr/local/lib/node_modules/npm/package.json", Evidence::Installed);
        assert_eq!(left(&[global, lock]), ["npm", "b"]);
        assert_eq!(left(&[("a", "node_modules/a/package.json", Evidence::Installed), lock]), ["a"]);
    }

    #[test]
    fn what_was_found_wins_over_what_is_declared() {
        let packages = [
            ("a", "app/node_modules/a/package.json", Evidence::Installed),
            ("a", "usr/local/share/sbom/x.json", Evidence::Declared),
            ("b", "usr/local/share/sbom/x.json", Evidence::Declared),
        ];
        assert_eq!(left(&packages), ["a", "b"]);
    }
}
