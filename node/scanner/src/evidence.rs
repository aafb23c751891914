//! Decides by file name alone whether a file may contain packages of a programming language.
//!
//! Only such files are tracked when a layer replaces files of a lower layer, and when a system package lists its files.
//! If this module misses a file, the result may contain a package that was removed or that belongs to a system package.
//! It never hides one.

use crate::language::{Header, Language};
use crate::limits::Limits;
use crate::path;
use crate::system::SystemFile;

/// Letter-only extensions of programs.
const PROGRAM_EXTENSIONS: [&str; 6] = ["so", "node", "exe", "dll", "bin", "dylib"];

/// Ends of the names that files with packages have in certain folders.
const FOLDER_DEPENDENT_ENDINGS: [&str; 5] =
    ["/package.json", "/installed.json", ".gemspec", "/Packages.db", "/rpmdb.sqlite"];

/// Folders with thousands of files without an extension, none of which is a program.
const TEXT_FOLDERS: [&str; 5] =
    ["usr/share/doc/", "usr/share/i18n/", "usr/share/locale/", "usr/share/man/", "usr/share/zoneinfo/"];

/// Returns the kind of package file that a name indicates, for any size and mode.
pub(crate) fn by_name(path: &str, limits: &Limits) -> Option<Language> {
    Language::of(Header { path, size: 1, is_executable: false }, limits).map(|(language, _)| language)
}

/// Returns the reader that a path selects. Files with the same result are read in the same way.
pub(crate) fn kind_of(path: &str, limits: &Limits) -> (Option<SystemFile>, Option<Language>) {
    (SystemFile::of(path), by_name(path, limits))
}

/// Whether a file may have packages, here or in a folder to which a link leads.
pub(crate) fn is_relevant(path: &str, limits: &Limits) -> bool {
    may_contain_packages(path, limits)
        || SystemFile::of(path).is_some()
        || FOLDER_DEPENDENT_ENDINGS.iter().any(|ending| path.ends_with(ending))
}

/// Whether a file with this name may contain packages, or a folder may contain such files.
pub(crate) fn may_contain_packages(path: &str, limits: &Limits) -> bool {
    may_be_program(path) || by_name(path, limits).is_some()
}

/// Programs and folders have no extension, or one that contains a version.
pub(crate) fn may_be_program(path: &str) -> bool {
    let is_text = TEXT_FOLDERS.into_iter().any(|folder| path.starts_with(folder));
    !is_text
        && path::split(path).1.rsplit_once('.').is_none_or(|(name, ending)| {
            name.is_empty()
                || PROGRAM_EXTENSIONS.contains(&ending)
                || !ending.bytes().all(|byte| byte.is_ascii_alphabetic())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_told_from_texts() {
        for path in ["usr/bin/docker", "bin/python3.11", "app/x.node", "opt/app/.tool", "a/x-1.0.dist-info"] {
            assert!(may_be_program(path), "{path}");
        }
        for path in ["app/index.js", "usr/share/man/man1/ls.1.gz", "a.b/c.py", "usr/share/doc/bash/copyright"]
        {
            assert!(!may_be_program(path), "{path}");
        }
    }
}
