//! Reads files that list packages of programming languages.
//!
//! Each ecosystem has its own module, which works on bytes only. Nothing is executed, and no memory is allocated
//! because a file claims a size.

mod cargo;
mod dotnet;
mod fields;
mod go;
mod installed;
mod java;
mod json;
mod npm;
mod package_collector;
mod php;
mod program;
mod python;
mod ruby;
mod yarn;
mod zip;

use std::io::{self, Read, Seek, SeekFrom};

use proto::package::Package;

use crate::limits::Limits;
use crate::path;
use package_collector::PackageCollector;
use program::{Format, Program};

/// Files up to this size, in bytes, are only read as programs if they are executable.
const MIN_PROGRAM_SIZE: u64 = 64 << 10;

/// Information about a file from the layer's header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header<'a> {
    /// Without a leading slash. No component is empty, `.` or `..`.
    pub(crate) path: &'a str,
    /// Length in bytes.
    pub(crate) size: u64,
    /// Whether any user may execute the file.
    pub(crate) is_executable: bool,
}

/// Kind of file that may list packages. Each kind has its own reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PackageFileKind {
    /// Metadata of a Python distribution.
    Python,
    /// An archive with Python distributions.
    PythonArchive,
    /// `package.json` of a package below `node_modules`.
    Npm,
    /// `package.json` elsewhere. Its package is listed only if `node_modules` links to it, which another layer may do.
    NpmFolder,
    NpmLock,
    YarnLock,
    CargoLock,
    /// A Java archive, with the archives inside it.
    Java,
    /// `pom.properties` of a Java archive that was unpacked.
    UnpackedJava,
    /// Specification of an installed gem.
    Ruby,
    /// List of the packages that Composer installed.
    Php,
    /// Dependencies of a .NET program.
    DotNet,
    /// A program that may list the Go modules or Rust crates from which it was built.
    Program,
    /// A script or a file without a clear extension, which may be an archive of Java or Python.
    ExecutableArchive,
}

/// Content of a file, with random access.
pub(crate) trait Content: Read + Seek {}

impl<T: Read + Seek> Content for T {}

impl PackageFileKind {
    /// Returns the kind of a file and its maximum size in bytes; `None` if it cannot list packages.
    pub(crate) fn of(header: Header<'_>, limits: &Limits) -> Option<(Self, u64)> {
        let (folder, name) = path::split(header.path);
        // Packages contain the lock files that were used for their own development.
        let is_in_package = || is_in_package(folder);
        let language = match name {
            _ if python::is_metadata(folder, name) => Self::Python,
            _ if python::is_archive(name) => Self::PythonArchive,
            "package.json" if npm::is_package(folder) => Self::Npm,
            "package.json" if !folder.split('/').any(|part| part == "node_modules") => Self::NpmFolder,
            "package-lock.json" if !is_in_package() => Self::NpmLock,
            "yarn.lock" if !is_in_package() => Self::YarnLock,
            "Cargo.lock" if !is_in_package() => Self::CargoLock,
            _ if java::is_archive(name) => Self::Java,
            _ if java::may_be_archive(name) => Self::ExecutableArchive,
            _ if java::is_artifact(header.path) => Self::UnpackedJava,
            _ if name.ends_with(".gemspec") && folder.split('/').any(|part| part == "specifications") => {
                Self::Ruby
            }
            // The parent of `composer` is usually called `vendor`, but its name can be configured.
            "installed.json" if folder.ends_with("/composer") => Self::Php,
            _ if name.ends_with(".deps.json") => Self::DotNet,
            _ if header.is_executable || header.size > MIN_PROGRAM_SIZE => Self::Program,
            _ => return None,
        };
        if language != Self::Program && installed::is_test_data(folder) {
            return None;
        }
        let bytes = match language {
            Self::Java | Self::PythonArchive | Self::Program | Self::ExecutableArchive => {
                limits.archive_bytes
            }
            _ => limits.metadata_bytes,
        };
        Some((language, bytes))
    }

    /// Returns the kind of an executable or large file by its first four bytes. Most such files list no packages.
    pub(crate) fn of_content(path: &str, first: &[u8]) -> Option<Self> {
        match <[u8; 4]>::try_from(first).ok()? {
            [b'#', b'!', ..] => Some(Self::ExecutableArchive),
            [b'P', b'K', 3, 4] if path::may_be_program(path) => Some(Self::ExecutableArchive),
            first => Format::of(first).map(|_| Self::Program),
        }
    }

    /// Returns the packages that a file lists. The error is the reason why some may be missing, as text for the user.
    pub(crate) fn read(
        self,
        path: &str,
        content: &mut dyn Content,
        limits: &Limits,
    ) -> (Vec<Package>, Result<(), String>) {
        let mut collector = PackageCollector::new(path, limits);
        let result = self.collect(content, &mut collector);
        (collector.into_packages(), result)
    }

    fn collect(self, content: &mut dyn Content, collector: &mut PackageCollector<'_>) -> Result<(), String> {
        let max_bytes = collector.limits.metadata_bytes;
        let mut read_text = || read_all(content, max_bytes);
        match self {
            Self::Python => python::read(&read_text()?, collector),
            Self::PythonArchive => python::read_archive(content, collector),
            Self::Npm => npm::read(&read_text()?, collector),
            Self::NpmFolder => npm::read_folder(&read_text()?, collector),
            Self::NpmLock => npm::read_lock(&read_text()?, collector),
            Self::YarnLock => yarn::read_lock(&read_text()?, collector),
            Self::CargoLock => cargo::read_lock(&read_text()?, collector),
            Self::Java => java::read(content, collector),
            Self::UnpackedJava => java::read_artifact(&read_text()?, collector),
            Self::Ruby => ruby::read(&read_text()?, collector),
            Self::Php => php::read(&read_text()?, collector),
            Self::DotNet => dotnet::read(&read_text()?, collector),
            Self::Program => read_program(content, collector),
            Self::ExecutableArchive => read_executable_archive(content, collector),
        }
    }
}

/// Whether a file or folder belongs to an installed package of a language.
pub(crate) fn is_in_package(path: &str) -> bool {
    installed::path_in_package(path).is_some()
}

/// Converts an error to text for the user.
fn error_text(error: io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "it ends too early".to_owned(),
        _ => error.to_string(),
    }
}

/// Reads up to `size` bytes at an offset. Memory grows only with the bytes that exist.
pub(crate) fn read_at(content: &mut dyn Content, offset: u64, size: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    content.seek(SeekFrom::Start(offset)).map_err(error_text)?;
    content.take(size).read_to_end(&mut bytes).map_err(error_text)?;
    Ok(bytes)
}

/// Reads up to `limit` bytes to the end. Memory grows only with the bytes that arrive.
fn read_all(content: &mut dyn Read, limit: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    content.take(limit.saturating_add(1)).read_to_end(&mut bytes).map_err(error_text)?;
    if bytes.len() as u64 > limit {
        return Err(format!("it has more than {limit} bytes"));
    }
    Ok(bytes)
}

/// Reads the package lists of a program. Adds nothing if the file is no program.
fn read_program(content: &mut dyn Content, collector: &mut PackageCollector<'_>) -> Result<(), String> {
    let Some(mut program) = Program::open(content)? else { return Ok(()) };
    go::read(&mut program, collector)?;
    cargo::read(&mut program, collector)?;
    dotnet::read_program(&mut program, collector)
}

/// Reads the archive at the end of a file. Adds nothing if there is none, as in most scripts.
fn read_executable_archive(
    content: &mut dyn Content,
    collector: &mut PackageCollector<'_>,
) -> Result<(), String> {
    // The data at the end of an installer may resemble the end of an archive.
    if !matches!(zip::Directory::find(content), Ok(Some(_))) {
        return Ok(());
    }
    python::read_archive(content, collector)?;
    java::read(content, collector)
}

/// Creates programs and archives for tests.
#[cfg(test)]
pub(crate) mod testing {
    pub(crate) use super::program::testing::elf;
    pub(crate) use super::zip::testing::zip;
}

#[cfg(test)]
#[path = "language/language_test.rs"]
mod tests;
