//! Reads the header of an rpm package: an index of tags, followed by their values.

use proto::package::{Package, PackageKind, SourcePackage};

use crate::inventory::File;
use crate::{Limits, evidence};

// Tags from rpm's `rpmtag.h`.
const NAME: u32 = 1000;
const VERSION: u32 = 1001;
const RELEASE: u32 = 1002;
const EPOCH: u32 = 1003;
const VENDOR: u32 = 1011;
const LICENSE: u32 = 1014;
const ARCH: u32 = 1022;
const SOURCE_RPM: u32 = 1044;
const FOLDER_OF_FILE: u32 = 1116;
const FILE_NAMES: u32 = 1117;
const FOLDERS: u32 = 1118;
const MODULARITY_LABEL: u32 = 5096;

/// Maximum number of files and folders that are read from one package.
const MAX_FILES: usize = 500_000;

pub(super) struct Header<'a> {
    /// 16 bytes for each tag: tag, type, offset of the value, count.
    index: &'a [u8],
    values: &'a [u8],
}

impl<'a> Header<'a> {
    /// Returns `None` if the announced index and values do not fit into `blob`.
    pub(super) fn new(blob: &'a [u8]) -> Option<Self> {
        let (lengths, rest) = blob.split_at_checked(8)?;
        let index = usize::try_from(read_u32(lengths, 0)?).ok()?.checked_mul(16)?;
        let (index, values) = rest.split_at_checked(index)?;
        let values = values.get(..usize::try_from(read_u32(lengths, 4)?).ok()?)?;
        Some(Self { index, values })
    }

    /// Adds the package and its files to `file`.
    pub(super) fn add_to(&self, file: &mut File, path: &str, limits: &Limits) -> Result<(), String> {
        let name = self.text(NAME).ok_or("a package has no name")?;
        // rpm stores the keys for checking signatures like packages.
        if name == "gpg-pubkey" {
            return Ok(());
        }
        self.files()
            .filter(|path| evidence::may_contain_packages(path, limits))
            .try_for_each(|path| file.add_owned(&name, &path))?;
        let version_release =
            format!("{}-{}", self.text(VERSION).unwrap_or_default(), self.text(RELEASE).unwrap_or_default());
        let epoch = self.value(EPOCH).and_then(|value| read_u32(value, 0)).filter(|epoch| *epoch > 0);
        let version =
            epoch.map_or_else(|| version_release.clone(), |epoch| format!("{epoch}:{version_release}"));
        let source = self.text(SOURCE_RPM).and_then(|file| source(&file));
        // The names of source packages do not contain the epoch.
        let source = source.filter(|source| source.name != name || source.version != version_release);
        let package = Package {
            arch: self.text(ARCH),
            module: self.text(MODULARITY_LABEL).and_then(|label| module(&label)),
            source,
            vendor: self.text(VENDOR),
            license: self.text(LICENSE),
            ..Package::new(PackageKind::Rpm, name, version, path)
        };
        file.add_package(package, limits)
    }

    fn index_entry(&self, tag: u32) -> Option<&'a [u8]> {
        let mut entries = self.index.as_chunks::<16>().0.iter().map(|entry| entry.as_slice());
        entries.find(|entry| read_u32(entry, 0) == Some(tag))
    }

    fn value(&self, tag: u32) -> Option<&'a [u8]> {
        self.values.get(usize::try_from(read_u32(self.index_entry(tag)?, 8)?).ok()?..)
    }

    /// Returns the texts of a tag. Each text ends in a zero byte; the index contains their number.
    fn texts(&self, tag: u32) -> impl Iterator<Item = &'a [u8]> {
        let count = self.index_entry(tag).and_then(|entry| read_u32(entry, 12));
        let count = count.and_then(|count| usize::try_from(count).ok());
        let texts = self.value(tag).unwrap_or_default().split(|byte| *byte == 0);
        texts.take(count.unwrap_or_default().min(MAX_FILES))
    }

    fn text(&self, tag: u32) -> Option<String> {
        self.texts(tag).next().map(|text| String::from_utf8_lossy(text).into_owned())
    }

    fn files(&self) -> impl Iterator<Item = String> {
        let folders: Vec<&[u8]> = self.texts(FOLDERS).collect();
        let folder_of_file = self.value(FOLDER_OF_FILE).unwrap_or_default().as_chunks::<4>().0;
        self.texts(FILE_NAMES).zip(folder_of_file).filter_map(move |(name, folder)| {
            let folder = folders.get(usize::try_from(read_u32(folder, 0)?).ok()?)?;
            let path = String::from_utf8_lossy(folder).into_owned() + &String::from_utf8_lossy(name);
            Some(path.trim_start_matches('/').to_owned())
        })
    }
}

/// Parses the name of a source package, such as `glibc-2.28-251.el8.src.rpm`.
pub(super) fn source(file: &str) -> Option<SourcePackage> {
    let stem = file.strip_suffix(".src.rpm").or_else(|| file.strip_suffix(".nosrc.rpm"))?;
    let (rest, release) = stem.rsplit_once('-')?;
    let (name, version) = rest.rsplit_once('-')?;
    Some(SourcePackage { name: name.to_owned(), version: format!("{version}-{release}") })
}

/// Returns the first two parts of a label `name:stream:version:context`.
fn module(label: &str) -> Option<String> {
    let mut parts = label.split(':');
    Some(format!("{}:{}", parts.next()?, parts.next()?))
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|word| u32::from_be_bytes(*word))
}
