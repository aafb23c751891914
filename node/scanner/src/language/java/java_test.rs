use std::io::Cursor;

use proptest::prelude::*;
use proto::package::Package;

use super::super::read_all;
use super::super::zip::testing::zip;
use super::*;
use crate::limits::Limits;

const LOG4J: (&str, &[u8]) = (
    "META-INF/maven/org.apache.logging.log4j/log4j-core/pom.properties",
    b"#Created by Apache Maven\r\nversion=2.14.1\r\ngroupId=org.apache.logging.log4j\r\nartifactId=log4j-core\r\n",
);
const GUAVA: (&str, &[u8]) = (
    "META-INF/maven/com.google.guava/guava/pom.properties",
    b"artifactId = guava\ngroupId = com.google.guava\nversion = ${version}\n",
);
const MANIFEST: &str = "META-INF/MANIFEST.MF";

fn packages(archive: &[u8]) -> Result<Vec<Package>, String> {
    let limits = Limits {
        archive_unpacked_bytes: 1 << 20,
        metadata_bytes: 1 << 16,
        archive_entries: 1000,
        ..Limits::default()
    };
    let mut found = PackageCollector::new("app/a.jar", &limits);
    read(&mut Cursor::new(archive), &mut found).map(|()| found.into_packages())
}

fn names(archive: &[u8]) -> Vec<String> {
    let found = packages(archive).expect("a readable archive");
    found.iter().map(|package| format!("{} {}", package.name, package.version)).collect()
}

/// Creates an archive with `depth` levels of archives inside it.
fn nested(depth: usize) -> Vec<u8> {
    (0..depth).fold(zip(&[LOG4J]), |inner, _| zip(&[("WEB-INF/lib/inner.jar", &inner)]))
}

#[test]
fn merged_archives_tell_of_all_their_artifacts() {
    let manifest = (MANIFEST, b"Implementation-Title: app\n".as_slice());
    let expected = ["org.apache.logging.log4j:log4j-core 2.14.1", "com.google.guava:guava "];
    assert_eq!(names(&zip(&[manifest, LOG4J, ("org/A.class", b"\xca\xfe\xba\xbe"), GUAVA])), expected);
}

#[test]
fn the_licence_of_an_archive_is_that_of_its_one_artifact() {
    let manifest = (MANIFEST, b"Bundle-License: Apache-2.0\n".as_slice());
    let license = |files: &[_]| packages(&zip(files)).expect("readable")[0].license.clone();
    assert_eq!(license(&[LOG4J, manifest]).as_deref(), Some("Apache-2.0"));
    assert_eq!(license(&[LOG4J, manifest, GUAVA]), None);
}

#[test]
fn archives_that_start_themselves_are_read() {
    let script = b"#!/bin/sh\nexec java -jar $0\n".as_slice();
    assert_eq!(names(&[script, &zip(&[LOG4J])].concat()).len(), 1);
}

#[test]
fn archives_with_very_many_entries_have_another_end() {
    let archive = zip(&[LOG4J]);
    let (rest, end) = archive.split_at(archive.len() - 22);
    let wide = [b"PK\x06\x06".as_slice(), &[0; 52], b"PK\x06\x07", &[0; 16]].concat();
    assert_eq!(names(&[rest, &wide, end].concat()).len(), 1);
}

#[test]
fn manifests_are_guesses_without_made_up_groups() {
    let guess = |manifest: &str| packages(&zip(&[(MANIFEST, manifest.as_bytes())])).expect("readable");
    let found = guess(
        "Manifest-Version: 1.0\r\nImplementation-Title: Apache Commons Lang\r\nBundle-SymbolicName: org.apache.comm\r\n \
         ons.lang3;singleton:=true\r\nBundle-Version: 3.12.0\r\nBundle-License: Apache-2.0\r\n\r\nName: a\r\nBundle-Version: 9\r\n",
    );
    assert_eq!((found[0].name.as_str(), found[0].version.as_str()), ("org.apache.commons.lang3", "3.12.0"));
    assert_eq!((found[0].license.as_deref(), found[0].evidence), (Some("Apache-2.0"), Evidence::Guessed));
    let found =
        guess("Implementation-Title: A B\nImplementation-Vendor-Id: org.c\nBundle-SymbolicName: org.a.b\n");
    assert_eq!((found[0].name.as_str(), found[0].version.as_str()), ("org.a.b", ""));
    assert!(guess("Manifest-Version: 1.0\n").is_empty());
}

#[test]
fn archives_without_files_of_maven_are_identified() {
    let manifest = (MANIFEST, b"Implementation-Title: spring-beans\n".as_slice());
    let spring = zip(&[manifest, ("org/springframework/beans/BeanUtils.class", b"\xca\xfe\xba\xbe")]);
    let application = zip(&[
        ("BOOT-INF/classes/shop/Main.class", b"\xca\xfe\xba\xbe".as_slice()),
        ("BOOT-INF/lib/spring-beans-5.2.19.RELEASE.jar", &spring),
    ]);
    assert_eq!(names(&application), ["org.springframework:spring-beans 5.2.19.RELEASE"]);
}

#[test]
fn paths_with_the_name_of_the_archive_give_its_group() {
    for (path, expected) in [
        ("META-INF/maven/com.shop/cart-jvm/pom.xml", "com.shop:cart-jvm 1"),
        ("META-INF/native-image/com.shop/cart-jvm/reflect-config.json", "com.shop:cart-jvm 1"),
        ("META-INF/native-image/com/shop/cart-jvm/reflect-config.json", "com.shop:cart-jvm 1"),
        ("META-INF/com.shop_cart.kotlin_module", "com.shop:cart-jvm 1"),
        ("META-INF/maven/com.shop/merged/pom.xml", "cart-jvm 1"),
        ("META-INF/maven/${group}/cart-jvm/pom.xml", "cart-jvm 1"),
        ("META-INF/native-image/com.shop/merged/reflect-config.json", "cart-jvm 1"),
        ("META-INF/native-image/generated/cart-jvm/reflect-config.json", "cart-jvm 1"),
        ("META-INF/native-image/generated/com.shop/cart-jvm/reflect-config.json", "cart-jvm 1"),
        ("META-INF/shop_cart.kotlin_module", "cart-jvm 1"),
    ] {
        let archive = zip(&[(path, b"".as_slice()), ("shop/Cart.class", b"")]);
        assert_eq!(names(&zip(&[("cart-jvm-1.jar", &archive)])), [expected], "{path}");
    }
}

#[test]
fn only_the_path_of_a_pom_overrides_the_table() {
    let found = |path: &str| {
        let archive = zip(&[(path, b"".as_slice()), ("org/h2/A.class", b"")]);
        names(&zip(&[("h2-1.jar", &archive)]))
    };
    assert_eq!(found("META-INF/maven/com.fork/h2/pom.xml"), ["com.fork:h2 1"]);
    assert_eq!(found("META-INF/native-image/org.h2/h2/reflect-config.json"), ["com.h2database:h2 1"]);
}

#[test]
fn an_archive_is_found_beside_those_merged_into_it() {
    let classes = ("org/apache/kafka/clients/A.class", b"\xca\xfe\xba\xbe".as_slice());
    let kafka = zip(&[classes, GUAVA]);
    let expected = ["com.google.guava:guava ", "org.apache.kafka:kafka-clients 3.0.0"];
    assert_eq!(names(&zip(&[("kafka-clients-3.0.0.jar", &kafka)])), expected);
    assert_eq!(names(&zip(&[("shop-3.0.0.jar", &kafka)])), [expected[0], "shop 3.0.0"]);
    assert_eq!(names(&zip(&[("guava-3.0.0.jar", &kafka)])), expected[..1]);
}

#[test]
fn archives_in_archives_are_read_to_a_depth() {
    assert_eq!(names(&nested(4)), ["org.apache.logging.log4j:log4j-core 2.14.1"]);
    assert_eq!(packages(&nested(5)).expect_err("too deep"), "the archives are nested too deeply");
    assert!(names(&zip(&[("empty.jar", b"")])).is_empty());
}

#[test]
fn an_archive_that_lies_in_itself_is_refused() {
    let archive = include_bytes!("../testdata/itself.jar");
    let mut content = Cursor::new(archive);
    let directory = Directory::find(&mut content).expect("readable").expect("an archive");
    let entries = directory.entries(&mut content, &mut 1, ArchivePart::of).expect("readable");
    let inner = read_all(&mut entries[0].1.open(&mut content).expect("readable"), 1000);
    assert!(entries[0].0 == ArchivePart::Archive && inner.expect("readable") == archive);
    assert_eq!(packages(archive).expect_err("endless"), "the archives are nested too deeply");
}

#[test]
fn bombs_are_refused() {
    let zeros = vec![0; 2 << 20];
    assert_eq!(packages(&zip(&[("a.jar", &zeros)])).expect_err("a bomb"), "it unpacks to too many bytes");
    assert!(packages(&zip(&[(MANIFEST, &zeros)])).is_err());
    let many = [(MANIFEST, &zeros[..50_000]); 30];
    assert_eq!(packages(&zip(&many)).expect_err("many small ones"), "it unpacks to too many bytes");
}

#[test]
fn counts_of_entries_are_not_believed() {
    let mut archive = zip(&[LOG4J]);
    let end = archive.len() - 22;
    archive[end + 8..end + 12].fill(0xff);
    assert_eq!(names(&archive).len(), 1);
    archive[end + 12..end + 16].fill(0xff);
    assert_eq!(packages(&archive).expect_err("too large"), "its directory has an invalid position");
    assert!(names(&zip(&[("a", [].as_slice()); 1000])).is_empty());
    assert_eq!(
        packages(&zip(&[("a", [].as_slice()); 1001])).expect_err("too many"),
        "it has too many entries"
    );
}

proptest! {
    #[test]
    fn damaged_archives_are_refused_or_read(
        at: prop::sample::Index,
        changes: Vec<(prop::sample::Index, u8)>,
        noise: Vec<u8>,
    ) {
        let mut archive = zip(&[(MANIFEST, b"Bundle-SymbolicName: a\n"), ("lib/a.jar", &zip(&[LOG4J])), GUAVA]);
        prop_assert!(packages(&archive[..at.index(archive.len())]).is_err());
        prop_assert!(packages(&noise).is_err());
        for (at, byte) in changes {
            let at = at.index(archive.len());
            archive[at] = byte;
            let _ = packages(&archive);
        }
    }
}
