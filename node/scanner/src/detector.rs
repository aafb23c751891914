//! Selects the reader for a file of a layer, and ensures that a bad file affects only its own result.

use std::io::{self, Read, Seek, SeekFrom, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::error::{LayerError, ScanError, TimeLimit};
use crate::inventory::File;
use crate::language::{Content, Header, PackageFileKind};
use crate::spool::SpoolFile;
use crate::system::SystemFile;
use crate::{Limits, evidence};

/// Bytes of a file that are kept in memory while it is read. Larger files are written to an unnamed temporary file.
const MEMORY_LIMIT: usize = 4 << 20;

/// Reader for one kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detector {
    System(SystemFile),
    Language(PackageFileKind),
    /// A program that may list its modules. Recognized by its first bytes, not by its name.
    Program(PackageFileKind),
}

impl Detector {
    /// Returns the reader for a file with this header, and the file's maximum size. `None` if the file cannot contain
    /// packages.
    pub(crate) fn of(header: Header<'_>, limits: &Limits) -> Option<(Self, u64)> {
        if let Some(file) = SystemFile::of(header.path) {
            return Some((Self::System(file), file.max_bytes(limits)));
        }
        let (language, max_bytes) = PackageFileKind::of(header, limits)?;
        let is_named = evidence::by_name(header.path, limits) == Some(language);
        Some((if is_named { Self::Language(language) } else { Self::Program(language) }, max_bytes))
    }

    /// Reads the packages of a file. [`File::skipped`] is set if some may be missing.
    pub(crate) fn read(self, path: &str, content: &mut dyn Content, limits: &Limits) -> File {
        guarded(|file| match self {
            Self::System(kind) => kind.read(path, content, limits, file),
            Self::Language(language) | Self::Program(language) => {
                let (packages, result) = language.read(path, content, limits);
                packages.into_iter().try_for_each(|package| file.add_package(package, limits))?;
                result
            }
        })
    }
}

/// Runs a file's reader. If it panics, the file is reported as skipped and the scan continues.
pub(crate) fn guarded(read: impl FnOnce(&mut File) -> Result<(), String>) -> File {
    let mut file = File::default();
    let result = catch_unwind(AssertUnwindSafe(|| read(&mut file)));
    file.skipped =
        result.unwrap_or_else(|_| Err("the scanner failed to read it (internal error)".to_owned())).err();
    file
}

/// A file copied out of the layer's stream, for random access. Reads fail after the time limit of the layer.
pub(crate) struct SpooledFile {
    file: SpoolFile,
    clock: TimeLimit,
}

impl SpooledFile {
    pub(crate) fn new(content: &mut impl Read, clock: TimeLimit) -> Result<Self, LayerError> {
        let mut file = SpoolFile::new(MEMORY_LIMIT);
        let mut buffer = vec![0; 64 << 10];
        loop {
            match content.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => file.write_all(&buffer[..count]).map_err(ScanError::Spool)?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        file.rewind().map_err(ScanError::Spool)?;
        Ok(Self { file, clock })
    }
}

impl Read for SpooledFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.clock.check()?;
        self.file.read(buffer)
    }
}

impl Seek for SpooledFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}
