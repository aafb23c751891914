//! Opens the backup that a command names: a file with a directory of blobs, or a backup in a bucket.
//!
//! Encrypted metadata is decrypted into a temporary file, so that all commands read it like any other backup.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use blobs::BlobCopy;
use bytes::Bytes;
use cli::{BucketServerArgs, read_recovery_key, warn};
use cluster_core::format_level;
use control::backup::bucket::{BucketBackupError, StoredBackup, StoredBlobs, list_backups};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::{Bucket, BucketAddress, BucketLogin, Client};
use proto::admin::bucket::BucketLocation;
use proto::backup::{BackupError, blob_path, blobs_beside};
use proto::backup_file::BackupFileError;
use proto::bucket::layout::blob_object;
use proto::bucket::{BucketKind, BucketUrl};
use proto::encrypted_backup::{DecryptError, Decryptor, HEADER_SIZE, RecoveryKey, SavedKey};
use tempfile::TempPath;
use tokio::io::AsyncReadExt as _;
use tokio::sync::OnceCell;

use super::saved_backup;

/// Bytes of a file that are read at once.
const CHUNK_SIZE: usize = 1 << 20;
/// Operators name the server themselves, so it may have any address.
const ALL_NETWORKS: &str = "0.0.0.0/0, ::/0";
/// Maximum number of backups that a message lists.
const MAX_LISTED: usize = 30;
const KEY_ADVICE: &str =
    "give --recovery-key-file, with the key that `shoal backup schedule` or `shoal bucket set` printed";
const TEMPORARY_FILE_ADVICE: &str =
    "the metadata cannot be written to a temporary file: set TMPDIR to a directory with free space";

/// Arguments that open a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct SourceArgs {
    #[command(flatten)]
    server: BucketServerArgs,
    /// File with the recovery key; - is standard input. Backups from a bucket or another registry need it. Others need it
    /// only for the stored secrets
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    /// Backup in the bucket, such as 2026-01-31T02-00-00Z [default: the newest]
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
}

/// Arguments that say where the blobs of a backup file are.
#[derive(Debug, clap::Args)]
pub(super) struct BlobArgs {
    /// Directory with the blobs of a backup file [default: `blobs`, beside the file]
    #[arg(long, value_name = "DIR")]
    pub(super) blobs: Option<PathBuf>,
    /// Read only the metadata of a backup file. After such a restore, the images have to be pushed again
    #[arg(long, conflicts_with = "blobs")]
    pub(super) no_blobs: bool,
}

pub(super) struct BackupSource {
    /// Name of the backup in messages.
    pub(super) name: String,
    pub(super) file: PathBuf,
    /// `None`: the operator has left them out, now or when the backup was saved.
    pub(super) blobs: Option<BlobSource>,
    /// Bucket as the command names it.
    pub(super) location: Option<BucketLocation>,
    /// Keys of the saved cluster's secrets. Empty if the backup lacks them, or no recovery key was given.
    pub(super) keys: Vec<SavedKey>,
    /// Newest backup in the bucket, if that is another one.
    pub(super) later: Option<String>,
    /// Deletes `file` if it is a decrypted copy.
    _decrypted: Option<TempPath>,
}

pub(super) enum BlobSource {
    Directory(PathBuf),
    /// The objects are listed when the first one is read.
    Bucket(Bucket, OnceCell<StoredBlobs>),
}

impl BackupSource {
    /// `source` is the path of a file or the URL of a bucket.
    pub(super) async fn open(source: &Path, blobs: &BlobArgs, args: &SourceArgs) -> Result<Self> {
        let key = args.recovery_key_file.as_deref().map(read_recovery_key).transpose();
        let key = key.map_err(|reason| anyhow!(reason))?;
        match source.to_str().filter(|text| BucketKind::of_url(text).is_some()) {
            Some(_) if blobs.blobs.is_some() || blobs.no_blobs => {
                bail!("a bucket has its own blobs: leave out --blobs and --no-blobs")
            }
            Some(url) => {
                let url: BucketUrl = url.parse()?;
                Self::download(&url, key, args).await.context(url)
            }
            None if args.server != BucketServerArgs::default() || args.backup.is_some() => bail!(
                "{} is no bucket such as s3://acme-backups/shoal: correct it, or leave out the options for buckets",
                source.display()
            ),
            None if source.is_dir() => {
                bail!("{} is a directory: name one of its backup files", source.display())
            }
            None if source.starts_with("http:") || source.starts_with("https:") => {
                bail!("download a backup from another registry first, with `shoal backup fetch`")
            }
            None => Self::open_file(source, key.as_ref(), blobs),
        }
    }

    fn open_file(path: &Path, key: Option<&RecoveryKey>, blobs: &BlobArgs) -> Result<Self> {
        let name = path.display().to_string();
        let (mut decrypted, mut keys) = (None, Vec::new());
        let (head, needs_blobs) = match saved_backup::beginning(path) {
            Err(BackupFileError::Content { reason: BackupError::Encrypted, .. }) => {
                let key = key.with_context(|| format!("{name} is encrypted: {KEY_ADVICE}"))?;
                let file;
                (file, keys) = decrypt_file(path, key).with_context(|| format!("{name} cannot be read"))?;
                saved_backup::beginning(decrypted.insert(file))?
            }
            read => read?,
        };
        check_level(&name, head.level)?;
        if let Some((encrypted, key)) = head.encrypted_keys.as_ref().zip(key) {
            keys = encrypted.decrypt(key).map_err(|reason| {
                anyhow!(
                    "the keys of the stored secrets in {name} cannot be read, because {reason}: give the right key, or \
                     leave out --recovery-key-file for all but these secrets"
                )
            })?;
        }
        let directory = match &blobs.blobs {
            Some(directory) => Some(directory.clone()),
            None if blobs.no_blobs || head.is_without_blobs => None,
            None => {
                let beside = blobs_beside(path);
                if needs_blobs && beside.try_exists().is_ok_and(|exists| !exists) {
                    bail!(
                        "the blobs of {name} are missing, because there is no directory {}: bring it back, or name \
                         their directory with --blobs. `verify` and `restore` take the metadata alone with --no-blobs",
                        beside.display()
                    );
                }
                Some(beside)
            }
        };
        Ok(Self {
            name,
            file: decrypted.as_deref().unwrap_or(path).to_owned(),
            blobs: directory.map(BlobSource::Directory),
            location: None,
            keys,
            later: None,
            _decrypted: decrypted,
        })
    }

    async fn download(url: &BucketUrl, key: Option<RecoveryKey>, args: &SourceArgs) -> Result<Self> {
        let key = key.context(KEY_ADVICE)?;
        let location = args.server.location(url.to_string());
        let address = BucketAddress::of(&location)?;
        let login = if location.machine_role {
            BucketLogin::MachineRole
        } else {
            BucketLogin::from_environment(url.kind())?
        };
        let bucket = Bucket::new(&Client::new(ALL_NETWORKS.parse()?)?, &address, login)?;
        let backups = list_backups(&bucket).await?;
        let backup = choose(&backups, args.backup.as_deref())?;
        warn(&format!("downloading the backup {}, one of {} in the bucket", backup.name, backups.len()));
        let (download, keys) =
            decrypt(&bucket, backup, &key).await.map_err(|error| match error.downcast_ref() {
                Some(BucketBackupError::Decrypt { reason: DecryptError::WrongKey, .. }) => {
                    anyhow!("{error}: give the key that was printed for this bucket and prefix")
                }
                Some(BucketBackupError::Decrypt { .. }) => anyhow!("{error}: {}", choices(&backups)),
                _ => error,
            })?;
        let name = format!("the backup {}", backup.name);
        check_level(&name, saved_backup::beginning(&download)?.0.level)?;
        Ok(Self {
            name,
            file: download.to_path_buf(),
            blobs: Some(BlobSource::Bucket(bucket, OnceCell::new())),
            location: Some(location),
            keys,
            later: backups.last().filter(|newest| *newest != backup).map(|newest| newest.name.clone()),
            _decrypted: Some(download),
        })
    }
}

/// Fails if the backup may have records that this release would misread.
fn check_level(name: &str, level: u32) -> Result<()> {
    let newest = format_level::NEXT;
    if level > newest {
        bail!(
            "{name} has the format level {level}, and this release reads up to {newest}: use the release that wrote \
             it, or a newer one. `shoal --version` prints the level of a program"
        );
    }
    Ok(())
}

/// Returns the backup with this name, or else the newest one.
fn choose<'a>(backups: &'a [StoredBackup], name: Option<&str>) -> Result<&'a StoredBackup> {
    let newest = backups
        .last()
        .context("there are no backups: give the bucket and the prefix that the cluster used")?;
    let Some(name) = name else { return Ok(newest) };
    let backup = backups.iter().find(|backup| backup.name == name);
    backup.with_context(|| format!("there is no backup {name}: {}", choices(backups)))
}

fn choices(backups: &[StoredBackup]) -> String {
    let names: Vec<&str> = backups.iter().rev().take(MAX_LISTED).map(|backup| backup.name.as_str()).collect();
    format!("--backup chooses one of {}", names.join(", "))
}

/// Creates a file that only this user can read.
fn temporary_file() -> Result<(File, TempPath)> {
    Ok(tempfile::NamedTempFile::with_prefix("shoal-").context(TEMPORARY_FILE_ADVICE)?.into_parts())
}

/// Decrypts a backup file into a temporary file. Blocks.
fn decrypt_file(path: &Path, key: &RecoveryKey) -> Result<(TempPath, Vec<SavedKey>)> {
    let failed = |reason| match reason {
        DecryptError::WrongKey => anyhow!("{reason}: give the key that the schedule had at that time"),
        DecryptError::UnsupportedFormat => anyhow!("{reason}: use the release that wrote it"),
        DecryptError::Damaged => anyhow!("{reason}: fetch it again, or take another backup"),
    };
    let encrypted = File::open(path)?;
    let read = |size: usize| {
        let mut piece = Vec::with_capacity(size);
        (&encrypted).take(size as u64).read_to_end(&mut piece).map(|_| piece)
    };
    let mut decryptor = Decryptor::new(key, &read(HEADER_SIZE)?).map_err(failed)?;
    let (mut file, decrypted) = temporary_file()?;
    loop {
        let piece = read(CHUNK_SIZE)?;
        if piece.is_empty() {
            let (rest, keys) = decryptor.finish().map_err(failed)?;
            file.write_all(&rest).context(TEMPORARY_FILE_ADVICE)?;
            return Ok((decrypted, keys));
        }
        file.write_all(&decryptor.push(&piece).map_err(failed)?).context(TEMPORARY_FILE_ADVICE)?;
    }
}

/// Decrypts a backup in a bucket into a temporary file.
async fn decrypt(
    bucket: &Bucket,
    backup: &StoredBackup,
    key: &RecoveryKey,
) -> Result<(TempPath, Vec<SavedKey>)> {
    let (mut file, path) = temporary_file()?;
    let write = |bytes: &[u8]| file.write_all(bytes).map_or_else(ControlFlow::Break, ControlFlow::Continue);
    match backup.decrypt(bucket, key, write).await? {
        ControlFlow::Continue(keys) => Ok((path, keys)),
        ControlFlow::Break(error) => Err(error).context(TEMPORARY_FILE_ADVICE),
    }
}

impl BlobSource {
    /// Streams the bytes of a blob, which are not checked yet. `None`: the source lacks it.
    pub(super) async fn read(
        &self,
        copy: &BlobCopy,
    ) -> io::Result<Option<BoxStream<'static, io::Result<Bytes>>>> {
        match self {
            Self::Directory(dir) => match tokio::fs::File::open(dir.join(blob_path(&copy.digest))).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                file => Ok(Some(read_file(file?))),
            },
            Self::Bucket(bucket, stored) => Ok(stored
                .get_or_try_init(|| StoredBlobs::list(bucket))
                .await
                .map_err(io::Error::other)?
                .size(copy)
                .map(|size| {
                    // One more byte is enough to show that a longer object is wrong.
                    let range = 0..size.min(copy.size.saturating_add(1));
                    bucket
                        .read(&blob_object(&(copy.digest, copy.generation)), range)
                        .map_err(io::Error::other)
                        .boxed()
                })),
        }
    }

    /// Returns the path of a blob's file, or the URL of its object.
    pub(super) fn location(&self, copy: &BlobCopy) -> String {
        match self {
            Self::Directory(dir) => dir.join(blob_path(&copy.digest)).display().to_string(),
            Self::Bucket(bucket, _) => {
                format!("{}/{}", bucket.url(), blob_object(&(copy.digest, copy.generation)))
            }
        }
    }
}

impl std::fmt::Display for BlobSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(dir) => dir.display().fmt(f),
            Self::Bucket(bucket, _) => bucket.url().fmt(f),
        }
    }
}

fn read_file(file: tokio::fs::File) -> BoxStream<'static, io::Result<Bytes>> {
    let pieces = stream::try_unfold(file, |mut file| async move {
        let mut piece = vec![0; CHUNK_SIZE];
        let count = file.read(&mut piece).await?;
        piece.truncate(count);
        Ok((count > 0).then(|| (Bytes::from(piece), file)))
    });
    pieces.boxed()
}
