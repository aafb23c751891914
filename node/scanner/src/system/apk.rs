//! Reads the package database of Alpine and related systems. Its paragraphs have lines that begin with a letter and a
//! colon; the letter's case matters.

use std::io::Read;

use proto::package::{Package, PackageKind, SourcePackage};

use crate::inventory::File;
use crate::lines::Lines;
use crate::{Limits, evidence};

#[derive(Default)]
struct Paragraph {
    name: String,
    version: String,
    arch: Option<String>,
    origin: Option<String>,
    license: Option<String>,
    maintainer: Option<String>,
    /// Folder of the files listed next.
    folder: String,
}

/// Reads the file `installed`.
pub(crate) fn read(path: &str, content: impl Read, limits: &Limits, file: &mut File) -> Result<(), String> {
    let mut lines = Lines::new(content);
    let mut paragraph = Paragraph::default();
    loop {
        let line = lines.next()?;
        let Some((field, value)) = line.as_deref().and_then(|line| line.split_once(':')) else {
            // A line that is no field ends the package.
            if let Some(package) = std::mem::take(&mut paragraph).into_package(path) {
                file.add_package(package, limits)?;
            }
            if line.is_none() {
                return lines.finish();
            }
            continue;
        };
        match field {
            "P" => value.clone_into(&mut paragraph.name),
            "V" => value.clone_into(&mut paragraph.version),
            "A" => paragraph.arch = Some(value.to_owned()),
            "o" => paragraph.origin = Some(value.to_owned()),
            "L" => paragraph.license = Some(value.to_owned()),
            "m" => paragraph.maintainer = Some(value.to_owned()),
            "F" => value.clone_into(&mut paragraph.folder),
            "R" => {
                let path = format!("{}/{value}", paragraph.folder);
                let path = path.trim_start_matches('/');
                if evidence::may_contain_packages(path, limits) {
                    file.add_owned(&paragraph.name, path)?;
                }
            }
            _ => {}
        }
    }
}

impl Paragraph {
    fn into_package(self, path: &str) -> Option<Package> {
        // Names with a leading dot are virtual packages: groups of packages that were requested together.
        if self.name.is_empty() || self.name.starts_with('.') {
            return None;
        }
        let origin = self.origin.filter(|origin| *origin != self.name);
        let source = origin.map(|name| SourcePackage { name, version: self.version.clone() });
        let package = Package::new(PackageKind::Apk, self.name, self.version, path);
        Some(Package { source, arch: self.arch, license: self.license, vendor: self.maintainer, ..package })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_come_with_origin_and_files() {
        let text = "C:x\nP:ssl_client\nV:1.36.1-r29\nA:x86_64\no:busybox\np:no\nF:usr/bin\nR:ssl_client\nR:a.txt\n\n\
                    P:.build-deps\nV:0\n\nP:musl\nV:1.2.5-r0\no:musl\nF:\nR:root";
        let mut file = File::default();
        read("lib/apk/db/installed", text.as_bytes(), &Limits::default(), &mut file).unwrap();
        let [client, musl] = file.packages.as_slice() else { panic!("{file:?}") };
        assert_eq!(
            client.source,
            Some(SourcePackage { name: "busybox".into(), version: "1.36.1-r29".into() })
        );
        assert_eq!((musl.name.as_str(), &musl.source), ("musl", &None));
        assert_eq!(file.owned["ssl_client"], ["usr/bin/ssl_client"]);
        assert_eq!(file.owned["musl"], ["root"]);
    }
}
