//! Tests that a package which the running container has is listed, or that the scan reports a gap.

use proto::digest::{Algorithm, Digest};
use proto::package::Inventory;
use tar::EntryType;

use crate::language::testing::{elf, zip};
use crate::testing::{layer, links, unzipped};
use crate::{Limits, merge, scan_layer};

const RELEASE: (&str, &[u8]) = ("etc/os-release", b"ID=debian\nVERSION_ID=12\n");
const STATUS: &str = "var/lib/dpkg/status";
const STATUS_PART: (&str, &[u8]) = ("var/lib/dpkg/status.d/x", b"Package: x\nVersion: 1\n");
const APK: &[u8] = b"P:musl\nV:1\n\n";
const NPM: (&str, &[u8]) = ("app/node_modules/a/package.json", br#"{"name": "a", "version": "1.0.0"}"#);

fn image(layers: &[Vec<u8>]) -> Inventory {
    let scan = |layer: &Vec<u8>| {
        (Digest::of(Algorithm::Sha256, layer), scan_layer(layer.as_slice(), &Limits::default()).unwrap())
    };
    merge(&layers.iter().map(scan).collect::<Vec<_>>())
}

/// Returns the packages as `name version`, and the paths of the gaps as `? path`.
fn seen(layers: &[Vec<u8>]) -> Vec<String> {
    let image = image(layers);
    let packages =
        image.packages.iter().map(|found| format!("{} {}", found.package.name, found.package.version));
    packages.chain(image.skipped.iter().map(|skipped| format!("? {}", skipped.path))).collect()
}

/// Joins archives to one layer.
fn joined(archives: &[Vec<u8>]) -> Vec<u8> {
    archives.iter().flat_map(|archive| &archive[..archive.len() - 1024]).copied().chain([0; 1024]).collect()
}

fn symlink(path: &str, target: &str) -> Vec<u8> {
    links(EntryType::Symlink, &[(path, target)])
}

fn hard_link(path: &str, target: &str) -> Vec<u8> {
    links(EntryType::Link, &[(path, target)])
}

fn status(path: &str, package: &str) -> Vec<u8> {
    layer(&[(path, format!("Package: {package}\nStatus: install ok installed\nVersion: 1\n\n").as_bytes())])
}

fn jar(version: &str) -> Vec<u8> {
    zip(&[(
        "META-INF/maven/g/a/pom.properties",
        format!("groupId=g\nartifactId=a\nversion={version}").as_bytes(),
    )])
}

/// Creates a layer with an executable file.
fn executable(path: &str, content: &[u8]) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o755);
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_data(&mut header, path, content).unwrap();
    builder.into_inner().unwrap()
}

fn program(path: &str) -> Vec<u8> {
    executable(path, &elf(&[(".text", b"code")]))
}

#[test]
fn a_deleted_database_is_reported_although_another_one_stays() {
    let deleted = layer(&[("var/lib/dpkg/.wh.status", b"")]);
    for other in [STATUS_PART, ("lib/apk/db/installed", APK)] {
        let seen = seen(&[layer(&[RELEASE, other]), status(STATUS, "bash"), deleted.clone()]);
        assert!(seen.contains(&"bash 1".to_owned()) && seen.contains(&format!("? {STATUS}")), "{seen:?}");
    }
    let parts_deleted = layer(&[("var/lib/dpkg/.wh.status.d", b"")]);
    let seen = seen(&[layer(&[RELEASE, STATUS_PART]), status(STATUS, "bash"), parts_deleted]);
    assert_eq!(seen, ["bash 1", "x 1", "? var/lib/dpkg/status.d/x"]);
}

#[test]
fn a_database_that_a_link_replaces_keeps_its_packages() {
    let seen = seen(&[layer(&[RELEASE]), status(STATUS, "bash"), symlink(STATUS, "/usr/share/status")]);
    assert_eq!(seen, ["bash 1".to_owned(), format!("? {STATUS}")]);
}

#[test]
fn a_database_that_moves_or_has_a_copy_is_no_gap() {
    let (old, new) = (("lib/apk/db/installed", APK), ("usr/lib/apk/db/installed", APK));
    let deleted = ("lib/.wh.apk", &b""[..]);
    assert_eq!(seen(&[layer(&[RELEASE, old]), layer(&[deleted, (new.0, b"P:other\nV:2\n\n")])]), ["other 2"]);
    assert_eq!(seen(&[layer(&[RELEASE, old, new]), layer(&[deleted])]), ["musl 1"]);
}

#[test]
fn a_package_of_a_language_does_not_explain_other_programs() {
    assert_eq!(seen(&[program("server"), layer(&[NPM])]), ["a 1.0.0", "? server"]);
    assert_eq!(seen(&[program("app/node_modules/a/a.node"), layer(&[NPM])]), ["a 1.0.0"]);
    assert_eq!(seen(&[program("app/node_modules/a/a.node")]), ["? app/node_modules/a/a.node"]);
    assert_eq!(seen(&[program("lib/site-packages/_cffi.so"), layer(&[NPM])]), ["a 1.0.0"]);
    assert_eq!(seen(&[program("server"), layer(&[RELEASE, STATUS_PART])]), ["x 1"]);
}

#[test]
fn a_symbolic_link_to_a_file_that_was_not_read_is_reported() {
    let blob = layer(&[("data/blob", &jar("1"))]);
    assert_eq!(seen(&[blob, symlink("app/a.jar", "/data/blob")]), ["? app/a.jar"]);
    assert_eq!(seen(&[symlink(NPM.0, "/data/blob")]), [format!("? {}", NPM.0)]);
    assert_eq!(seen(&[symlink("a.jar", "a.jar")]), ["? a.jar"]);
}

#[test]
fn a_symbolic_link_to_a_file_that_was_read_is_no_gap() {
    let alternative =
        [symlink("lib/a.jar", "/etc/alternatives/a"), symlink("etc/alternatives/a", "/b/a-1.jar")];
    assert_eq!(seen(&[joined(&alternative), layer(&[("b/a-1.jar", &jar("1"))])]), ["g:a 1"]);
    assert_eq!(seen(&[symlink("lib/a.jar", "not-installed.jar")]), [""; 0]);
    let unpacked = layer(&[("opt/app/WEB-INF/lib/a.jar", &jar("1"))]);
    assert_eq!(seen(&[unpacked, symlink("webapps/app.war", "/opt/app")]), ["g:a 1"]);
}

#[test]
fn an_entry_below_a_link_of_its_layer_is_written_to_the_target() {
    for link in ["x", "x.txt"] {
        let entries =
            [status(STATUS, "old"), symlink(link, "var/lib/dpkg"), status(&format!("{link}/status"), "new")];
        assert_eq!(seen(&[joined(&entries)]), ["new 1"]);
    }
    assert_eq!(seen(&[joined(&[symlink("x", "x"), status("x/status", "new")])]), ["? "]);
}

/// Runtimes with overlayfs replace the link by a folder. Others follow it.
#[test]
fn an_entry_below_a_link_of_a_lower_layer_is_reported() {
    let lower = joined(&[status(STATUS, "old"), symlink("x", "var/lib/dpkg"), symlink("y", "var/lib/rpm")]);
    assert_eq!(seen(&[lower.clone(), status("x/status", "new")]), ["old 1", "? x/status"]);
    assert_eq!(seen(&[lower, layer(&[("y/rpmdb.sqlite", b"")])]), ["old 1", "? y/rpmdb.sqlite"]);
    let merged_usr = joined(&[status(STATUS, "old"), symlink("lib", "usr/lib")]);
    assert_eq!(
        seen(&[merged_usr, layer(&[("lib/a.jar", &jar("1")), ("lib/tool", b"")])]),
        ["old 1", "g:a 1"]
    );
}

#[test]
fn a_hard_link_keeps_the_content_that_its_target_had() {
    let (old, new) = (layer(&[("a.jar", &jar("1"))]), layer(&[("a.jar", &jar("2"))]));
    let link = hard_link("b.jar", "a.jar");
    assert_eq!(seen(&[joined(&[old.clone(), link.clone(), new.clone()])]), ["g:a 1", "g:a 2"]);
    assert_eq!(seen(&[old.clone(), joined(&[link, new.clone()])]), ["g:a 1", "g:a 2"]);
    assert_eq!(seen(&[joined(&[old, hard_link("b.dat", "a.jar"), new])]), ["g:a 1", "g:a 2"]);
}

#[test]
fn a_hard_link_keeps_a_database_of_rpm() {
    let (first, second) = ("usr/share/rpm/Packages", "var/lib/rpm/Packages");
    let database = layer(&[(first, &unzipped("rpm-bdb-libuuid.Packages.gz"))]);
    let expected = seen(std::slice::from_ref(&database));
    assert_eq!(seen(&[joined(&[database.clone(), hard_link(second, first)])]), expected);
    assert_eq!(
        seen(&[joined(&[database, hard_link(second, first), symlink(first, "Packages.db")])]),
        expected
    );
}

#[test]
fn executable_archives_are_read_without_an_extension() {
    let script = b"#!/bin/sh\nexec java -jar $0\n".as_slice();
    let pex = zip(&[(".deps/b-2.dist-info/METADATA", b"Name: b\nVersion: 2\n")]);
    assert_eq!(seen(&[executable("bin/app", &[script, &jar("1")].concat())]), ["g:a 1"]);
    assert_eq!(seen(&[executable("bin/app.sh", &[script, &pex].concat())]), ["b 2"]);
    assert_eq!(seen(&[executable("bin/app", &jar("1"))]), ["g:a 1"]);
    assert_eq!(seen(&[executable("backup.zip", &jar("1"))]), [""; 0]);
    assert_eq!(seen(&[executable("bin/app", script)]), [""; 0]);
    assert_eq!(seen(&[executable("bin/app", &[script, b"PK\x05\x06", &[0xff; 30]].concat())]), [""; 0]);
}

#[test]
fn wheels_inside_python_archives_are_read() {
    let wheel = zip(&[("b-2.dist-info/METADATA", b"Name: b\nVersion: 2\n")]);
    assert_eq!(seen(&[layer(&[("app.pex", &zip(&[(".deps/b-2-py3-none-any.whl", &wheel)]))])]), ["b 2"]);
    let nested = (0..5).fold(wheel, |inner, _| zip(&[("b.whl", &inner)]));
    assert_eq!(seen(&[layer(&[("app.pyz", &nested)])]), ["? app.pyz"]);
}

#[test]
fn packed_programs_of_all_formats_are_reported() {
    for start in [b"MZ\0\0", b"\xcf\xfa\xed\xfe"] {
        let packed = [start.as_slice(), &[0; 900], b"UPX!"].concat();
        assert_eq!(seen(&[layer(&[RELEASE, STATUS_PART]), executable("app", &packed)]), ["x 1", "? app"]);
    }
}

#[test]
fn go_programs_without_a_section_table_are_read() {
    let mut program = Vec::new();
    let packed = include_bytes!("language/testdata/go1.26-linux.gz").as_slice();
    std::io::copy(&mut flate2::read::GzDecoder::new(packed), &mut program).unwrap();
    let expected = seen(&[executable("app", &program)]);
    // The position of the section table.
    program[40..48].fill(0);
    assert_eq!(seen(&[executable("app", &program)]), expected);
}

#[test]
fn libraries_merged_into_an_archive_are_listed_without_a_version() {
    let class = |name| (name, b"\xca\xfe\xba\xbe".as_slice());
    let beans = class("org/springframework/beans/BeanUtils.class");
    let merged = zip(&[class("shop/A.class"), class("shop/B.class"), beans]);
    assert_eq!(seen(&[layer(&[("app.jar", &merged)])]), ["org.springframework:spring-beans "]);
    let library = layer(&[("spring-beans-5.3.4.jar", &zip(&[beans]))]);
    assert_eq!(seen(&[library]), ["org.springframework:spring-beans 5.3.4"]);
}

#[test]
fn an_unknown_archive_with_classes_is_listed_by_its_file_name() {
    let unknown = zip(&[("shop/A.class", b"\xca\xfe\xba\xbe")]);
    assert_eq!(seen(&[layer(&[("cart-1.2.jar", &unknown)])]), ["cart 1.2"]);
    assert_eq!(seen(&[layer(&[("icons-1.2.jar", &zip(&[("a.png", b"")]))])]), [""; 0]);
}

#[test]
fn java_libraries_are_found_in_each_kind_of_archive_and_unpacked() {
    let bundle = zip(&[("META-INF/bundled-dependencies/a-1.jar", &jar("1"))]);
    for name in ["a.nar", "a.kar", "a.rar", "a.sar"] {
        assert!(seen(&[layer(&[(name, &bundle)])]).contains(&"g:a 1".to_owned()), "{name}");
        assert!(
            seen(&[layer(&[("b.ear", &zip(&[(name, &bundle)]))])]).contains(&"g:a 1".to_owned()),
            "{name}"
        );
        assert_eq!(seen(&[layer(&[RELEASE, STATUS_PART, (name, b"Rar!\x1a\x07")])]), ["x 1"]);
    }
    let unpacked = ("app/META-INF/maven/g/a/pom.properties", &b"groupId=g\nartifactId=a\nversion=1"[..]);
    assert_eq!(seen(&[layer(&[unpacked])]), ["g:a 1"]);
}

#[test]
fn a_file_system_is_no_empty_layer() {
    let erofs = [&[0; 1024][..], &[0xe2, 0xe1, 0xf5, 0xe0], &[0; 3068]].concat();
    assert_eq!(seen(&[layer(&[RELEASE, STATUS_PART]), erofs]), ["x 1", "? "]);
    assert_eq!(seen(&[layer(&[RELEASE, STATUS_PART]), vec![0; 10240]]), ["x 1"]);
}

#[test]
fn a_folder_is_a_package_if_node_modules_links_to_it() {
    let folders = layer(&[
        ("app/package.json", br#"{"name": "app", "version": "1.0.0"}"#),
        ("app/ours/package.json", br#"{"name": "ours", "version": "1.0.0", "private": true}"#),
        ("app/template/package.json", b"{{name}}"),
        ("app/vendor/a/package.json", NPM.1),
    ]);
    let with = |link: &str, target: &str| seen(&[folders.clone(), symlink(link, target)]);
    assert_eq!(with("app/node_modules/a", "../vendor/a"), ["a 1.0.0"]);
    assert_eq!(with("app/node_modules/@x/a/package.json", "/app/vendor/a/package.json"), ["a 1.0.0"]);
    assert_eq!(with("app/node_modules", "vendor"), ["a 1.0.0"]);
    assert_eq!(with("app/node_modules/@x", "/app/vendor"), ["a 1.0.0"]);
    assert_eq!(with("app/node_modules/b", "../template"), ["? app/template/package.json"]);
    assert!(with("app/node_modules/ours", "../ours").is_empty() && with("app/a", "vendor/a").is_empty());
    let lock = br#"{"packages": {"node_modules/bundled": {"version": "2.0.0"}}}"#;
    let linked = symlink("app/node_modules/a", "../vendor/a");
    let image = seen(&[folders, linked, layer(&[("app/package-lock.json", lock)])]);
    assert_eq!(image, ["a 1.0.0", "bundled 2.0.0"]);
}
