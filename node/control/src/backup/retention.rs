//! Decides which files of a directory with scheduled backups are deleted, and deletes them.
//!
//! Every backup file in the directory counts, also those that `shoal backup save` wrote there: a blob stays as long as
//! one of them needs it. If one cannot be read, no blob is deleted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::backup::Frame;
use proto::backup_file::BackupReader;
use proto::digest::Digest;
use proto::encrypted_backup::is_encrypted;

use super::names::is_scheduled_name;

/// First bytes of backup files of every version.
const MAGIC: &[u8] = b"shoal-backup ";
/// First characters of the names of files that are still being written. A node that crashes leaves them behind.
pub(super) const UNFINISHED_PREFIX: &str = ".unfinished-";
/// Younger files stay, because another command may be writing a backup that needs them.
const MIN_AGE: Duration = Duration::from_secs(24 * 3600);

/// Returns the scheduled backups that are not among the newest `keep`, the oldest first. `new` was just made and always
/// stays. Backups with later names got them from a wrong time, and count as the oldest.
pub(super) fn expired<'a>(names: impl Iterator<Item = &'a str>, new: &str, keep: usize) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.filter(|name| *name != new && is_scheduled_name(name)).collect();
    names.sort_unstable_by_key(|name| (*name < new, *name));
    names.truncate(names.len().saturating_sub(keep.saturating_sub(1)));
    names
}

/// Returns the names of the files that end as scheduled backups do. Blocks.
pub(super) fn backup_names(dir: &Path) -> io::Result<Vec<String>> {
    let name = |file: &PathBuf| Some(file.file_name()?.to_str()?.strip_suffix(".backup")?.to_owned());
    Ok(files(dir, 1)?.iter().filter_map(name).collect())
}

/// Deletes these backups, and the blobs that no other backup needs. Blocks.
pub(super) fn delete_expired(dir: &Path, expired: &[String]) -> io::Result<()> {
    if expired.is_empty() {
        return Ok(());
    }
    for name in expired {
        match fs::remove_file(dir.join(format!("{name}.backup"))) {
            // It has made room for the new backup.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    let needed = needed_blobs(dir)?;
    for file in [files(&dir.join("blobs"), 3)?, files(dir, 1)?].concat() {
        let is_unneeded = digest_of(&file).is_some_and(|digest| !needed.contains(&digest));
        if (is_unneeded || is_unfinished(&file))
            && fs::metadata(&file)?.modified()?.elapsed().is_ok_and(|age| age > MIN_AGE)
        {
            fs::remove_file(&file)?;
        }
    }
    Ok(())
}

/// Returns whether a file's name marks it as unfinished. If it is also old, a crashed node left it behind.
fn is_unfinished(file: &Path) -> bool {
    file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(UNFINISHED_PREFIX.as_bytes()))
}

/// Returns the blobs that the finished and unfinished backups in a directory need. Fails if a finished backup is
/// damaged.
fn needed_blobs(dir: &Path) -> io::Result<BTreeSet<Digest>> {
    let mut needed = BTreeSet::new();
    for path in files(dir, 1)? {
        let mut start = Vec::new();
        File::open(&path)?.take(MAGIC.len() as u64).read_to_end(&mut start)?;
        // `shoal backup fetch` writes encrypted ones, which fail below.
        if start != MAGIC && !is_encrypted(&start) {
            continue;
        }
        let visit = |frame: &Frame| {
            if let Frame::Blob(blob) = frame {
                needed.extend(blob.digest.parse::<Digest>());
            }
        };
        let read = BackupReader::open(&path, File::open).and_then(|reader| reader.verify_with(visit));
        // All commands that write backups give unfinished ones this ending.
        if path.extension().is_none_or(|extension| extension != "new") {
            read.map_err(io::Error::other)?;
        }
    }
    Ok(needed)
}

/// Returns the files exactly `depth` levels below a directory, if it exists.
fn files(dir: &Path, depth: usize) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        match depth {
            1 if entry.file_type()?.is_file() => found.push(entry.path()),
            2.. if entry.file_type()?.is_dir() => found.extend(files(&entry.path(), depth - 1)?),
            _ => {}
        }
    }
    Ok(found)
}

/// Returns the digest that the path of a blob's file names, see `proto::backup::blob_path`.
fn digest_of(file: &Path) -> Option<Digest> {
    let algorithm = file.parent()?.parent()?.file_name()?.to_str()?;
    format!("{algorithm}:{}", file.file_name()?.to_str()?).parse().ok()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::super::names::backup_name;
    use super::*;
    use proto::backup::{BackupHeader, Encoder, ReferencedBlob, blob_path};
    use proto::digest::Algorithm;

    fn digest(content: &str) -> Digest {
        Digest::of(Algorithm::Sha256, content.as_bytes())
    }

    fn write_backup(path: &Path, blobs: &[&str]) {
        let mut encoder = Encoder::new(&BackupHeader::default());
        for blob in blobs {
            encoder.blob(&ReferencedBlob {
                digest: digest(blob).to_string(),
                size: 1,
                generation: "g".into(),
                pieces_root: "00".into(),
                copies: Vec::new(),
            });
        }
        encoder.end();
        fs::write(path, encoder.take()).expect("a file");
    }

    #[test]
    fn the_oldest_scheduled_backups_expire_but_never_the_new_one() {
        let day = |day: u8| format!("2026-01-0{day}T00-00-00Z");
        let names = [day(2), "mine".to_owned(), day(1), day(3)];
        let expired = |new: u8, keep| expired(names.iter().map(String::as_str), &day(new), keep);
        assert_eq!(expired(3, 1), [day(1), day(2)]);
        assert_eq!(expired(3, 2), [day(1)]);
        assert!(expired(3, 3).is_empty() && expired(3, 9).is_empty());
        // The cluster's time was set back.
        assert_eq!(expired(2, 2), [day(3)]);
        assert_eq!(expired(1, 1), [day(2), day(3)]);
        assert_eq!(format!("{}.backup", backup_name(0)), "1970-01-01T00-00-00Z.backup");
    }

    #[test]
    fn only_blobs_that_no_backup_needs_are_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        let blob = |name: &str| path("blobs").join(blob_path(&digest(name)));
        let left_behind = path(&format!("{UNFINISHED_PREFIX}a.new"));
        let files = ["old", "mine", "new", "recent"].map(|name| (blob(name), name == "recent"));
        for (file, is_recent) in files.into_iter().chain([(left_behind.clone(), false)]) {
            fs::create_dir_all(file.parent().expect("a folder")).expect("created");
            let age = if is_recent { Duration::ZERO } else { 2 * MIN_AGE };
            let file = File::create(file).expect("a file");
            file.set_modified(SystemTime::now() - age).expect("a time");
        }
        write_backup(&path("2026-01-01T00-00-00Z.backup"), &["old", "recent"]);
        write_backup(&path("2026-01-02T00-00-00Z.backup"), &["new"]);
        write_backup(&path("mine"), &["mine"]);
        fs::write(path("notes.txt"), "no backup").expect("written");
        delete_expired(dir.path(), &["2026-01-01T00-00-00Z".to_owned()]).expect("deleted");
        let is_left = ["old", "mine", "new", "recent"].map(|name| blob(name).exists());
        assert_eq!(is_left, [false, true, true, true]);
        assert!(!left_behind.exists());

        // A damaged backup may need any blob.
        fs::write(path("mine"), b"shoal-backup 1\n").expect("written");
        write_backup(&path("2026-01-03T00-00-00Z.backup"), &[]);
        delete_expired(dir.path(), &["2026-01-02T00-00-00Z".to_owned()]).expect_err("a damaged backup");
        fs::write(path("mine"), b"shoal-encrypted-backup 1\n").expect("written");
        delete_expired(dir.path(), &["2026-01-02T00-00-00Z".to_owned()]).expect_err("an encrypted backup");
        assert!(blob("new").exists());
    }
}
