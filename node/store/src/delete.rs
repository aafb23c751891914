//! Deletes blobs. Their names disappear at once; the job `collection` frees the bytes later.

use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;

use crate::Store;
use crate::error::{RegistryError, Result};
use crate::propose::propose;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobDeletion {
    /// The blob can no longer be read in this repository.
    Deleted,
    /// The repository does not have the blob.
    NotFound,
    /// A manifest of this repository needs the blob.
    InUse,
}

/// Removes a blob from this repository. Other repositories keep it.
#[boxed]
pub async fn delete_blob(store: &Store, repository: &RepositoryId, digest: Digest) -> Result<BlobDeletion> {
    let is_named = {
        let reader = store.metadata.read_local()?;
        // A layer can be pushed after the manifests that name it. Its reference count may not include all of them.
        state::blob::link(&reader, repository, &digest)?.is_some()
            && !state::image::manifests_containing(&reader, repository, &digest, 1)?.is_empty()
    };
    if is_named {
        return Ok(BlobDeletion::InUse);
    }
    let command = Command::UnlinkBlob { repository: repository.clone(), digest };
    match propose(store, command).await? {
        Response::Unlinked => {
            wait_until_applied(store).await;
            Ok(BlobDeletion::Deleted)
        }
        Response::NotFound => Ok(BlobDeletion::NotFound),
        Response::InUse => Ok(BlobDeletion::InUse),
        _ => Err(RegistryError::Unexpected),
    }
}

/// Waits until every node has applied the last deletion, because nodes first read digests from their own state.
#[boxed]
pub async fn wait_until_applied(store: &Store) {
    for cut_off in store.metadata.wait_until_applied().await {
        tracing::warn!(node.id = %cut_off, "a node that cannot be reached may still serve a deleted image");
    }
}
