//! Searches the files of a node, as somebody with its disk could.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Returns whether a file below `directory` contains `text`.
pub fn is_in_files(directory: &Path, text: &str) -> bool {
    !grep(directory, "--fixed-strings", text).is_empty()
}

/// Returns the password hashes in the files below `directory`, each up to the end of its salt.
pub fn password_hashes(directory: &Path) -> BTreeSet<String> {
    grep(directory, "--extended-regexp", r"\$argon2id\$v=19\$[mtp=,0-9]+\$[A-Za-z0-9+/]{22}")
}

/// A search in Rust takes seconds in a debug build.
fn grep(directory: &Path, syntax: &str, pattern: &str) -> BTreeSet<String> {
    assert!(directory.is_dir(), "{}", directory.display());
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--text", "--only-matching", "--no-filename", syntax, "--", pattern]);
    let output = grep.arg(directory).env("LC_ALL", "C").output().expect("grep runs");
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}
