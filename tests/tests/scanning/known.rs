//! Compares scan results with the known packages and vulnerabilities.
//!
//! A package is a line with ecosystem, name and version. ` < NAME` at its end means that the system package NAME
//! installed it, so only the system's advisories apply.

use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;
use std::sync::OnceLock;

use advisories::{DataSet, Import, match_image};
use proto::digest::{Algorithm, Digest};
use proto::finding::{FixState, Report};
use proto::package::{ImagePackage, Inventory, OsRelease, PackageKind};
use scanner::{Limits, merge, scan_layer};
use tests::server::workspace;

use crate::scanning::image::checked_in;

const TODAY: &str = "2026-12-19";

/// Reads a file in the directory `known`.
pub(crate) fn file(name: &str) -> Vec<u8> {
    let path = workspace().join("tests/tests/scanning/known").join(name);
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Loads all advisories of these tests: those in `known`, and those of the tests of `node/advisories`.
pub(crate) fn import() -> Import {
    let mut import = Import::default();
    for zip in [checked_in("advisories/tests/real/all.zip"), file("advisories.zip")] {
        import.add_zip(Cursor::new(zip)).expect("advisories");
    }
    import
}

pub(crate) fn data() -> &'static DataSet {
    static DATA: OnceLock<DataSet> = OnceLock::new();
    DATA.get_or_init(|| {
        let mut bytes = Vec::new();
        import().write(&mut bytes).expect("a data set");
        DataSet::open(bytes).expect("a data set")
    })
}

/// Returns the known vulnerabilities of a package, as lines `FIXED NAME`.
fn findings_of(package: &str) -> &'static [String] {
    static FINDINGS: OnceLock<BTreeMap<String, Vec<String>>> = OnceLock::new();
    let known = FINDINGS.get_or_init(|| {
        let text = String::from_utf8(file("findings.txt")).expect("text");
        let mut known: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut package = "";
        for line in text.lines() {
            if let Some(found) = line.strip_prefix("  ") {
                let (fixed, names) = found.split_once(' ').expect("names");
                let names = names.split(' ').map(|name| format!("{fixed} {name}"));
                known.entry(package.to_owned()).or_default().extend(names);
            } else {
                package = line;
            }
        }
        known
    });
    known.get(package).map(Vec::as_slice).unwrap_or_default()
}

/// Returns the known vulnerabilities of packages as sorted lines `PACKAGE VULNERABILITY`, without versions.
pub(crate) fn findings(packages: &[String]) -> Vec<String> {
    let of = |package: &String| {
        let name = package.split(' ').nth(1).unwrap_or_default().to_owned();
        findings_of(package).iter().map(move |found| {
            let (_, vulnerability) = found.split_once(' ').unwrap_or_default();
            format!("{name} {vulnerability}")
        })
    };
    let mut findings: Vec<String> = packages.iter().flat_map(of).collect();
    findings.sort();
    findings
}

/// Returns the packages in the file `NAME.packages`.
pub(crate) fn listed(name: &str) -> Vec<String> {
    let text = String::from_utf8(file(&format!("{name}.packages"))).expect("text");
    text.lines().map(str::to_owned).collect()
}

/// Scans the layers of an image.
pub(crate) fn inventory(layers: &[Vec<u8>]) -> Inventory {
    let scan = |layer: &Vec<u8>| {
        let scanned = scan_layer(layer.as_slice(), &Limits::default()).expect("memory can be read");
        (Digest::of(Algorithm::Sha256, layer), scanned)
    };
    merge(&layers.iter().map(scan).collect::<Vec<_>>())
}

/// Matches the packages with the advisories.
pub(crate) fn report(inventory: &Inventory) -> Report {
    let image = Digest::of(Algorithm::Sha256, b"image");
    match_image(&image, inventory, data(), &[], TODAY).expect("data")
}

fn ecosystem(kind: PackageKind, release: Option<&OsRelease>) -> String {
    let version = || release.and_then(|release| release.version.clone()).unwrap_or_default();
    match (kind, release.map(|release| release.id.as_str())) {
        (PackageKind::PyPi, _) => "PyPI".to_owned(),
        (PackageKind::Npm, _) => "npm".to_owned(),
        (PackageKind::Golang, _) => "Go".to_owned(),
        (PackageKind::Cargo, _) => "crates.io".to_owned(),
        (PackageKind::Maven, _) => "Maven".to_owned(),
        (PackageKind::Gem, _) => "RubyGems".to_owned(),
        (PackageKind::Composer, _) => "Packagist".to_owned(),
        (PackageKind::NuGet, _) => "NuGet".to_owned(),
        (_, Some("debian")) => format!("Debian:{}", version()),
        (_, Some("almalinux")) => format!("AlmaLinux:{}", version().split('.').next().unwrap_or_default()),
        (_, Some("alpine")) if version() != "edge" => format!("Alpine:v{}", version()),
        (_, Some("alpine")) => "Alpine:edge".to_owned(),
        (_, Some(id)) => format!("{id}:{}", version()),
        (_, None) => "nobody".to_owned(),
    }
}

/// Checks that an image has exactly these packages, and that the scan finds exactly their known vulnerabilities.
pub(crate) fn check(layers: &[Vec<u8>], packages: &[impl AsRef<str>]) -> Report {
    let inventory = inventory(layers);
    let release = inventory.release.as_ref();
    let line = |found: &ImagePackage| {
        let package = &found.package;
        let line = format!("{} {} {}", ecosystem(package.kind, release), package.name, package.version);
        let owner = found.owner.as_ref().map(|owner| format!(" < {owner}")).unwrap_or_default();
        line.trim_end().to_owned() + &owner
    };
    let mut expected: Vec<String> = packages.iter().map(|package| package.as_ref().to_owned()).collect();
    expected.sort();
    let mut found: Vec<String> = inventory.packages.iter().map(line).collect();
    found.sort();
    assert_same("packages", &expected, &found);

    let report = report(&inventory);
    let of = |package: &String| {
        findings_of(package).iter().map(|finding| format!("{package}: {finding}")).collect::<Vec<_>>()
    };
    let mut expected: Vec<String> = expected.iter().flat_map(of).collect();
    expected.sort();
    let open = report.findings.iter().filter(|finding| finding.state != FixState::NotAffected);
    let mut found: Vec<String> = open
        .map(|finding| {
            let fixed = finding.fixed_version.as_deref().unwrap_or("-");
            let ecosystem = ecosystem(finding.kind, release);
            format!("{ecosystem} {} {}: {fixed} {}", finding.package, finding.version, finding.name)
        })
        .collect();
    found.sort();
    assert_same("findings", &expected, &found);
    report
}

/// Compares two sorted lists. On failure, prints only the differences.
fn assert_same(what: &str, expected: &[String], found: &[String]) {
    let without = |these: &[String], those: &[String]| {
        let mut left = those.to_vec();
        let mut only = these.to_vec();
        only.retain(|one| match left.iter().position(|other| other == one) {
            Some(place) => {
                left.swap_remove(place);
                false
            }
            None => true,
        });
        only
    };
    let (missing, too_many) = (without(expected, found), without(found, expected));
    assert!(
        missing.is_empty() && too_many.is_empty(),
        "{what}: missing {missing:#?}, unexpected {too_many:#?}"
    );
}
