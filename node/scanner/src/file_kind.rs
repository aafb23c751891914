//! Selects the system reader or language reader of a file by its path alone. Needed for links, because a link's path
//! may select another reader than its target's path.

use crate::evidence::{by_name, may_contain_packages};
use crate::language::PackageFileKind;
use crate::limits::Limits;
use crate::system::SystemFile;

/// Endings of files that list packages only if they lie in certain folders.
const FOLDER_DEPENDENT_ENDINGS: [&str; 5] =
    ["/package.json", "/installed.json", ".gemspec", "/Packages.db", "/rpmdb.sqlite"];

/// Returns the reader that a path selects. Files with the same result are read in the same way.
pub(crate) fn kind_of(path: &str, limits: &Limits) -> (Option<SystemFile>, Option<PackageFileKind>) {
    (SystemFile::of(path), by_name(path, limits))
}

/// Whether a file may list packages, at this path or after a link has placed it in another folder.
pub(crate) fn is_relevant(path: &str, limits: &Limits) -> bool {
    may_contain_packages(path, limits)
        || SystemFile::of(path).is_some()
        || FOLDER_DEPENDENT_ENDINGS.iter().any(|ending| path.ends_with(ending))
}
