//! `shoal backup verify`: checks that a backup could be restored, without restoring it.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use blobs::BlobCopy;
use cli::{Format, TransferProgress, bytes, pairs, render, warn};
use futures::{StreamExt as _, TryStreamExt as _};
use proto::digest::Hasher;
use serde::Serialize;

use super::backup_source::{BackupSource, BlobArgs, BlobSource, SourceArgs};
use super::process::print;
use super::restore::indented_lines;
use super::saved_backup::{self, CheckedBackup, why_without_blobs};

/// Blobs that are read at the same time.
const MAX_CONCURRENT_READS: usize = 8;
/// Number of unreadable blobs after which the command gives up, because the whole source has probably failed.
const MAX_UNREADABLE: usize = 100;

/// Arguments of `shoal backup verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Backup file, or bucket such as `s3://acme-backups/shoal`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    blobs: BlobArgs,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format: table, json or yaml
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    output: Format,
}

#[derive(Debug, Serialize)]
struct Report {
    /// Index of the last log entry that the backup contains.
    index: u64,
    /// Number and size of the blobs that the backup needs.
    blobs: u64,
    blob_bytes: u64,
    /// Whether the blobs were read.
    has_checked_blobs: bool,
    encryption_keys: KeysCheck,
    /// Contradictions in the metadata.
    contradictions: Vec<String>,
    /// Blobs without a file.
    missing: Vec<String>,
    /// Blobs whose file has other content.
    damaged: Vec<String>,
    /// Blobs that could not be read, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreadable: Vec<String>,
}

/// Result for the keys of the stored secrets.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum KeysCheck {
    Valid,
    NotChecked,
    Absent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlobCheck {
    Valid,
    Missing,
    Damaged,
}

impl Verify {
    /// Runs the command. Blocks.
    pub(crate) fn run(self) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let source = runtime.block_on(BackupSource::open(&self.file, &self.blobs, &self.source))?;
        let CheckedBackup { head, counts, contradictions, .. } = CheckedBackup::read(&source.file)?;
        let mut report = Report {
            index: head.index,
            blobs: counts.blobs,
            blob_bytes: counts.blob_bytes,
            has_checked_blobs: source.blobs.is_some(),
            encryption_keys: match head.encrypted_keys {
                _ if !source.keys.is_empty() => KeysCheck::Valid,
                Some(_) => KeysCheck::NotChecked,
                None => KeysCheck::Absent,
            },
            contradictions: saved_backup::describe(&contradictions),
            missing: Vec::new(),
            damaged: Vec::new(),
            unreadable: Vec::new(),
        };
        if let Some(blobs) = &source.blobs {
            runtime.block_on(check_blobs(blobs, saved_backup::blobs(&source.file)?, &mut report))?;
        } else {
            warn(&format!("checking only the metadata, because {}", why_without_blobs(&head)));
        }
        print(&render(self.output, &report, show))?;
        let Report { contradictions, missing, damaged, unreadable, .. } = &report;
        if !contradictions.is_empty() {
            bail!("the backup contradicts itself: take another backup");
        }
        if !unreadable.is_empty() {
            bail!("blobs could not be read: correct the reason, and run the command again");
        }
        match source.blobs {
            _ if missing.is_empty() && damaged.is_empty() => Ok(()),
            _ if head.is_in_home_bucket => bail!(
                "blobs are missing or damaged: `shoal bucket check --read` replaces those that a disk still has"
            ),
            Some(BlobSource::Bucket(..)) => bail!(
                "blobs are missing or damaged: delete the objects of the damaged ones in blobs/, then `shoal job run \
                 backup` copies those again that the cluster still has"
            ),
            _ => {
                bail!("blobs are missing or damaged: `shoal backup save` to the same place copies them again")
            }
        }
    }
}

/// Reads all blobs, and adds the missing, damaged and unreadable ones to the report.
async fn check_blobs(source: &BlobSource, blobs: Vec<BlobCopy>, report: &mut Report) -> Result<()> {
    let mut progress = TransferProgress::new(Some(report.blob_bytes));
    let checks = blobs.into_iter().map(|copy| async move { (copy, check_blob(source, &copy).await) });
    let mut checks = futures::stream::iter(checks).buffer_unordered(MAX_CONCURRENT_READS);
    while let Some((copy, check)) = checks.next().await {
        progress.add(copy.size);
        match check.with_context(|| format!("{} cannot be read", source.location(&copy))) {
            Ok(BlobCheck::Valid) => {}
            Ok(BlobCheck::Missing) => report.missing.push(copy.digest.to_string()),
            Ok(BlobCheck::Damaged) => report.damaged.push(copy.digest.to_string()),
            Err(error) if report.unreadable.len() == MAX_UNREADABLE => return Err(error),
            Err(error) => report.unreadable.push(format!("{error:#}")),
        }
    }
    report.missing.sort();
    report.damaged.sort();
    report.unreadable.sort();
    Ok(())
}

async fn check_blob(source: &BlobSource, copy: &BlobCopy) -> Result<BlobCheck> {
    let Some(mut content) = source.read(copy).await? else { return Ok(BlobCheck::Missing) };
    let mut hasher = Hasher::new(copy.digest.algorithm());
    while let Some(piece) = content.try_next().await? {
        let update = move || {
            hasher.update(&piece);
            hasher
        };
        hasher = tokio::task::spawn_blocking(update).await?;
    }
    Ok(if hasher.finish() == copy.digest { BlobCheck::Valid } else { BlobCheck::Damaged })
}

fn show(report: &Report) -> String {
    let count = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.len().to_string() };
    let of_blobs =
        |list: &[String]| if report.has_checked_blobs { count(list) } else { "not checked".to_owned() };
    let faults = [&report.contradictions, &report.missing, &report.damaged, &report.unreadable];
    let verdict = match (faults.iter().all(|list| list.is_empty()), report.has_checked_blobs) {
        (true, true) => "the backup is whole",
        (true, false) => "the metadata is whole, but it restores no image without its blobs",
        (false, _) => "NOT WHOLE",
    };
    let keys = match report.encryption_keys {
        KeysCheck::Valid => "the recovery key opens them",
        KeysCheck::NotChecked => "not checked: add --recovery-key-file",
        KeysCheck::Absent => "the backup lacks their keys",
    };
    let rows = pairs([
        ("result", verdict.to_owned()),
        ("index", report.index.to_string()),
        ("contradictions", count(&report.contradictions)),
        ("blobs needed", format!("{}, {}", report.blobs, bytes(report.blob_bytes))),
        ("blobs missing", of_blobs(&report.missing)),
        ("blobs damaged", of_blobs(&report.damaged)),
        ("stored secrets", keys.to_owned()),
    ]);
    let labelled = |list: &[String], label: &str| {
        indented_lines(&list.iter().map(|digest| format!("{digest} is {label}")).collect::<Vec<_>>())
    };
    rows + &indented_lines(&report.contradictions)
        + &labelled(&report.missing, "missing")
        + &labelled(&report.damaged, "damaged")
        + &indented_lines(&report.unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::digest::{Algorithm, Digest};
    use proto::identity::NodeId;
    use proto::upload::UploadId;

    #[tokio::test]
    async fn a_file_is_valid_missing_or_damaged() {
        let dir = tempfile::tempdir().expect("a directory");
        let digest = Digest::of(Algorithm::Sha512, b"layer");
        let path = dir.path().join(proto::backup::blob_path(&digest));
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        let generation = UploadId::new(NodeId::new(1).expect("an id"), 1);
        let copy = BlobCopy { digest, size: 5, generation, pieces_root: [0; 32] };
        let source = BlobSource::Directory(dir.path().to_owned());
        let check = async || check_blob(&source, &copy).await.expect("a readable file");
        assert_eq!(check().await, BlobCheck::Missing);
        std::fs::write(&path, "layer").expect("a file");
        assert_eq!(check().await, BlobCheck::Valid);
        std::fs::write(&path, "later").expect("a file");
        assert_eq!(check().await, BlobCheck::Damaged);
    }
}
