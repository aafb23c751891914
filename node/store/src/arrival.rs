//! Makes an image whole when it gets a tag or a protection: activates what is archived, restores what is in the trash,
//! and names what is missing.

use std::time::Duration;

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Author, Command, ImageRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use cluster_core::state::image::{Arriving, Extent, MAX_LEASE_MS, PUSH_HOLDER, gaps, whole};
use futures::future::try_join_all;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::{MAX_MANIFESTS, entry_digests};
use tokio::task::block_in_place;

use crate::attachments::rescan_after_vex_change;
use crate::error::{RefusableResult, Result};
use crate::put_command::{propose_manifest, put_command, put_result};
use crate::stored_manifest::{is_complete, stored_manifest};
use crate::trash::restore_with;
use crate::{BATCH_SIZE, ManifestPut, ManifestRefusal, PutSource, Store, propose_all};

/// Levels of nested indexes and attachments that are brought back from the trash at once.
const MAX_DEPTH: usize = 32;
/// Number of manifests that are restored in parallel. Each may have 4 MiB.
const MAX_CONCURRENT_RESTORES: usize = 8;
/// Minimum time between two renewals by [`lease_for_push`].
const RENEWAL_INTERVAL_MS: u64 = 5 * 60 * 1000;
/// A check for a manifest is answered also without a quorum.
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this node's state shows manifests that [`bring_back`] would bring back.
pub(super) fn has_dormant(store: &Store, repository: &RepositoryId, image: Arriving<'_>) -> Result<bool> {
    let reader = store.metadata.read_local()?;
    Ok(block_in_place(|| gaps(&reader, repository, image, MAX_MANIFESTS))?.has_dormant())
}

/// Activates and restores the parts and attachments of an image. Cancel safe.
pub(super) async fn bring_back(
    store: &Store,
    repository: &RepositoryId,
    image: Arriving<'_>,
    by: &Author,
) -> RefusableResult<(), ManifestRefusal> {
    for _ in 0..MAX_DEPTH {
        let reader = store.metadata.read().await?;
        let gaps = block_in_place(move || gaps(&reader, repository, image, MAX_MANIFESTS))?;
        for batch in gaps.archived.chunks(BATCH_SIZE) {
            let activate = |digest: &Digest| {
                Command::from(ImageCommand::Activate { repository: repository.clone(), digest: *digest })
                    .with_author(by)
            };
            propose_all(&store.metadata, batch.iter().map(activate)).await?;
        }
        if gaps.trashed.is_empty() {
            break;
        }
        for batch in gaps.trashed.chunks(MAX_CONCURRENT_RESTORES) {
            let put = |put| put_part(store, repository, put);
            let restores = batch.iter().map(|part| restore_with(store, repository, part, Some(&[]), by, put));
            if let Some(refusal) = try_join_all(restores).await?.into_iter().find_map(Result::err) {
                return Ok(Err(refusal));
            }
        }
    }
    Ok(Ok(()))
}

/// Stores a manifest from the trash. It gets no tag of its own, so it need not be whole.
async fn put_part(
    store: &Store,
    repository: &RepositoryId,
    put: ManifestPut,
) -> RefusableResult<(), ManifestRefusal> {
    let (by, digest) = (put.by.clone(), put.digest);
    let (subject, kind) = (put.manifest.subject, put.manifest.artifact_type.clone());
    let command = put_command(store, repository, put, PutSource::Trash).await?;
    let response = propose_manifest(store, repository, command, PutSource::Trash, &by).await?;
    let result = put_result(store, repository, &digest, response)?;
    if result.is_ok() {
        rescan_after_vex_change(store, repository, kind.as_deref(), subject).await;
    }
    Ok(result)
}

/// Like the push of a tag, brings back what belongs to a stored image that is active.
#[boxed]
pub async fn make_whole(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
    by: &Author,
) -> RefusableResult<(), ManifestRefusal> {
    let is_archived = state::image::is_archived(&store.metadata.read_local()?, repository, &digest)?;
    let Some(stored) = stored_manifest(store, repository, &digest)?.filter(|_| !is_archived) else {
        return Ok(Ok(()));
    };
    let entries = entry_digests(&stored.parse()?);
    bring_back(store, repository, Arriving { digest, entries: &entries, source: &Source::Push }, by).await
}

/// Returns the parts of an image that cannot be pulled from here: the repository lacks them, or their layers.
#[boxed]
pub async fn missing_parts(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
    let find = |reader: StateReader| block_in_place(|| missing_parts_at(store, &reader, repository, image));
    // The local state may lack the latest pushes, but most images are whole in it already.
    match find(store.metadata.read_local()?)? {
        Some(missing) if missing.is_empty() => Ok(missing),
        _ => Ok(find(store.metadata.read().await?)?.unwrap_or_default()),
    }
}

/// `None`: the image itself is missing. Blocks.
pub fn missing_parts_at(
    store: &Store,
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Option<Vec<Digest>>> {
    let Ok(mut parts) = whole(reader, repository, image, Extent::Parts)? else {
        return Ok(Some(Vec::new()));
    };
    for part in &parts.manifests {
        let found = state::image::image(reader, repository, &part.digest)?;
        // Only what was fetched can lack layers, which its record then calls foreign.
        if found.is_some_and(|found| !found.manifest.foreign_layers.is_empty())
            && !is_complete(store, repository, &part.digest)?
        {
            parts.missing.push(part.digest);
        }
    }
    Ok((!parts.manifests.is_empty()).then_some(parts.missing))
}

/// Keeps a manifest for a client that has found it, and so will not send it. False: it was deleted meanwhile.
#[boxed]
pub async fn lease_for_push(store: &Store, repository: &RepositoryId, digest: Digest) -> Result<bool> {
    let end_ms = state::image::lease_end_ms(&store.metadata.read_local()?, repository, &digest, PUSH_HOLDER)?;
    let is_recent = end_ms + RENEWAL_INTERVAL_MS > store.clock.now_ms() + MAX_LEASE_MS;
    if is_recent || store.edge.is_some() {
        return Ok(true);
    }
    let lease = ImageCommand::Lease {
        repository: repository.clone(),
        digest,
        holder: PUSH_HOLDER,
        duration_ms: MAX_LEASE_MS,
    };
    // Without the lease, the push still restores the manifest from the trash, or is told that it is missing.
    let response = tokio::time::timeout(LEASE_TIMEOUT, store.metadata.propose(lease.into())).await;
    Ok(!matches!(response, Ok(Ok(Response::ImageRefused(ImageRefusal::NotFound)))))
}
