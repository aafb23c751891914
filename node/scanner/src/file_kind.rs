//! Decides by file name alone which reader a file gets, of a system or of a language. Links give files other names.

use crate::evidence::{by_name, may_contain_packages};
use crate::language::Language;
use crate::limits::Limits;
use crate::system::SystemFile;

/// Ends of the names that files with packages have in certain folders.
const FOLDER_DEPENDENT_ENDINGS: [&str; 5] =
    ["/package.json", "/installed.json", ".gemspec", "/Packages.db", "/rpmdb.sqlite"];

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
