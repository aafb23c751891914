//! Decides by file name alone whether a file may contain packages of a programming language.
//!
//! Only such files are tracked when a layer replaces files of a lower layer, and when a system package lists its files.
//! If this module misses a file, the result may contain a package that was removed or that belongs to a system package.
//! A missed file never hides a package.

use crate::language::{Header, PackageFileKind};
use crate::limits::Limits;
use crate::path;

/// Returns the kind of package file that a name indicates, for any size and mode.
pub(crate) fn by_name(path: &str, limits: &Limits) -> Option<PackageFileKind> {
    PackageFileKind::of(Header { path, size: 1, is_executable: false }, limits).map(|(language, _)| language)
}

/// Whether the path may be a file that lists packages, or a folder with such files.
pub(crate) fn may_contain_packages(path: &str, limits: &Limits) -> bool {
    path::may_be_program(path) || by_name(path, limits).is_some()
}
