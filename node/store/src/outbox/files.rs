//! Files of the outbox. All functions block, and only one caller may write at a time.
//!
//! ```text
//! <data-dir>/outbox/<number>.push-1         a push: one line of JSON, then the unchanged manifest
//! <data-dir>/outbox/<generation>.blob-1     a blob (JSON) whose bytes are a staged copy of that generation
//! <data-dir>/outbox/new                     a file that was being written when the process ended
//! ```
//!
//! The number in the extension is the version of the file's format. A file is written and synced under the name `new`
//! and then renamed, so it is never incomplete.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use proto::digest::Digest;
use proto::upload::UploadId;
use serde::de::DeserializeOwned;

use super::push::{QueuedBlob, QueuedPush};

const PUSH_SUFFIX: &str = ".push-1";
const BLOB_SUFFIX: &str = ".blob-1";
const TEMPORARY_FILE: &str = "new";
/// Longest first line of a push, in bytes. The blobs that a manifest can name fit into it.
const MAX_LINE_SIZE: u64 = 8 << 20;

pub(super) struct Files {
    dir: PathBuf,
    /// Set after a failed fsync. Nothing is accepted then until the process restarts.
    has_failed: AtomicBool,
}

/// Pushes and blobs that were on disk when the outbox was opened.
#[derive(Debug, Default)]
pub(super) struct StoredEntries {
    /// In no particular order.
    pub(super) pushes: Vec<QueuedPush>,
    pub(super) blobs: Vec<QueuedBlob>,
    /// Highest number of all push files, including unreadable ones.
    pub(super) last_number: u64,
}

impl Files {
    /// Opens the directory, and creates it if necessary. Unreadable files are logged and stay where they are.
    pub(super) fn open(dir: &Path) -> io::Result<(Self, StoredEntries)> {
        fs::create_dir_all(dir)?;
        File::open(dir.parent().unwrap_or(dir))?.sync_all()?;
        let mut found = StoredEntries::default();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
            if name == TEMPORARY_FILE {
                fs::remove_file(&path)?;
            } else if let Some(number) = name.strip_suffix(PUSH_SUFFIX).and_then(|number| number.parse().ok())
            {
                found.last_number = found.last_number.max(number);
                found.pushes.extend(read(&path).map(|push| QueuedPush { number, ..push }));
            } else if name.ends_with(BLOB_SUFFIX) {
                found.blobs.extend(read::<QueuedBlob>(&path));
            } else {
                tracing::error!(path = %path.display(), "unknown file in the outbox");
            }
        }
        Ok((Self { dir: dir.to_owned(), has_failed: AtomicBool::new(false) }, found))
    }

    pub(super) fn put_push(&self, push: &QueuedPush, content: &[u8]) -> io::Result<()> {
        self.put(&self.push_path(push.number), &[&serde_json::to_vec(push)?, b"\n", content])
    }

    pub(super) fn put_blob(&self, blob: &QueuedBlob) -> io::Result<()> {
        self.put(&self.blob_path(blob.copy().generation), &[&serde_json::to_vec(blob)?])
    }

    /// Returns the unchanged manifest, after checking its digest.
    pub(super) fn content(&self, push: &QueuedPush) -> io::Result<Vec<u8>> {
        let mut file = BufReader::new(File::open(self.push_path(push.number))?);
        file.skip_until(b'\n')?;
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        if Digest::of(push.digest.algorithm(), &content) == push.digest {
            return Ok(content);
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the manifest is damaged"))
    }

    pub(super) fn remove_push(&self, number: u64) -> io::Result<()> {
        self.remove(&self.push_path(number))
    }

    pub(super) fn remove_blob(&self, generation: UploadId) -> io::Result<()> {
        self.remove(&self.blob_path(generation))
    }

    fn push_path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:020}{PUSH_SUFFIX}"))
    }

    fn blob_path(&self, generation: UploadId) -> PathBuf {
        self.dir.join(format!("{generation}{BLOB_SUFFIX}"))
    }

    fn put(&self, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
        self.check()?;
        let new = self.dir.join(TEMPORARY_FILE);
        let write = || {
            let mut options = OpenOptions::new();
            let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            parts.iter().try_for_each(|part| file.write_all(part))?;
            self.sync(&file)?;
            fs::rename(&new, path)
        };
        // Removes the incomplete file, since a full disk needs the space.
        write().inspect_err(|_| drop(fs::remove_file(&new)))?;
        self.sync(&File::open(&self.dir)?)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.check()?;
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.sync(&File::open(&self.dir)?),
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.has_failed.load(Ordering::Acquire) {
            return Err(io::Error::other("an fsync failed: restart the node to use the outbox again"));
        }
        Ok(())
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_all().inspect_err(|_| self.has_failed.store(true, Ordering::Release))
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let read = || {
        let mut line = Vec::new();
        BufReader::new(File::open(path)?).take(MAX_LINE_SIZE).read_until(b'\n', &mut line)?;
        Ok::<_, io::Error>(serde_json::from_slice(&line)?)
    };
    read()
        .inspect_err(|error| tracing::error!(path = %path.display(), %error, "unreadable file in the outbox"))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::super::push::tests::push;
    use super::*;

    #[test]
    fn what_was_written_is_there_after_a_restart_and_what_was_not_is_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path().join("outbox");
        let (files, found) = Files::open(&dir).expect("opened");
        assert!(found.pushes.is_empty() && found.blobs.is_empty());
        let (first, second) = (push(1, None, "{\n}"), push(12, Some("{\n}"), "b"));
        files.put_push(&first, b"{\n}").expect("written");
        files.put_push(&second, b"b").expect("written");
        fs::write(dir.join(TEMPORARY_FILE), "half").expect("written");
        fs::write(dir.join("00000000000000000013.push-1"), "damaged").expect("written");
        let (files, found) = Files::open(&dir).expect("opened again");
        assert_eq!(found.last_number, 13, "unreadable files are not overwritten");
        let mut pushes = found.pushes;
        pushes.sort_by_key(|push| push.number);
        assert_eq!(pushes, [first.clone(), second.clone()]);
        assert_eq!(files.content(&first).expect("whole"), b"{\n}");
        assert!(!dir.join(TEMPORARY_FILE).exists() && dir.join("00000000000000000013.push-1").exists());
        files.remove_push(1).expect("removed");
        files.remove_push(1).expect("gone already");
        assert!(files.content(&first).is_err());
        fs::write(dir.join("00000000000000000012.push-1"), "{}\nother").expect("written");
        assert!(files.content(&second).is_err(), "unverified content is not returned");
    }

    #[test]
    fn after_a_failed_fsync_nothing_is_taken() {
        let dir = tempfile::tempdir().expect("a directory");
        let (files, _) = Files::open(dir.path()).expect("opened");
        files.has_failed.store(true, Ordering::Release);
        assert!(files.put_push(&push(1, None, "a"), b"a").is_err());
        assert!(files.remove_push(1).is_err());
    }
}
