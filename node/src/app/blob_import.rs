//! Imports the blobs of a backup into the blob store of a new node, several at once.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use blobs::{BlobCopy, BlobError, BlobStore, UploadOwner};
use cli::TransferProgress;
use futures::StreamExt as _;
use proto::digest::Digest;

use super::backup_source::BlobSource;

/// Blobs that are imported at the same time. Small ones mostly wait for the disk to sync them.
const MAX_CONCURRENT_IMPORTS: usize = 16;

/// Imports blobs from `source`, each as the generation that its record names. Blobs that the store has
/// already are kept. Returns the blobs that are missing or damaged in `source`. Without a source, returns all blobs
/// that the store lacks.
pub(super) async fn import_blobs(
    store: &BlobStore,
    blobs: Vec<BlobCopy>,
    source: Option<&BlobSource>,
) -> Result<BTreeSet<Digest>> {
    let mut progress = TransferProgress::new(Some(blobs.iter().map(|copy| copy.size).sum()));
    let imports = blobs.into_iter().map(|copy| async move {
        let is_here = store.has_copy(&copy.digest, copy.generation).await?
            || match source {
                Some(source) => import_blob(store, source, &copy).await?,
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

/// Imports, checks and syncs the copy of a blob. Returns false if the source lacks it or has other content.
async fn import_blob(store: &BlobStore, source: &BlobSource, copy: &BlobCopy) -> Result<bool> {
    let content =
        source.read(copy).await.with_context(|| format!("{} cannot be read", source.location(copy)))?;
    let Some(content) = content else { return Ok(false) };
    let owner = UploadOwner::new("restore", "restore");
    let upload = store.start_upload(owner, copy.digest.algorithm()).await?;
    let appended = upload.append(Some(0), None, content).await;
    appended.with_context(|| format!("{} cannot be copied", source.location(copy)))?;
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
