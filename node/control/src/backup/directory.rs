//! Scheduled backups in a directory: a file `<time>.backup` for each, and `blobs/` with the blobs of all.

use std::path::{Path, PathBuf};
use std::{fs, io};

use blobs::{BlobCopy, BlobError, Reader};
use proto::admin::backup::LastBackup;
use proto::backup::blob_path;
use store::RegistryError;
use tempfile::TempPath;
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::task::spawn_blocking;

use super::retention::UNFINISHED_PREFIX;
use super::state_export::StateExport;
use crate::job_run::error::JobError;

/// Bytes that are written at once.
const CHUNK_SIZE: usize = 1 << 20;

/// Unfinished backup in a directory of this node. `finish` gives it its name.
pub(super) struct BackupDirectory {
    path: PathBuf,
    /// File with the metadata.
    state: TempPath,
}

/// Fails if the directory does not exist or lacks the last backup: then a volume is probably not mounted, and the backup
/// would fill another disk.
pub(super) async fn check_mounted(path: &Path, last: Option<&LastBackup>) -> Result<(), JobError> {
    if !tokio::fs::metadata(path).await.is_ok_and(|found| found.is_dir()) {
        return Err(JobError::NoBackupDirectory(path.to_owned()));
    }
    if let Some(last) = last.map(|last| backup_file(path, &last.name))
        && tokio::fs::metadata(&last).await.is_err()
    {
        return Err(JobError::LastBackupMissing(last));
    }
    Ok(())
}

impl BackupDirectory {
    /// Writes the metadata.
    pub(super) async fn start(path: PathBuf, mut export: StateExport) -> Result<Self, JobError> {
        let (mut file, state) = create_unfinished(&path, &path).await?;
        loop {
            let (rest, part) = export.next_part(CHUNK_SIZE).await?;
            if part.is_empty() {
                break;
            }
            export = rest;
            file.write_all(&part).await.map_err(failed(&path))?;
        }
        sync(file).await.map_err(failed(&path))?;
        Ok(Self { path, state })
    }

    /// Returns whether the directory has the blob. Does not check its content: `shoal backup verify` does.
    pub(super) async fn has_blob(&self, copy: &BlobCopy) -> bool {
        let found = tokio::fs::metadata(self.blob_file(copy)).await;
        found.is_ok_and(|found| found.is_file() && found.len() == copy.size)
    }

    fn blob_file(&self, copy: &BlobCopy) -> PathBuf {
        self.path.join("blobs").join(blob_path(&copy.digest))
    }

    /// Copies a blob. Its file appears when it is complete and synced.
    pub(super) async fn put_blob(&self, blob: &Reader) -> Result<(), JobError> {
        let path = self.blob_file(blob.copy());
        let (mut file, unfinished) =
            create_unfinished(path.parent().unwrap_or(&self.path), &self.path).await?;
        let mut offset = 0;
        while offset < blob.size() {
            let bytes = blob.read(offset, CHUNK_SIZE).await.map_err(RegistryError::from)?;
            if bytes.is_empty() {
                return Err(RegistryError::from(BlobError::Damaged).into());
            }
            file.write_all(&bytes).await.map_err(failed(&self.path))?;
            offset += bytes.len() as u64;
        }
        sync(file).await.map_err(failed(&self.path))?;
        let renamed = spawn_blocking(move || unfinished.persist(path)).await;
        let renamed = renamed.map_err(|_| RegistryError::Unexpected)?;
        renamed.map_err(|refused| failed(&self.path)(refused.error))
    }

    /// Gives the backup its name, after all blobs.
    pub(super) async fn finish(self, name: &str) -> Result<(), JobError> {
        let Self { path, state } = self;
        let file = backup_file(&path, name);
        let finish = move || publish(&path, state, &file).map_err(failed(&path));
        spawn_blocking(finish).await.map_err(|_| RegistryError::Unexpected)?
    }
}

pub(super) fn backup_file(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.backup"))
}

/// Creates a file in `folder` that is deleted unless it gets its final name. Each has a name of its own, because a node
/// that was cut off from the cluster may still write the same blob. Errors name `dir`, the backup directory.
async fn create_unfinished(folder: &Path, dir: &Path) -> Result<(File, TempPath), JobError> {
    let folder = folder.to_owned();
    let create = move || {
        fs::create_dir_all(&folder)?;
        tempfile::Builder::new().prefix(UNFINISHED_PREFIX).suffix(".new").tempfile_in(&folder)
    };
    let created = spawn_blocking(create).await.map_err(|_| RegistryError::Unexpected)?;
    let (file, path) = created.map_err(failed(dir))?.into_parts();
    Ok((file.into(), path))
}

/// Writes everything to disk. The call of `flush` returns errors that `sync_all` would hide.
async fn sync(mut file: File) -> io::Result<()> {
    file.flush().await?;
    file.sync_all().await
}

/// Renames the file with the metadata, once the names of all blobs are durable. Blocks.
fn publish(dir: &Path, state: TempPath, file: &Path) -> io::Result<()> {
    let dir = fs::File::open(dir)?;
    rustix::fs::syncfs(&dir)?;
    state.persist(file)?;
    dir.sync_all()
}

pub(super) fn failed(path: &Path) -> impl Fn(io::Error) -> JobError {
    move |source| JobError::BackupFile { path: path.to_owned(), source }
}
