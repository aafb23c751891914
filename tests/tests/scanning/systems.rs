//! Tests images with package databases of Debian, Alpine and AlmaLinux. dpkg itself writes some of them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tests::process::run_command;
use tests::sandbox::program_path;

use crate::scanning::image::{Layer, checked_in, fetched, unzipped};
use crate::scanning::known::{check, inventory, listed};

const DEBIAN: &str = "Debian Maintainers <somebody@lists.debian.org>";

/// The root directory of a Debian system, in which dpkg installs packages without their dependencies.
struct Root(TempDir);

impl Root {
    fn new() -> Self {
        let root = tempfile::tempdir().expect("a folder");
        fs::create_dir_all(root.path().join("var/lib/dpkg/info")).expect("a folder");
        fs::create_dir_all(root.path().join("var/lib/dpkg/updates")).expect("a folder");
        fs::create_dir_all(root.path().join("etc")).expect("a folder");
        fs::write(root.path().join("var/lib/dpkg/status"), "").expect("a file");
        fs::write(root.path().join("etc/os-release"), "ID=debian\nVERSION_ID=\"12\"\n").expect("a file");
        Self(root)
    }

    fn dpkg(&self, arguments: &[&str]) -> &Self {
        let mut command = Command::new(program_path("dpkg"));
        command.arg("--root").arg(self.0.path()).args(["--force-depends", "--force-not-root"]);
        run_command(command.args(arguments), b"", Duration::from_secs(60)).expect("dpkg").assert_success();
        self
    }

    /// Builds a package with one file and installs it.
    fn install(&self, name: &str, version: &str, source: &str, maintainer: &str) -> &Self {
        let made = tempfile::tempdir().expect("a folder");
        let files = made.path().join("files");
        fs::create_dir_all(files.join("DEBIAN")).expect("a folder");
        fs::create_dir_all(files.join("usr/bin")).expect("a folder");
        fs::write(files.join("usr/bin").join(name), "#!/bin/sh\n").expect("a file");
        let control = format!(
            "Package: {name}\nVersion: {version}\nSource: {source}\nArchitecture: all\nMaintainer: {maintainer}\n\
             Description: for tests\n Package: not-this\n Version: 1\n"
        );
        fs::write(files.join("DEBIAN/control"), control).expect("a file");
        let package = made.path().join("package.deb");
        let mut build = Command::new(program_path("dpkg-deb"));
        build.args(["--root-owner-group", "-Znone", "--build"]).arg(&files).arg(&package);
        run_command(&mut build, b"", Duration::from_secs(60)).expect("dpkg-deb").assert_success();
        self.dpkg(&["--install", &package.to_string_lossy()])
    }

    fn layer(&self) -> Vec<u8> {
        Layer::new().folder(self.0.path()).gzip()
    }
}

#[test]
fn old_packages_of_debian_have_what_its_advisories_say() {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    let layer = Layer::new().release("debian", "12").file("var/lib/dpkg/status", status);
    check(&[layer.gzip()], &listed("debian-12-old"));
}

#[test]
fn a_usual_image_of_debian_has_what_its_advisories_say() {
    check(&[checked_in("scanner/tests/data/debian-12.15-main-only.tar.gz")], &listed("debian-12.15"));
}

#[test]
fn an_image_without_a_package_manager_says_what_is_in_it() {
    check(&[checked_in("scanner/tests/data/debian-12.15-distroless-style.tar.gz")], &listed("distroless"));
}

#[test]
fn an_update_from_debian_closes_what_it_repairs() {
    let root = Root::new();
    root.install("libexpat1", "2.5.0-1", "expat", DEBIAN).install(
        "libpng16-16",
        "1.6.39-2",
        "libpng1.6",
        DEBIAN,
    );
    let base = root.layer();
    check(std::slice::from_ref(&base), &["Debian:12 libexpat1 2.5.0-1", "Debian:12 libpng16-16 1.6.39-2"]);
    root.install("libexpat1", "2.5.0-1+deb12u2", "expat", DEBIAN);
    let layers = [base, root.layer()];
    check(&layers, &["Debian:12 libexpat1 2.5.0-1+deb12u2", "Debian:12 libpng16-16 1.6.39-2"]);
    let found = inventory(&layers).packages;
    assert_ne!(found[0].layer, found[1].layer, "the packages are from different layers");
}

#[test]
fn a_package_that_was_removed_is_gone_although_dpkg_remembers_it() {
    let root = Root::new();
    root.install("libexpat1", "2.5.0-1", "expat", DEBIAN).install(
        "libpng16-16",
        "1.6.39-2",
        "libpng1.6",
        DEBIAN,
    );
    root.dpkg(&["--remove", "libexpat1"]);
    check(&[root.layer()], &["Debian:12 libpng16-16 1.6.39-2"]);
}

#[test]
fn what_debian_patched_is_not_judged_by_its_version_upstream() {
    let root = Root::new();
    let package = fetched("debian", "python3-urllib3", "-");
    root.dpkg(&["--unpack", &package.to_string_lossy()]);
    let found = inventory(&[root.layer()]).packages;
    let version =
        &found.iter().find(|found| found.package.name == "python3-urllib3").expect("it").package.version;
    let system = format!("Debian:12 python3-urllib3 {version}");
    check(&[root.layer()], &[system.as_str(), "PyPI urllib3 1.26.12 < python3-urllib3"]);

    // The same files without the system's package database.
    let files = root.0.path().join("usr");
    let layer = Layer::new().folder(Path::new(&files)).gzip();
    assert!(!check(&[layer], &["PyPI urllib3 1.26.12"]).findings.is_empty());
}

#[test]
fn packages_of_others_are_not_judged_by_debians_advisories() {
    let root = Root::new();
    root.install("libexpat1", "2.5.0-1", "expat", "Somebody <packages@docker.com>");
    let found = inventory(&[root.layer()]);
    assert_eq!(found.packages.len(), 1);
    let report = crate::scanning::known::report(&found);
    assert!(report.findings.is_empty());
    assert_eq!(report.coverage.without_data.len(), 1, "the package must be listed as having no advisories");
}

#[test]
fn a_deleted_package_database_hides_no_findings() {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    let system = Layer::new().release("debian", "12").file("var/lib/dpkg/status", status).gzip();
    let report = check(&[system, Layer::new().without("var/lib/dpkg").gzip()], &listed("debian-12-old"));
    assert_eq!(report.coverage.skipped[0].path, "var/lib/dpkg/status");
}

#[test]
fn a_system_without_advisories_is_not_called_clean() {
    let status = unzipped(&checked_in("advisories/tests/real/debian-12-old.status.gz"));
    for (id, version, ecosystem) in [
        ("ubuntu", "22.04", "Ubuntu:22.04:LTS"),
        ("kali", "2024.1", "kali:2024.1"),
        ("debian", "11", "Debian:11"),
    ] {
        let layer = Layer::new().release(id, version).file("var/lib/dpkg/status", &status);
        let report = crate::scanning::known::report(&inventory(&[layer.gzip()]));
        assert!(report.findings.is_empty(), "{id}");
        assert_eq!(report.coverage.without_data.get(ecosystem), Some(&11), "{:?}", report.coverage);
    }
}

#[test]
fn alpine_has_what_its_advisories_say() {
    let installed = unzipped(&checked_in("advisories/tests/real/alpine-3.9.installed.gz"));
    for folder in ["lib", "usr/lib"] {
        let layer =
            Layer::new().release("alpine", "3.9.0").file(&format!("{folder}/apk/db/installed"), &installed);
        let report = check(&[layer.gzip()], &listed("alpine-3.9"));
        assert!(!report.findings.is_empty());
    }
}

#[test]
fn newer_releases_of_alpine_are_told_apart() {
    for (name, ecosystem) in [("alpine-3.20.3", "Alpine:v3.20"), ("alpine-edge-20240923", "Alpine:edge")] {
        let layer = checked_in(&format!("scanner/tests/data/{name}.tar.gz"));
        let packages = listed(if name.contains("edge") { "alpine-edge" } else { "alpine-3.20" });
        let report = check(&[layer], &packages);
        assert_eq!(report.coverage.without_data.get(ecosystem), Some(&(packages.len() as u64)));
    }
}

#[test]
fn almalinux_has_what_its_advisories_say() {
    let layer = checked_in("scanner/tests/data/synthetic-almalinux8-rpm-sqlite.tar.gz");
    let report = check(&[layer], &listed("almalinux-8"));
    assert!(report.findings.len() > 50, "{}", report.findings.len());
}

#[test]
fn databases_of_rpm_are_read_in_all_their_places() {
    let database = unzipped(&checked_in("scanner/tests/data/rpm-bdb-libuuid.Packages.gz"));
    for folder in ["var/lib/rpm", "usr/lib/sysimage/rpm", "usr/share/rpm"] {
        let layer = Layer::new().release("centos", "8").file(&format!("{folder}/Packages"), &database);
        let report = check(&[layer.gzip()], &["centos:8 libuuid 2.32.1-42.el8_8"]);
        assert_eq!(report.coverage.without_data.get("centos:8"), Some(&1));
    }
}
