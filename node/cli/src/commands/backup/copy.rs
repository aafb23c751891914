//! Copies blobs from a server to a directory, several at once.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread;

use proto::backup::blob_path;
use proto::backup_file::BackupFileError;
use proto::bundle::SizedDigest;
use proto::digest::Digest;
use serde::Serialize;

use crate::atomic_file::write_atomically;
use crate::bundle_file::{ContentCheck, VerifyingReader};
use crate::client::ClientError;
use crate::progress::TransferProgress;

/// Blobs that are copied at the same time. Small ones mostly wait for the server and for the disk to sync them.
const MAX_CONCURRENT_COPIES: usize = 16;
const CHUNK_SIZE: usize = 1 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct CopiedBlobs {
    pub(super) blobs: u64,
    pub(super) bytes: u64,
    /// Blobs that the directory had already.
    pub(super) kept: u64,
}

/// Result for one blob.
enum CopyResult {
    Copied,
    Kept,
}

/// Copies the blobs that `dir` does not have. `open` starts to download one. If the server cannot send a blob, the
/// others are still copied.
pub(super) fn copy_blobs<R: Read>(
    dir: &Path,
    blobs: &[SizedDigest],
    open: impl Fn(SizedDigest) -> Result<R, ClientError> + Sync,
) -> Result<CopiedBlobs, ClientError> {
    let mut progress = TransferProgress::new(Some(blobs.iter().map(|blob| blob.size).sum()));
    let mut copied = CopiedBlobs::default();
    let mut missing: Option<(u64, Digest, String)> = None;
    let copy = |blob| copy_blob(dir, blob, &open);
    in_parallel(blobs, copy, |blob, result| {
        progress.add(blob.size);
        match result {
            Ok(CopyResult::Copied) => {
                copied.blobs += 1;
                copied.bytes += blob.size;
            }
            Ok(CopyResult::Kept) => copied.kept += 1,
            // The disk is full or broken, so other blobs would fail too.
            Err(error @ ClientError::BackupFile(_)) => return Err(error),
            Err(error) => missing.get_or_insert_with(|| (0, blob.digest, error.to_string())).0 += 1,
        }
        Ok(())
    })?;
    match missing {
        Some((count, example, reason)) => Err(ClientError::refused(format!(
            "{count} blobs could not be copied, for example {example}: {reason}; the metadata is saved"
        ))),
        None => Ok(copied),
    }
}

/// Runs `work` for all blobs, several at once, and passes each result to `collect`. Ends early after an error of
/// `collect`.
pub(super) fn in_parallel<T: Copy + Send + Sync, R: Send>(
    blobs: &[T],
    work: impl Fn(T) -> R + Sync,
    mut collect: impl FnMut(T, R) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    let (next, work) = (&AtomicUsize::new(0), &work);
    let (sender, results) = channel();
    thread::scope(|scope| {
        for _ in 0..MAX_CONCURRENT_COPIES.min(blobs.len()) {
            let sender = sender.clone();
            scope.spawn(move || {
                while let Some(blob) = blobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if sender.send((*blob, work(*blob))).is_err() {
                        break;
                    }
                }
            });
        }
        drop(sender);
        results.into_iter().try_for_each(|(blob, result)| collect(blob, result))
    })
}

fn copy_blob<R: Read>(
    dir: &Path,
    blob: SizedDigest,
    open: impl Fn(SizedDigest) -> Result<R, ClientError>,
) -> Result<CopyResult, ClientError> {
    let path = dir.join(blob_path(&blob.digest));
    let existing = File::open(&path).and_then(|file| VerifyingReader::new(file, blob).check_rest());
    if matches!(existing, Ok(ContentCheck::Valid)) {
        return Ok(CopyResult::Kept);
    }
    let failed = |reason| ClientError::from(BackupFileError::Io { path: path.clone(), reason });
    fs::create_dir_all(path.parent().unwrap_or(dir)).map_err(failed)?;
    let from = open(blob)?;
    write_atomically(&path, failed, |out| write_verified(from, blob, out, failed))?;
    Ok(CopyResult::Copied)
}

/// Writes a blob to a file and checks its digest. `failed` converts errors of writing the file.
pub(super) fn write_verified(
    from: impl Read,
    blob: SizedDigest,
    out: &mut File,
    failed: impl Fn(io::Error) -> ClientError,
) -> Result<(), ClientError> {
    let broken = |problem: &str| ClientError::incomplete(&blob.digest, problem);
    let mut received = VerifyingReader::new(from, blob);
    let written = io::copy(&mut BufReader::with_capacity(CHUNK_SIZE, &mut received), out);
    match (received.check(), written) {
        (Err(error), _) => Err(broken(&error.to_string())),
        (Ok(_), Err(error)) => Err(failed(error)),
        (Ok(ContentCheck::Valid), Ok(_)) => Ok(()),
        (Ok(_), Ok(_)) => Err(broken("received bytes do not match the digest")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::digest::Algorithm;

    fn blob(content: &[u8]) -> SizedDigest {
        SizedDigest { digest: Digest::of(Algorithm::Sha256, content), size: content.len() as u64 }
    }

    #[test]
    fn all_blobs_are_copied_and_a_second_copy_keeps_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let contents: Vec<Vec<u8>> = (0..100_u8).map(|size| vec![size; usize::from(size)]).collect();
        let blobs: Vec<SizedDigest> = contents.iter().map(|content| blob(content)).collect();
        let open = |part: SizedDigest| Ok(&contents[usize::try_from(part.size).expect("small")][..]);
        let copied = copy_blobs(dir.path(), &blobs, open).expect("copied");
        assert_eq!(copied, CopiedBlobs { blobs: 100, bytes: 4950, kept: 0 });
        fs::write(dir.path().join(blob_path(&blobs[7].digest)), "damaged").expect("written");
        let copied = copy_blobs(dir.path(), &blobs, open).expect("copied");
        assert_eq!(copied, CopiedBlobs { blobs: 1, bytes: 7, kept: 99 });
    }

    #[test]
    fn a_wrong_blob_is_named_and_the_others_are_copied() {
        let dir = tempfile::tempdir().expect("a directory");
        let blobs = [blob(b"right"), blob(b"other")];
        let error = copy_blobs(dir.path(), &blobs, |_| Ok(&b"right"[..])).expect_err("a wrong blob");
        assert!(error.to_string().contains(&blobs[1].digest.to_string()), "{error}");
        assert!(dir.path().join(blob_path(&blobs[0].digest)).exists());
        assert!(!dir.path().join(blob_path(&blobs[1].digest)).exists());
    }
}
