//! Follows the symbolic links among the files of a layer or an image.

use crate::inventory::{File, FileLink};
use crate::path::{self, MAX_LINKS};

/// Follows links and returns the resulting path; `None` if there are too many links. `file_at` returns the file at a
/// path.
pub(crate) fn resolve<'a>(path: &str, file_at: impl Fn(&str) -> Option<&'a File>) -> Option<String> {
    let mut path = path.to_owned();
    for _ in 0..=MAX_LINKS {
        let link = std::iter::once(path.as_str()).chain(path::parents(&path)).find_map(|at| {
            let Some(FileLink::Symbolic(target)) = &file_at(at)?.link else { return None };
            Some((at.len(), path::target(at, target)))
        });
        let Some((length, target)) = link else {
            return Some(path);
        };
        path = (target + &path[length..]).trim_start_matches('/').to_owned();
    }
    None
}
