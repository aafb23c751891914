//! Reads manifests and blobs from the outbox, for callers that may read the repository.
//!
//! Blobs are read from here even if the cluster has them by now: the connection may break again before the whole image
//! is delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use blobs::BlobCopy;
use cluster::Metadata;
use cluster_core::key::RepositoryId;
use cluster_core::record::{BlobRecord, Copies};
use cluster_core::state;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::name::{Reference, Tag};

use super::Outbox;
use super::push::QueuedPush;
use crate::Store;
use crate::error::{OutboxError, Result};
use crate::pull::FoundManifest;

/// Like [`Outbox::find_push`], for any node. `None` if the node has no outbox.
pub fn queued_push(
    store: &Store,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<QueuedPush>> {
    let Some(outbox) = &store.outbox else { return Ok(None) };
    outbox.find_push(&store.metadata, repository, reference)
}

/// Returns the tags that name a push in the outbox, sorted.
pub(crate) fn queued_tags(store: &Store, repository: &RepositoryId) -> Result<Vec<Tag>> {
    let Some(outbox) = &store.outbox else { return Ok(Vec::new()) };
    let tag_of = |push: &QueuedPush| match &push.reference {
        Reference::Tag(tag) if push.repository == *repository => Some(tag.clone()),
        _ => None,
    };
    let (pushed, mut tags) = (BTreeSet::from_iter(outbox.index().waiting().filter_map(tag_of)), Vec::new());
    for tag in pushed {
        let push = outbox.find_push(&store.metadata, repository, &Reference::Tag(tag.clone()))?;
        tags.extend(push.map(|_| tag));
    }
    Ok(tags)
}

/// Whether only this site has the blob in this repository, by this edge's state.
pub fn is_blob_local_only(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    let is_held = store.outbox.as_ref().is_some_and(|outbox| outbox.blob(repository, digest).is_some());
    Ok(is_held && state::blob::link(&store.metadata.read_local()?, repository, digest)?.is_none())
}

impl Outbox {
    /// Returns the push to which `reference` points at this site. `None`: it points to the same manifest as in the
    /// cluster.
    pub(crate) fn find_push(
        &self,
        metadata: &Metadata,
        repository: &RepositoryId,
        reference: &Reference,
    ) -> Result<Option<QueuedPush>> {
        let reader = metadata.read_local()?;
        let index = self.index();
        let push = match reference {
            Reference::Tag(tag) => {
                let current = state::tag::tag(&reader, repository, tag)?.map(|record| record.digest);
                index.push_of_tag(repository, tag, current).filter(|push| Some(push.digest) != current)
            }
            Reference::Digest(digest) => {
                let is_it = |push: &&QueuedPush| push.digest == *digest && push.repository == *repository;
                // Also a push that is set aside: this is the only way to get its image back.
                let push = index.pushes.values().find(is_it);
                let is_known =
                    push.is_some() && state::manifest::manifest(&reader, repository, digest)?.is_some();
                push.filter(|_| !is_known)
            }
        };
        Ok(push.cloned())
    }

    /// Returns the manifest of [`Self::find_push`] with its bytes.
    pub(crate) async fn read_manifest(
        &self,
        metadata: &Metadata,
        repository: &RepositoryId,
        reference: &Reference,
    ) -> Result<Option<(FoundManifest, Vec<u8>)>> {
        let Some(push) = self.find_push(metadata, repository, reference)? else {
            return Ok(None);
        };
        match self.content(&push).await {
            // The push was just delivered.
            Err(OutboxError::Io(error)) if error.kind() == ErrorKind::NotFound => Ok(None),
            content => Ok(Some(((&push).into(), content?))),
        }
    }

    /// Returns the blob if it was pushed to this repository on this edge, whose id is `node`.
    pub(crate) fn find_blob(
        &self,
        node: NodeId,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Option<(BlobCopy, BlobRecord)> {
        let copy = self.blob(repository, digest)?;
        let record = BlobRecord {
            size: copy.size,
            generation: copy.generation,
            pieces_root: copy.pieces_root,
            links: 1,
            // No lease applies: the outbox keeps the blob while a push needs it, and otherwise for a day.
            lease_until_ms: u64::MAX,
            created_ms: 0,
            copies: Copies::on([node]),
            regions: BTreeMap::new(),
            region_loss_links: 0,
        };
        Some((copy, record))
    }
}

impl From<&QueuedPush> for FoundManifest {
    fn from(push: &QueuedPush) -> Self {
        Self {
            digest: push.digest,
            media_type: push.media_type.clone(),
            size: push.size,
            pushed_ms: push.pushed_ms,
        }
    }
}
