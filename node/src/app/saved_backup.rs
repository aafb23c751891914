//! Reads backup files for the commands that work without a running node: checks a whole file, and returns its blobs and
//! its key-value pairs. All functions block.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result};
use blobs::BlobCopy;
use cluster::StorageError;
use cluster_core::state::migration::{self, blob_in_bucket};
use cluster_core::state::saved_state::{Contradictions, SavedStateCheck, default_registry};
use cluster_core::view::Pair;
use proto::backup::{BackupError, BackupHeader, Frame, ReferencedBlob};
use proto::backup_file::{BackupCounts, BackupFileError, BackupReader};
use proto::digest::Digest;
use proto::identity::RegistryId;

/// Content of a complete and undamaged backup file.
pub(super) struct CheckedBackup {
    pub(super) head: BackupHeader,
    pub(super) counts: BackupCounts,
    pub(super) contradictions: Contradictions,
    /// Default registry of the saved cluster.
    pub(super) registry: Option<RegistryId>,
    /// Blobs that the saved cluster had in the bucket that was their home.
    pub(super) in_bucket: BTreeSet<Digest>,
    /// Copies of these blobs that its disks kept.
    pub(super) disk_copies: u32,
}

impl CheckedBackup {
    /// Reads the whole file.
    pub(super) fn read(file: &Path) -> Result<Self, BackupFileError> {
        let (mut check, mut registry, mut in_bucket) = (SavedStateCheck::default(), None, BTreeSet::new());
        let mut disk_copies = 0;
        let (head, counts) = BackupReader::open(file, File::open)?.verify_with(|frame| match frame {
            Frame::Head(_) => {}
            // A blob with an invalid digest is skipped, so the check reports that the backup's list of blobs lacks it.
            Frame::Blob(blob) => {
                if let Ok(digest) = blob.digest.parse() {
                    check.add_listed_blob(digest);
                }
            }
            Frame::Pair(key, value) => {
                check.add_pair(key, value);
                in_bucket.extend(blob_in_bucket(key, value));
                disk_copies = migration::disk_copies(key, value).unwrap_or(disk_copies);
                registry = registry.take().or_else(|| default_registry(key, value));
            }
        })?;
        Ok(Self { head, counts, contradictions: check.finish(), registry, in_bucket, disk_copies })
    }
}

/// Returns the header of a backup, and whether it needs any blob. Neither is verified yet.
pub(super) fn beginning(file: &Path) -> Result<(BackupHeader, bool), BackupFileError> {
    let mut reader = BackupReader::open(file, File::open)?;
    let Some(Frame::Head(head)) = reader.next_frame()? else {
        return Err(BackupFileError::Content { path: file.to_owned(), reason: BackupError::Truncated });
    };
    // A later level may have other frames. The check of the whole file reports damage.
    Ok((head, matches!(reader.next_frame(), Ok(Some(Frame::Blob(_))))))
}

/// Says why a command does not read the blobs of a backup file.
pub(super) fn why_without_blobs(head: &BackupHeader) -> &'static str {
    if head.is_without_blobs { "the backup was saved with --no-blobs" } else { "--no-blobs was given" }
}

/// Describes contradictions, with one text for each. The last one counts those that are left out.
pub(super) fn describe(contradictions: &Contradictions) -> Vec<String> {
    let Contradictions { count, examples } = contradictions;
    let more = count - examples.len();
    examples.iter().cloned().chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// Returns the blobs that a verified backup needs.
pub(super) fn blobs(file: &Path) -> Result<Vec<BlobCopy>> {
    let (mut reader, mut blobs) = (BackupReader::open(file, File::open)?, Vec::new());
    // All blobs come before the first pair.
    while let Some(frame @ (Frame::Head(_) | Frame::Blob(_))) = reader.next_frame()? {
        if let Frame::Blob(blob) = frame {
            blobs.push(parse_blob(&blob)?);
        }
    }
    Ok(blobs)
}

fn parse_blob(blob: &ReferencedBlob) -> Result<BlobCopy> {
    let root: Option<Vec<u8>> = (0..blob.pieces_root.len() / 2)
        .map(|at| u8::from_str_radix(blob.pieces_root.get(2 * at..2 * at + 2)?, 16).ok())
        .collect();
    Ok(BlobCopy {
        digest: blob.digest.parse().context("the backup has an invalid digest of a blob")?,
        size: blob.size,
        generation: blob.generation.parse().context("the backup has an invalid generation of a blob")?,
        pieces_root: root
            .and_then(|root| root.try_into().ok())
            .context("the backup has an invalid root hash of a blob")?,
    })
}

/// Iterates over the keys and values of a verified backup. Returns an error if the file was changed since then.
pub(super) fn pairs(
    file: &Path,
) -> Result<impl Iterator<Item = Result<Pair, StorageError>> + Send + use<>, BackupFileError> {
    let mut reader = BackupReader::open(file, File::open)?;
    Ok(std::iter::from_fn(move || {
        loop {
            match reader.next_frame() {
                Ok(Some(Frame::Pair(key, value))) => return Some(Ok((key, value))),
                Ok(Some(_)) => {}
                Ok(None) => return None,
                Err(error) => return Some(Err(StorageError::Unusable { source: Box::new(error) })),
            }
        }
    }))
}
