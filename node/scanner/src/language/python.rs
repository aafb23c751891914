//! Python: reads the metadata of installed distributions, and of those in archives.

use std::collections::BTreeMap;

use proto::package::PackageKind;

use super::package_collector::PackageCollector;
use super::zip::{Budget, Directory};
use super::{Content, error_text};
use crate::lines::header_field;
use crate::path;

/// Archives that Python runs or imports without unpacking them.
const ARCHIVE_EXTENSIONS: [&str; 4] = [".egg", ".pex", ".pyz", ".shiv"];

/// Whether a file is the metadata of an installed distribution.
pub(super) fn is_metadata(folder: &str, name: &str) -> bool {
    match name {
        "METADATA" => folder.ends_with(".dist-info"),
        "PKG-INFO" => folder.ends_with(".egg-info") || folder.rsplit('/').next() == Some("EGG-INFO"),
        _ => name.ends_with(".egg-info"),
    }
}

/// Whether a file name is that of an archive with an application or a distribution.
pub(super) fn is_archive(name: &str) -> bool {
    ARCHIVE_EXTENSIONS.iter().any(|ending| name.ends_with(ending))
}

/// Reads the distributions in an archive, and in the wheels and eggs inside it.
pub(super) fn read_archive(
    content: &mut dyn Content,
    collector: &mut PackageCollector<'_>,
) -> Result<(), String> {
    let mut budget = Budget::new(collector.limits);
    let directory = Directory::find(content).map_err(error_text)?.ok_or("it is no archive")?;
    read_entries(content, directory, collector.limits.archive_depth, &mut budget, collector)
}

/// `depth` is how many further levels of archives are allowed.
fn read_entries(
    content: &mut dyn Content,
    directory: Directory,
    depth: u32,
    budget: &mut Budget,
    collector: &mut PackageCollector<'_>,
) -> Result<(), String> {
    let select = |entry: &str| {
        let (folder, name) = path::split(entry);
        let is_inner_archive = is_archive(name) || name.ends_with(".whl");
        (is_inner_archive || is_metadata(folder, name)).then_some(is_inner_archive)
    };
    for (is_inner_archive, entry) in
        directory.entries(content, &mut budget.entries, select).map_err(error_text)?
    {
        if is_inner_archive {
            let depth = depth.checked_sub(1).ok_or("the archives are nested too deeply")?;
            if let Some((mut inner, directory)) = entry.read_archive(content, budget)? {
                read_entries(&mut inner, directory, depth, budget, collector)?;
            }
        } else {
            read(entry.read_text(content, budget, collector.limits)?.as_bytes(), collector)?;
        }
    }
    Ok(())
}

/// Reads the headers. The description after them is ignored.
pub(super) fn read(bytes: &[u8], collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let mut first_values = BTreeMap::new();
    for line in bytes.split(|byte| *byte == b'\n') {
        let line = String::from_utf8_lossy(line);
        let line = line.trim_end();
        if line.is_empty() {
            break;
        }
        let Some((field, value)) = header_field(line) else { continue };
        let value = match field.as_str() {
            "license" if value == "UNKNOWN" => "",
            "classifier" if !value.starts_with("License ::") => "",
            "classifier" => value.rsplit("::").next().unwrap_or_default().trim(),
            _ => value,
        };
        if !value.is_empty() {
            first_values.entry(field).or_insert_with(|| value.to_owned());
        }
    }
    let name = first_values.remove("name").ok_or("it has no name")?;
    let version = first_values.remove("version").unwrap_or_default();
    // The most precise field is used.
    let license = ["license-expression", "license", "classifier"];
    let license = license.into_iter().find_map(|field| first_values.remove(field));
    collector.add(PackageKind::PyPi, normalized(&name), version, license)?;
    Ok(())
}

/// Normalizes a name (PEP 503): lower case, and one `-` for each run of `-`, `_` and `.`.
fn normalized(name: &str) -> String {
    let mut normalized = String::new();
    for letter in name.chars() {
        match letter {
            '-' | '_' | '.' if normalized.ends_with('-') => {}
            '-' | '_' | '.' => normalized.push('-'),
            _ => normalized.push(letter.to_ascii_lowercase()),
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::super::zip::testing::zip;
    use super::*;
    use crate::limits::Limits;
    use proptest::prelude::*;
    use proto::package::Package;

    fn packages(text: &[u8]) -> Result<Vec<Package>, String> {
        let limits = Limits::default();
        let mut collector = PackageCollector::new("a.dist-info/METADATA", &limits);
        read(text, &mut collector).map(|()| collector.into_packages())
    }

    #[test]
    fn names_are_normalized_and_versions_are_not() {
        let found = packages(b"Metadata-Version: 2.1\r\nName: Zope._Interface\r\nVersion: 5.0.RC1\r\n\r\n");
        let found = found.expect("metadata");
        assert_eq!((found[0].name.as_str(), found[0].version.as_str()), ("zope-interface", "5.0.RC1"));
    }

    #[test]
    fn what_the_description_says_does_not_count() {
        let found = packages(b"Name: a\nSummary: x\n  Version: 6\nVersion: 1\nVersion: 2\n\nVersion: 3\n");
        assert_eq!(found.expect("metadata")[0].version, "1");
        assert!(packages(b"Version: 1\n\nName: a\n").is_err());
    }

    #[test]
    fn the_most_exact_licence_counts() {
        let license = |text: &str| {
            let text = format!("Name: a\nClassifier: License :: OSI Approved :: BSD License\n{text}\n\n");
            packages(text.as_bytes()).expect("metadata")[0].license.clone().expect("a licence")
        };
        assert_eq!(license("License: UNKNOWN"), "BSD License");
        assert_eq!(license("License: BSD 3\n        Copyright"), "BSD 3");
        assert_eq!(license("License: BSD\nLicense-Expression: BSD-3-Clause"), "BSD-3-Clause");
    }

    #[test]
    fn distributions_in_archives_are_found() {
        let archive = zip(&[
            ("__main__.py", b"import a".as_slice()),
            (".deps/a-1.0-py3-none-any.whl/a-1.0.dist-info/METADATA", b"Name: a\nVersion: 1.0\n"),
            ("site-packages/b-2.0.dist-info/METADATA", b"Name: b\nVersion: 2.0\n"),
        ]);
        let archive = [b"#!/usr/bin/env python3\n".as_slice(), &archive].concat();
        let limits = Limits::default();
        let mut collector = PackageCollector::new("app/tool.pyz", &limits);
        read_archive(&mut Cursor::new(archive), &mut collector).expect("an archive");
        let names: Vec<_> = collector.into_packages().into_iter().map(|package| package.name).collect();
        assert_eq!(names, ["a", "b"]);
        assert!(
            read_archive(&mut Cursor::new(b"text"), &mut PackageCollector::new("a.pyz", &limits)).is_err()
        );
    }

    #[test]
    fn metadata_without_a_name_says_so() {
        assert_eq!(packages(b"Name:\nVersion: 1\n").expect_err("no name"), "it has no name");
        assert_eq!(packages(b"").expect_err("no name"), "it has no name");
    }

    #[test]
    fn a_distribution_without_a_version_is_there() {
        assert_eq!(packages(b"Name: a").expect("metadata")[0].version, "");
    }

    proptest! {
        #[test]
        fn no_bytes_are_too_strange(noise: Vec<u8>) {
            let found = packages(&[b"Name: a\n", noise.as_slice()].concat()).expect("the name is there");
            prop_assert_eq!(found.len(), 1);
            let _ = packages(&noise);
        }
    }
}
