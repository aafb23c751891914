//! Finds and checks blob files in a node's data directory. Only this module knows how they are named.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::content::sha256;
use crate::wait::wait_for;

/// Returns the file of a blob, or `None` if the node has no copy. Panics if there are several.
pub fn blob_file(data: &Path, digest: &str) -> Option<PathBuf> {
    let hex = digest.trim_start_matches("sha256:");
    let shard = data.join("blobs/blobs/sha256").join(&hex[..2]);
    // A list of a directory can show a file that is replaced meanwhile under both its names.
    wait_for(&format!("{digest} to have one file"), Duration::from_secs(10), || {
        let entries = fs::read_dir(&shard).into_iter().flatten().flatten();
        let mut found = Vec::from_iter(entries.map(|entry| entry.path()).filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(hex) && !name.ends_with(".pieces")
        }));
        if found.len() <= 1 { Ok(found.pop()) } else { Err(format!("{found:?}")) }
    })
}

/// Checks that the content of every blob file matches the digest in its name. Returns the number of files.
pub fn check_files(data: &Path) -> usize {
    check_files_since(data, SystemTime::UNIX_EPOCH)
}

/// Like [`check_files`], but only for files that were written at `since` or later.
pub fn check_files_since(data: &Path, since: SystemTime) -> usize {
    let mut checked = 0;
    for shard in fs::read_dir(data.join("blobs/blobs/sha256")).expect("shards").flatten() {
        for file in fs::read_dir(shard.path()).expect("a shard").flatten() {
            let name = file.file_name().to_string_lossy().into_owned();
            let Some((hex, _)) = name.split_once('.').filter(|_| !name.ends_with(".pieces")) else {
                continue;
            };
            let written = file.metadata().and_then(|about| about.modified()).expect("a time");
            if written < since {
                continue;
            }
            let content = fs::read(file.path()).expect("a blob");
            assert_eq!(sha256(&content), format!("sha256:{hex}"), "{name} does not match its name");
            checked += 1;
        }
    }
    checked
}
