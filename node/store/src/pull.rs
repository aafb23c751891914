//! Reads manifests and blobs, and lists repositories and referrers.

use blobs::{BlobCopy, BlobError, Reader};
use cluster::{StateReader, StorageError};
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{BlobRecord, ReferrerRecord};
use cluster_core::state::{self, Page, StateError};
use copies::service::CopyError;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::{Reference, RepositoryName};

use crate::Store;
use crate::error::{RegistryError, Result};
use crate::propose::propose;
use crate::safety::may_skip_blob;

/// Bytes that are read from a blob at a time.
const CHUNK_SIZE: usize = 1 << 20;

#[derive(Clone, Debug)]
pub struct FoundManifest {
    pub digest: Digest,
    /// Media type with which the manifest was pushed.
    pub media_type: String,
    /// Size in bytes.
    pub size: u64,
    /// Time of the tag's last push or, for a lookup by digest, of the manifest's first push.
    pub pushed_ms: u64,
}

pub type ReferrerRow = (Digest, ReferrerRecord);

/// Minimum time between two renewals of a lease on a blob that no manifest needs. An urgent garbage collection, which
/// frees blobs before their leases end, waits longer than this, so it notices the renewals of a running push.
const RENEWAL_INTERVAL_MS: u64 = 5000;

/// Returns the manifest to which `reference` points. Tags are read linearizably.
#[boxed]
pub async fn find_manifest(
    store: &Store,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<FoundManifest>> {
    if let Some(outbox) = &store.outbox
        && let Some(push) = outbox.find_push(&store.metadata, repository, reference)?
    {
        return Ok(Some((&push).into()));
    }
    read_by_reference(store, reference, |reader| find_in(reader, repository, reference)).await
}

/// Returns the manifest with its bytes, which match the digest. Both come from the same log index.
#[boxed]
pub async fn read_manifest(
    store: &Store,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<(FoundManifest, Vec<u8>)>> {
    if let Some(outbox) = &store.outbox
        && let Some(waiting) = outbox.read_manifest(&store.metadata, repository, reference).await?
    {
        return Ok(Some(waiting));
    }
    let read = |reader: &StateReader| {
        let Some(found) = find_in(reader, repository, reference)? else {
            return Ok(None);
        };
        let content = state::manifest::manifest_content(reader, repository, &found.digest)?;
        Ok(content.map(|content| (found, content)))
    };
    read_by_reference(store, reference, read).await
}

/// Returns a state that is recent enough to look up a manifest, as [`find_manifest`] does.
#[boxed]
pub async fn state_for(
    store: &Store,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<StateReader> {
    let Reference::Digest(digest) = reference else { return Ok(store.state_for_names().await?) };
    let local = store.metadata.read_local()?;
    if state::image::is_active(&local, repository, digest)? {
        return Ok(local);
    }
    drop(local);
    Ok(store.metadata.read().await?)
}

async fn read_by_reference<T>(
    store: &Store,
    reference: &Reference,
    read: impl Fn(&StateReader) -> Result<Option<T>, StateError<StorageError>>,
) -> Result<Option<T>> {
    match reference {
        Reference::Tag(_) => Ok(read(&store.state_for_names().await?)?),
        Reference::Digest(_) => store.local_first(read).await,
    }
}

/// Returns the blob if this repository has it.
#[boxed]
pub async fn find_blob(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<(BlobCopy, BlobRecord)>> {
    if let Some(outbox) = &store.outbox
        && let Some(queued) = outbox.find_blob(store.copies.own_receipt().node, repository, digest)
    {
        return Ok(Some(queued));
    }
    let found = store.local_first(|reader| state::blob::linked_blob(reader, repository, digest)).await?;
    Ok(found.map(|(_, record)| (record.to_copy(*digest), record)))
}

/// Whether a client that pushes need not send a blob of the repository. If so, the blob is kept for that push.
#[boxed]
pub async fn may_skip_upload(
    store: &Store,
    repository: &RepositoryId,
    copy: &BlobCopy,
    record: &BlobRecord,
) -> Result<bool> {
    Ok(may_skip_blob(store, copy, record).await?
        && keep_for_push(store, repository, copy.digest, record).await?)
}

/// Makes sure that a blob is not deleted before a client that pushes can link it. Returns false if it was just
/// deleted.
///
/// Proposes a command only if less than half of the lease is left, or if no manifest needs the blob. In the latter
/// case the renewal tells an urgent collection that a push is running.
async fn keep_for_push(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
    record: &BlobRecord,
) -> Result<bool> {
    let left_ms = record.lease_until_ms.saturating_sub(store.metadata.applied_log_time()?);
    let has_half_lease = left_ms >= state::blob::LEASE_MS / 2;
    let link = state::blob::link(&store.metadata.read_local()?, repository, &digest)?;
    let is_needed = link.is_some_and(|link| link.references > 0);
    if has_half_lease && (is_needed || left_ms >= state::blob::LEASE_MS - RENEWAL_INTERVAL_MS) {
        return Ok(true);
    }
    let renewed = match propose(store, Command::RenewLease { digest }).await {
        Ok(renewed) => renewed,
        // A blob that a manifest needs, or with half of its lease left, stays long enough without a renewal.
        Err(error) => return if is_needed || has_half_lease { Ok(true) } else { Err(error.into()) },
    };
    match renewed {
        // The link may have been collected before the renewal.
        Response::LeaseRenewed { .. } => {
            Ok(state::blob::link(&store.metadata.read().await?, repository, &digest)?.is_some())
        }
        Response::NotFound => Ok(false),
        _ => Err(RegistryError::Unexpected),
    }
}

#[boxed]
pub async fn repositories(
    store: &Store,
    registry: &RegistryId,
    after: Option<&str>,
    limit: usize,
) -> Result<Page<RepositoryName>> {
    let reader = store.state_for_names().await?;
    Ok(state::repository::repositories(&reader, registry, after, limit)?)
}

/// Returns at most `limit` repositories of the registry that have the blob.
#[boxed]
pub async fn repositories_with_blob(
    store: &Store,
    registry: &RegistryId,
    digest: &Digest,
    limit: usize,
) -> Result<Vec<RepositoryName>> {
    let reader = store.state_for_names().await?;
    Ok(state::blob::repositories_with_blob(&reader, registry, digest, limit)?)
}

/// Returns about `max_bytes` of the referrers of `subject`, from the digest after `after` on, filtered by
/// `artifact_type` if given. If more follow, the second value is the `after` of the next page.
///
/// All come from the same log index. They are read on a blocking thread, because a filter also reads the referrers
/// that it leaves out.
#[boxed]
pub async fn referrers(
    store: &Store,
    repository: &RepositoryId,
    subject: &Digest,
    artifact_type: Option<String>,
    mut after: Option<Digest>,
    max_bytes: usize,
) -> Result<(Vec<ReferrerRow>, Option<Digest>)> {
    let reader = store.state_for_names().await?;
    let (repository, subject) = (repository.clone(), *subject);
    let gather = move || -> Result<_, StateError<StorageError>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        loop {
            let (kind, from) = (artifact_type.as_deref(), after.as_ref());
            let page = state::referrer::referrers(&reader, &repository, &subject, kind, from, BATCH_SIZE)?;
            for row in page.items {
                let size = estimated_size(&row);
                if bytes + size > max_bytes && !rows.is_empty() {
                    return Ok((rows, after));
                }
                bytes += size;
                after = Some(row.0);
                rows.push(row);
            }
            if !page.more {
                return Ok((rows, None));
            }
        }
    };
    let gathered = tokio::task::spawn_blocking(gather).await;
    Ok(gathered.map_err(|_| RegistryError::Unexpected)??)
}

/// Reads a whole blob into memory. The caller must know that it is small. `None`: the repository does not have it.
#[boxed]
pub async fn read_whole(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<Vec<u8>>> {
    let Some(reader) = open_local(store, repository, digest).await? else { return Ok(None) };
    let mut bytes = Vec::new();
    while (bytes.len() as u64) < reader.size() {
        let next = reader.read(bytes.len() as u64, CHUNK_SIZE).await?;
        if next.is_empty() {
            return Err(BlobError::Damaged.into());
        }
        bytes.extend_from_slice(&next);
    }
    Ok(Some(bytes))
}

/// Opens a blob of a repository, after fetching it to this node's disk if necessary. `None`: the repository does
/// not have it.
#[boxed]
pub async fn open_local(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<Option<Reader>> {
    let Some((copy, _)) = find_blob(store, repository, digest).await? else { return Ok(None) };
    match store.copies.with_priority().fetch_and_open(&copy, !repository.registry.is_system()).await {
        Ok(reader) => Ok(Some(reader)),
        Err(CopyError::Blob(error)) => Err(error.into()),
        Err(CopyError::Fetch(error)) => Err(error.into()),
    }
}

/// Number of referrers that are read before their sizes are checked. Each can have 4 MiB of annotations.
const BATCH_SIZE: usize = 4;

/// Estimates the size of a referrer in a response, in bytes.
fn estimated_size((_, row): &ReferrerRow) -> usize {
    let texts: usize = row.annotations.iter().map(|(key, value)| key.len() + value.len() + 8).sum();
    texts + row.media_type.len() + row.artifact_type.as_ref().map_or(0, String::len) + 256
}

/// Whether a manifest was not found because it is archived.
pub fn is_archived(store: &Store, repository: &RepositoryId, reference: &Reference) -> Result<bool> {
    let reader = store.metadata.read_local()?;
    let digest = match reference {
        Reference::Tag(tag) => state::tag::tag(&reader, repository, tag)?.map(|tag| tag.digest),
        Reference::Digest(digest) => Some(*digest),
    };
    Ok(digest.map_or(Ok(false), |digest| state::image::is_archived(&reader, repository, &digest))?)
}

/// Finds a manifest. Archived images are not found until they are restored.
pub fn find_in(
    reader: &StateReader,
    repository: &RepositoryId,
    reference: &Reference,
) -> Result<Option<FoundManifest>, StateError<StorageError>> {
    let found = match reference {
        Reference::Tag(tag) => state::tag::tag(reader, repository, tag)?.map(|tag| FoundManifest {
            digest: tag.digest,
            media_type: tag.media_type,
            size: tag.size,
            pushed_ms: tag.pushed_ms,
        }),
        Reference::Digest(digest) => {
            state::manifest::manifest(reader, repository, digest)?.map(|record| FoundManifest {
                digest: *digest,
                media_type: record.media_type,
                size: record.size,
                pushed_ms: record.pushed_ms,
            })
        }
    };
    match found {
        Some(found) if state::image::is_archived(reader, repository, &found.digest)? => Ok(None),
        found => Ok(found),
    }
}
