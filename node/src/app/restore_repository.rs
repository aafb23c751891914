//! `shoal backup restore-repository`: finds the images of one repository in a backup, and has them pushed to a running
//! cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use cli::{TransferProgress, warn};
use cluster_core::key::RepositoryId;
use cluster_core::state::saved_state::SavedRepository;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::backup::{SavedManifest, blob_path};
use tokio::io::AsyncWriteExt as _;

use super::backup_source::{BackupSource, BlobArgs, BlobSource, SourceArgs};
use super::saved_backup::{self, CheckedBackup};

/// Blobs that are downloaded at the same time.
const MAX_CONCURRENT_DOWNLOADS: usize = 8;

/// Arguments of `shoal backup restore-repository`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreRepositoryArgs {
    #[command(flatten)]
    push: cli::RestoreRepository,
    #[command(flatten)]
    source: SourceArgs,
}

/// Runs the command. Blocks.
pub(crate) fn run(RestoreRepositoryArgs { push: args, source }: &RestoreRepositoryArgs) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let blobs = BlobArgs { blobs: args.blobs.clone(), no_blobs: false };
    let source = runtime.block_on(BackupSource::open(&args.file, &blobs, source))?;
    warn(&format!("checking {}", source.name));
    let backup = CheckedBackup::read(&source.file)?;
    if backup.contradictions.count > 0 {
        warn("the backup contradicts itself, so it may lack images: `shoal backup verify` lists the reasons");
    }
    let registry =
        backup.registry.context("the backup does not name its default registry: take another backup")?;
    let mut saved = SavedRepository::new(RepositoryId { registry, name: args.repository.clone() });
    for pair in saved_backup::pairs(&source.file)? {
        let (key, value) = pair?;
        saved.add_pair(key, value);
    }
    let images = saved.manifests()?;
    if images.is_empty() {
        bail!("the backup has no images of {}", args.repository);
    }
    let saved = cli::SavedContents {
        settings: saved.settings()?,
        protected_until_ms: saved.protected_until_ms()?,
        images,
        now_ms: runtime::wall_clock::now_ms(),
    };
    match source
        .blobs
        .as_ref()
        .context("the backup was saved with --no-blobs: give --blobs, a directory that has its blobs")?
    {
        BlobSource::Directory(dir) => Ok(cli::restore_repository(args, dir, &saved)),
        bucket @ BlobSource::Bucket(..) => {
            let advice = "the blobs cannot be downloaded to a temporary directory, which TMPDIR chooses";
            let dir = tempfile::TempDir::with_prefix("shoal-").context(advice)?;
            runtime
                .block_on(download_blobs(bucket, &source.file, &saved.images, dir.path()))
                .context(advice)?;
            Ok(cli::restore_repository(args, dir.path(), &saved))
        }
    }
}

/// Copies the blobs of `images` to `dir`. The push checks them, and names those that are missing or damaged.
async fn download_blobs(
    source: &BlobSource,
    backup: &Path,
    images: &[SavedManifest],
    dir: &Path,
) -> Result<()> {
    let needed: BTreeSet<_> = images.iter().flat_map(|image| &image.blobs).collect();
    let mut blobs = saved_backup::blobs(backup)?;
    blobs.retain(|copy| needed.contains(&copy.digest));
    let mut progress = TransferProgress::new(Some(blobs.iter().map(|copy| copy.size).sum()));
    let downloads = stream::iter(blobs).map(|copy| async move {
        if let Some(mut content) = source.read(&copy).await? {
            let path = dir.join(blob_path(&copy.digest));
            tokio::fs::create_dir_all(path.parent().unwrap_or(dir)).await?;
            let mut file = tokio::fs::File::create(path).await?;
            while let Some(piece) = content.try_next().await? {
                file.write_all(&piece).await?;
            }
            file.flush().await?;
        }
        anyhow::Ok(copy.size)
    });
    let mut downloads = downloads.buffer_unordered(MAX_CONCURRENT_DOWNLOADS);
    while let Some(size) = downloads.try_next().await? {
        progress.add(size);
    }
    Ok(())
}
