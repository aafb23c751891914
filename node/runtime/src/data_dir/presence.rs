//! Notices that a data directory was deleted, replaced or unmounted while a node uses it.
//!
//! Without this check, a node would continue to write to deleted files that it has open. The bytes are lost when it
//! stops.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::{fs, io};

/// Identifies files, by device and inode, that must not be deleted or replaced while the node runs.
#[derive(Clone, Debug)]
pub struct DataDirPresence {
    files: Vec<KnownFile>,
}

#[derive(Clone, Debug)]
struct KnownFile {
    path: PathBuf,
    device: u64,
    inode: u64,
}

impl DataDirPresence {
    /// Remembers the files as they are now. Blocks.
    pub(super) fn new(paths: impl IntoIterator<Item = PathBuf>) -> io::Result<Self> {
        let known = |path: PathBuf| -> io::Result<KnownFile> {
            let file = fs::metadata(&path)?;
            Ok(KnownFile { path, device: file.dev(), inode: file.ino() })
        };
        let files = paths.into_iter().map(known).collect::<io::Result<Vec<_>>>()?;
        Ok(Self { files })
    }

    /// Whether all files are still in their places. Blocks.
    pub fn is_in_place(&self) -> bool {
        self.files.iter().all(|known| {
            let found = fs::metadata(&known.path);
            found.is_ok_and(|file| file.dev() == known.device && file.ino() == known.inode)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_and_replaced_files_are_noticed() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("LOCK");
        fs::write(&path, "1").expect("written");
        let presence = DataDirPresence::new([path.clone()]).expect("read");
        fs::write(&path, "2").expect("written");
        assert!(presence.is_in_place(), "the file has new content, but is not replaced");
        // The old file still exists, so the new one cannot get its inode.
        fs::rename(&path, dir.path().join("old")).expect("moved");
        assert!(!presence.is_in_place());
        fs::write(&path, "2").expect("written");
        assert!(!presence.is_in_place());
        assert!(DataDirPresence::new([dir.path().join("none")]).is_err());
    }
}
