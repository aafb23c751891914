//! Opens the backup that a command names: a file with a directory of blobs, or a backup in a bucket.
//!
//! The metadata from a bucket is decrypted into a temporary file, so that all commands read it like any other backup.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use blobs::BlobCopy;
use bytes::Bytes;
use cli::{BucketServerArgs, read_recovery_key, warn};
use control::backup::bucket::{BucketBackupError, StoredBackup, StoredBlobs, list_backups};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::{Bucket, BucketAddress, BucketLogin, Client};
use proto::admin::bucket::BucketLocation;
use proto::backup::blob_path;
use proto::bucket::layout::blob_object;
use proto::bucket::{BucketKind, BucketUrl};
use proto::encrypted_backup::{DecryptError, RecoveryKey, SavedKey};
use tempfile::TempPath;
use tokio::io::AsyncReadExt as _;
use tokio::sync::OnceCell;

/// Bytes of a file that are read at once.
const CHUNK_SIZE: usize = 1 << 20;
/// Operators name the server themselves, so it may have any address.
const ALL_NETWORKS: &str = "0.0.0.0/0, ::/0";
/// Maximum number of backups that a message lists.
const MAX_LISTED: usize = 30;

/// Arguments for a backup in a bucket.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct BucketArgs {
    #[command(flatten)]
    server: BucketServerArgs,
    /// File with the recovery key of the bucket; - is standard input
    #[arg(long, value_name = "FILE")]
    recovery_key_file: Option<PathBuf>,
    /// Backup in the bucket, such as 2026-01-31T02-00-00Z [default: the newest]
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
}

pub(super) struct BackupSource {
    /// Name of the backup in messages.
    pub(super) name: String,
    pub(super) file: PathBuf,
    pub(super) blobs: Option<BlobSource>,
    /// Bucket as the command names it.
    pub(super) location: Option<BucketLocation>,
    /// Keys of the saved cluster's secrets. Only backups in a bucket have them.
    pub(super) keys: Vec<SavedKey>,
    /// Newest backup in the bucket, if that is another one.
    pub(super) later: Option<String>,
    /// Deletes `file` if it was downloaded.
    _download: Option<TempPath>,
}

pub(super) enum BlobSource {
    Directory(PathBuf),
    /// The objects are listed when the first one is read.
    Bucket(Bucket, OnceCell<StoredBlobs>),
}

impl BackupSource {
    /// `source` is the path of a file or the URL of a bucket. `blobs` is the directory that belongs to a file.
    pub(super) async fn open(source: &Path, blobs: Option<&Path>, args: &BucketArgs) -> Result<Self> {
        match source.to_str().filter(|text| BucketKind::of_url(text).is_some()) {
            Some(_) if blobs.is_some() => bail!("a bucket has its own blobs: leave out --blobs"),
            Some(url) => {
                let url: BucketUrl = url.parse()?;
                Self::download(&url, args).await.context(url)
            }
            None if *args != BucketArgs::default() => bail!(
                "{} is no bucket such as s3://acme-backups/shoal: correct it, or leave out the options for buckets",
                source.display()
            ),
            None => Ok(Self {
                name: source.display().to_string(),
                file: source.to_owned(),
                blobs: blobs.map(|dir| BlobSource::Directory(dir.to_owned())),
                location: None,
                keys: Vec::new(),
                later: None,
                _download: None,
            }),
        }
    }

    async fn download(url: &BucketUrl, args: &BucketArgs) -> Result<Self> {
        let key_file = args.recovery_key_file.as_deref();
        let key_file = key_file
            .context("give --recovery-key-file, with the key that `shoal backup schedule` or `shoal bucket set` printed")?;
        let key = read_recovery_key(key_file).map_err(|reason| anyhow!(reason))?;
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
        Ok(Self {
            name: format!("the backup {}", backup.name),
            file: download.to_path_buf(),
            blobs: Some(BlobSource::Bucket(bucket, OnceCell::new())),
            location: Some(location),
            keys,
            later: backups.last().filter(|newest| *newest != backup).map(|newest| newest.name.clone()),
            _download: Some(download),
        })
    }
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

/// Decrypts a backup into a temporary file that only this user can read.
async fn decrypt(
    bucket: &Bucket,
    backup: &StoredBackup,
    key: &RecoveryKey,
) -> Result<(TempPath, Vec<SavedKey>)> {
    let advice =
        "the metadata cannot be written to a temporary file: set TMPDIR to a directory with free space";
    let (mut file, path): (File, _) =
        tempfile::NamedTempFile::with_prefix("shoal-").context(advice)?.into_parts();
    let write = |bytes: &[u8]| file.write_all(bytes).map_or_else(ControlFlow::Break, ControlFlow::Continue);
    match backup.decrypt(bucket, key, write).await? {
        ControlFlow::Continue(keys) => Ok((path, keys)),
        ControlFlow::Break(error) => Err(error).context(advice),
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
