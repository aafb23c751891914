//! Imports the blobs of a backup into the blob store of a new node, several at once.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, bail};
use blobs::{BlobCopy, BlobError, BlobStore, UploadOwner};
use bytes::Bytes;
use cli::TransferProgress;
use futures::StreamExt as _;
use proto::backup::blob_path;
use proto::digest::Digest;

/// Bytes of a blob that are read at once.
const CHUNK_SIZE: usize = 1 << 20;
/// Blobs that are imported at the same time. Small ones mostly wait for the disk to sync them.
const MAX_CONCURRENT_IMPORTS: usize = 16;

/// Imports blobs from the directory `dir`, each as the generation that its record names. Blobs that the store has
/// already are kept. Returns the blobs that are missing or damaged in `dir`. Without a directory, returns all blobs
/// that the store lacks.
pub(super) async fn import_blobs(
    store: &BlobStore,
    blobs: Vec<BlobCopy>,
    dir: Option<&Path>,
) -> Result<BTreeSet<Digest>> {
    let mut progress = TransferProgress::new(Some(blobs.iter().map(|copy| copy.size).sum()));
    let imports = blobs.into_iter().map(|copy| async move {
        let is_here = store.has_copy(&copy.digest, copy.generation).await?
            || match dir {
                Some(dir) => import_blob(store, &dir.join(blob_path(&copy.digest)), &copy).await?,
                None => false,
            };
        anyhow::Ok((copy, is_here))
    });
    let mut imports = futures::stream::iter(imports).buffer_unordered(MAX_CONCURRENT_IMPORTS);
    let mut missing = BTreeSet::new();
    while let Some(imported) = imports.next().await {
        let (copy, is_here) = imported?;
        progress.add(copy.size);
        if !is_here {
            missing.insert(copy.digest);
        }
    }
    Ok(missing)
}

/// Imports, checks and syncs a file as the copy of a blob. Returns false if the file is missing or has other content.
async fn import_blob(store: &BlobStore, path: &Path, copy: &BlobCopy) -> Result<bool> {
    let file = match tokio::fs::File::open(path).await {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error).with_context(|| format!("{} cannot be read", path.display())),
    };
    let owner = UploadOwner::new("restore", "restore");
    let upload = store.start_upload(owner, copy.digest.algorithm()).await?;
    let parts = futures::stream::try_unfold(file, |mut file| async move {
        let mut part = vec![0; CHUNK_SIZE];
        let count = tokio::io::AsyncReadExt::read(&mut file, &mut part).await?;
        part.truncate(count);
        Ok::<_, std::io::Error>((count > 0).then(|| (Bytes::from(part), file)))
    });
    upload
        .append(Some(0), None, Box::pin(parts))
        .await
        .with_context(|| format!("{} cannot be copied", path.display()))?;
    let staged = match upload.finish(copy.digest).await {
        Ok(staged) => staged,
        Err(BlobError::DigestMismatch { .. }) => {
            upload.cancel();
            return Ok(false);
        }
        Err(error) => return Err(error.into()),
    };
    if (staged.size, staged.pieces_root) != (copy.size, copy.pieces_root) {
        bail!("the blob {} has another size or root hash than the backup states", copy.digest);
    }
    store.adopt(&staged, copy.generation).await?;
    Ok(true)
}
