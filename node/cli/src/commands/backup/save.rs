//! `shoal backup save`: writes the cluster's metadata to a file, and its blobs to a directory.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use proto::admin::backup::{RecoveryKeyRequest, RecoveryKeyResponse};
use proto::backup::{Frame, blobs_beside, is_scheduled_name};
use proto::backup_file::{BackupFileError, BackupReader};
use proto::bundle::SizedDigest;
use proto::digest::Digest;

use super::copy::{CopiedBlobs, copy_blobs};
use super::schedule::describe_key;
use super::summary::Summary;
use crate::CommonArgs;
use crate::atomic_file::{replace, write_atomically};
use crate::client::{Client, ClientError};
use crate::output::{Format, print, printable, warn};
use crate::progress::TransferProgress;

/// Start of the name of a backup that is to replace another one, until its blobs are saved.
const INCOMPLETE_PREFIX: &str = "incomplete-";

#[derive(Debug, clap::Args)]
pub struct SaveArgs {
    /// The backup file. It appears only when it is complete
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Directory for the blobs. Blobs that it already has are checked and kept [default: `blobs`, beside the file]
    #[arg(long, value_name = "DIR")]
    blobs: Option<PathBuf>,
    /// Save only the metadata. Such a backup restores no image
    #[arg(long, conflicts_with = "blobs")]
    no_blobs: bool,
    /// Replace a lost or leaked recovery key of the saved backups, and print the new one
    #[arg(long)]
    new_recovery_key: bool,
    #[command(flatten)]
    options: CommonArgs,
}

pub(super) fn run(args: &SaveArgs) -> Result<String, ClientError> {
    let SaveArgs { file, options, .. } = args;
    let blobs = (!args.no_blobs).then(|| args.blobs.clone().unwrap_or_else(|| blobs_beside(file)));
    if let Some(schedule) = blobs.as_deref().and_then(|blobs| other_schedule(file, blobs)) {
        return Err(ClientError::refused(format!(
            "the scheduled backups in {0} would delete the blobs that only this backup needs: save the file in {0}, or \
             give --blobs a directory of its own",
            schedule.display()
        )));
    }
    // This comes before the key is made, which nobody keeps from a command that has failed.
    if let Some(directory) = file.parent().filter(|parent| *parent != Path::new("") && !parent.is_dir()) {
        return Err(ClientError::refused(format!(
            "there is no directory {}: create it first",
            directory.display()
        )));
    }
    let client = options.client()?;
    let RecoveryKeyResponse { mut recovery_key, notes } = prepare_key(&client, args.new_recovery_key)?;
    notes.iter().for_each(|note| warn(&printable(note)));
    // The key is shown only once, and the backup may fail or be interrupted.
    if let Some(key) = recovery_key.take_if(|_| matches!(options.output, Format::Table)) {
        print(&format!("{}\n", describe_key(&key).trim_start()));
    }
    let mut summary = save(&client, file, blobs.as_deref(), options.output)
        .inspect_err(|_| recovery_key.iter().for_each(|key| warn(describe_key(key).trim())))?;
    if !summary.has_encryption_keys {
        warn(
            "until all nodes are upgraded, the backup lacks the keys of stored secrets: also save a node's secrets.keys",
        );
    }
    summary.recovery_key = recovery_key;
    Ok(summary.render(options.output))
}

fn prepare_key(client: &Client, new_recovery_key: bool) -> Result<RecoveryKeyResponse, ClientError> {
    let (path, request) = ("backup/recovery-key", RecoveryKeyRequest { new_recovery_key });
    if new_recovery_key {
        return client.post(path, &request);
    }
    // The backup before an upgrade may go to a node that lacks the route.
    Ok(client.post_if_found(path, &request)?.unwrap_or_default())
}

fn save(client: &Client, file: &Path, blobs: Option<&Path>, output: Format) -> Result<Summary, ClientError> {
    let Some(name) = file.file_name().filter(|_| blobs.is_some() && file.exists()) else {
        return save_to(client, file, blobs, output);
    };
    // The earlier backup stays until the new one has all its blobs.
    let new = file.with_file_name(format!("{INCOMPLETE_PREFIX}{}", name.display()));
    let summary = save_to(client, &new, blobs, output).inspect_err(|_| {
        let metadata =
            if new.exists() { format!(", and {} lacks blobs", new.display()) } else { String::new() };
        warn(&format!("{} is still the earlier backup{metadata}", file.display()));
    })?;
    let failed = |reason| BackupFileError::Io { path: file.to_owned(), reason };
    replace(&new, file).map_err(failed)?;
    Ok(summary)
}

fn save_to(
    client: &Client,
    file: &Path,
    blobs: Option<&Path>,
    output: Format,
) -> Result<Summary, ClientError> {
    let mut response = client.stream(if blobs.is_some() { "backup" } else { "backup?no_blobs=true" })?;
    let failed = |reason| ClientError::from(BackupFileError::Io { path: file.to_owned(), reason });
    write_atomically(file, failed, |out| {
        let progress = TransferProgress::new(None);
        let mut copying = Tee { input: &mut response, out, failure: None, progress };
        let mut reader = BackupReader::new(&mut copying, file);
        // Parse the stream while writing it, so that only a complete backup gets its final name.
        let read = loop {
            match reader.next_frame() {
                Ok(Some(_)) => {}
                end => break end.map(drop),
            }
        };
        drop(reader);
        match copying.failure {
            Some(source) => Err(failed(source)),
            None => Ok(read?),
        }
    })?;
    let copied = blobs.map(|dir| save_blobs(client, file, dir)).transpose();
    let mut summary = Summary::read(file)?;
    // The metadata is saved even if blobs are missing.
    summary.copied = copied.inspect_err(|_| _ = print(&summary.render(output)))?;
    Ok(summary)
}

/// Returns the directory of the scheduled backups that own `blobs`, unless `file` is in it. They keep only the blobs of
/// the files there.
fn other_schedule(file: &Path, blobs: &Path) -> Option<PathBuf> {
    let blobs = blobs.canonicalize().ok().filter(|blobs| blobs.ends_with("blobs"))?;
    let (directory, beside) = (blobs.parent()?, file.with_file_name(".").canonicalize().ok()?);
    let is_scheduled = |entry: std::fs::DirEntry| {
        entry
            .file_name()
            .to_str()
            .and_then(|name| name.strip_suffix(".backup"))
            .is_some_and(is_scheduled_name)
    };
    (directory != beside && directory.read_dir().ok()?.flatten().any(is_scheduled))
        .then(|| directory.to_owned())
}

/// Reader that also writes everything it reads to a file.
struct Tee<'a, R> {
    input: R,
    out: &'a mut File,
    failure: Option<io::Error>,
    progress: TransferProgress,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        if let Err(error) = self.out.write_all(&buffer[..count]) {
            let kind = error.kind();
            self.failure = Some(error);
            return Err(kind.into());
        }
        self.progress.add(count as u64);
        Ok(count)
    }
}

/// Copies the blobs that the backup needs and `dir` does not have.
fn save_blobs(client: &Client, file: &Path, dir: &Path) -> Result<CopiedBlobs, ClientError> {
    let (mut reader, mut blobs) = (BackupReader::open(file, File::open)?, Vec::new());
    while let Some(frame) = reader.next_frame()? {
        let Frame::Blob(blob) = frame else { continue };
        let digest: Result<Digest, _> = blob.digest.parse();
        let digest = digest.map_err(|_| ClientError::incomplete(&blob.digest, "invalid digest"))?;
        blobs.push(SizedDigest { digest, size: blob.size });
    }
    copy_blobs(dir, &blobs, |blob| client.stream(&format!("backup/blobs/{}", blob.digest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_beside_the_scheduled_ones_may_share_their_blobs() {
        let (scheduled, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (blobs, elsewhere) = (scheduled.path().join("blobs"), other.path().join("monday.backup"));
        std::fs::create_dir(&blobs).unwrap();
        assert_eq!(other_schedule(&elsewhere, &blobs), None);
        std::fs::write(scheduled.path().join("2027-01-08T00-00-00Z.backup"), "").unwrap();
        assert!(other_schedule(&elsewhere, &blobs).is_some());
        assert_eq!(other_schedule(&scheduled.path().join("monday.backup"), &blobs), None);
    }
}
