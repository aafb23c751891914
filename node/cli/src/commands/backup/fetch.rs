//! `shoal backup fetch`: downloads a backup that the cluster saved to another registry.

use std::fs;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use proto::backup::{BackupError, blobs_beside};
use proto::backup_artifact::{STATE_TYPE, read_index, read_manifest};
use proto::backup_file::{BackupFileError, BackupReader};
use proto::bundle::SizedDigest;
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName, Tag};
use serde::Serialize;

use super::copy::{CopiedBlobs, copy_blobs, write_verified};
use crate::CommonArgs;
use crate::atomic_file::write_atomically;
use crate::client::ClientError;
use crate::output::{bytes, pairs, render};
use crate::registry::Registry;

#[derive(Debug, clap::Args)]
pub struct FetchArgs {
    /// Repository with the backups, such as backups/shoal. `--url` names its registry
    #[arg(value_name = "NAME")]
    repository: RepositoryName,
    /// Directory for the backup file and, in `blobs`, for the blobs. Existing blobs are kept
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Tag of the backup: the time at which it was made
    #[arg(long, value_name = "TAG", default_value = "latest")]
    tag: Tag,
    #[command(flatten)]
    options: CommonArgs,
}

#[derive(Serialize)]
struct Fetched {
    file: PathBuf,
    #[serde(flatten)]
    copied: CopiedBlobs,
}

pub(super) fn run(args: &FetchArgs) -> Result<String, ClientError> {
    let FetchArgs { repository, dir, tag, options } = args;
    let registry = Registry::open(&options.connection)?;
    let missing = || ClientError::refused(format!("{repository} has no backup with the tag {tag}"));
    let index = registry.digest_of(repository, &Reference::Tag(tag.clone()))?.ok_or_else(missing)?;
    let invalid = |_| ClientError::refused(format!("{repository}:{tag} is no backup of Shoal"));
    let (mut state, mut blobs) = (Vec::new(), Vec::new());
    for part in read_index(&content(&registry, repository, &index)?).map_err(invalid)? {
        let manifest = content(&registry, repository, &part.digest)?;
        let (kind, layers) = read_manifest(&manifest).map_err(invalid)?;
        if kind == STATE_TYPE { state.extend(layers) } else { blobs.extend(layers) }
    }
    let file = dir.join(format!("{tag}.backup"));
    let failed = |reason| ClientError::from(BackupFileError::Io { path: file.clone(), reason });
    fs::create_dir_all(dir).map_err(failed)?;
    write_atomically(&file, failed, |out| {
        for part in &state {
            write_verified(registry.blob(repository, *part), *part, out, failed)?;
        }
        out.flush().map_err(failed)
    })?;
    let key_option = match BackupReader::open(&file, File::open)?.verify() {
        // Its parts have matched their digests.
        Err(BackupFileError::Content { reason: BackupError::Encrypted, .. }) => " --recovery-key-file FILE",
        verified => verified.map(|_| "")?,
    };
    let copied =
        copy_blobs(&blobs_beside(&file), &blobs, |part: SizedDigest| Ok(registry.blob(repository, part)))?;
    Ok(render(options.output, &Fetched { file: file.clone(), copied }, |_| {
        let file = file.display();
        let summary = format!("{}, {}; {} already there", copied.blobs, bytes(copied.bytes), copied.kept);
        pairs([("backup", file.to_string()), ("blobs copied", summary)])
            + &format!("restore it with: shoal backup restore {file}{key_option} --data-dir DIR\n")
    }))
}

fn content(registry: &Registry, name: &RepositoryName, digest: &Digest) -> Result<Vec<u8>, ClientError> {
    let manifest = registry.manifest(name, digest)?;
    manifest.map(|manifest| manifest.bytes).ok_or_else(|| ClientError::incomplete(digest, "it is missing"))
}
