//! Handles file names in a layer as text. They are never used on the node's file system.

use crate::limits::Limits;

/// Maximum number of symbolic links between a name and its file.
pub(crate) const MAX_LINKS: usize = 8;

/// Letter-only extensions of programs.
const PROGRAM_EXTENSIONS: [&str; 6] = ["so", "node", "exe", "dll", "bin", "dylib"];

/// Folders with thousands of files without an extension, none of which is a program.
const TEXT_FOLDERS: [&str; 5] =
    ["usr/share/doc/", "usr/share/i18n/", "usr/share/locale/", "usr/share/man/", "usr/share/zoneinfo/"];

/// Normalizes a name as container runtimes do: `./usr//lib/` and `../usr/lib` become `usr/lib`. The root becomes an
/// empty text.
///
/// # Errors
/// The reason why the name is invalid.
pub(crate) fn clean(name: &[u8], limits: &Limits) -> Result<String, &'static str> {
    if name.contains(&0) {
        return Err("its name contains a zero byte");
    }
    let name = text(name);
    let parts = normalize(name.split('/'));
    if parts.len() > limits.path_depth {
        return Err("its path has too many components");
    }
    let path = parts.join("/");
    if path.len() > limits.path_bytes { Err("its name is too long") } else { Ok(path) }
}

/// Converts a name to text. Bytes that are not UTF-8 are escaped, so that different names stay different.
pub(crate) fn text(name: &[u8]) -> String {
    match str::from_utf8(name) {
        Ok(name) => name.to_owned(),
        Err(_) => name.escape_ascii().to_string(),
    }
}

/// Splits a path into its folder and its name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Returns the parent folders of a path, the nearest first, without the root.
pub(crate) fn parents(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(split(path).0), |folder| Some(split(folder).0))
        .take_while(|folder| !folder.is_empty())
}

/// Returns the path to which a symbolic link at `path` leads. `..` stops at the root, as in a running container.
pub(crate) fn target(path: &str, link: &str) -> String {
    let folder = if link.starts_with('/') { "" } else { split(path).0 };
    normalize(folder.split('/').chain(link.split('/'))).join("/")
}

/// Resolves `.` and `..`, which stops at the root.
fn normalize<'a>(components: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut parts = Vec::new();
    for part in components {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts
}

/// Whether the name may be that of a program or a folder: it has no extension, an extension of programs, or one with a
/// character other than a letter, such as a version.
pub(crate) fn may_be_program(path: &str) -> bool {
    let is_text = TEXT_FOLDERS.into_iter().any(|folder| path.starts_with(folder));
    !is_text
        && split(path).1.rsplit_once('.').is_none_or(|(name, ending)| {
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

    #[test]
    fn names_lose_what_means_nothing() {
        let limits = Limits::default();
        assert_eq!(clean(b"/./usr//lib/", &limits).as_deref(), Ok("usr/lib"));
        assert_eq!(clean(b"./", &limits).as_deref(), Ok(""));
        assert_eq!(clean(b"../../a/./../usr/lib", &limits).as_deref(), Ok("usr/lib"));
        assert_eq!(clean("./".repeat(5000).as_bytes(), &limits).as_deref(), Ok(""));
    }

    #[test]
    fn names_that_no_image_can_have_are_refused() {
        let limits = Limits { path_bytes: 20, path_depth: 3, ..Limits::default() };
        for name in [&b"a\0b"[..], b"a/b/c/d", &[b'a'; 21]] {
            assert!(clean(name, &limits).is_err(), "{}", text(name));
        }
    }

    #[test]
    fn names_that_are_no_text_stay_apart() {
        assert_ne!(text(b"a\xfe"), text(b"a\xff"));
    }

    #[test]
    fn links_never_leave_the_root() {
        assert_eq!(target("etc/os-release", "../usr/lib/os-release"), "usr/lib/os-release");
        assert_eq!(target("etc/os-release", "../../../../usr/x"), "usr/x");
        assert_eq!(target("etc/os-release", "/run/x"), "run/x");
    }
}
