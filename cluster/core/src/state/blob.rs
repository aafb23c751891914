//! Looks up blobs, and the links by which repositories read them.
//!
//! Each digest has one record for the whole cluster, which names the same generation for as long as it exists.

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::RepositoryName;

use super::page::{Page, filtered_page, first_keys, first_page, page};
use super::records::{StateResult, inconsistent, last_rewind, log_time, read};
use crate::key::{self, RepositoryId};
use crate::record::{BlobRecord, LinkRecord};
use crate::view::View;

/// How long an unlinked blob is kept after its last upload, mount or lease renewal: 24 h of log time.
pub const LEASE_MS: u64 = 24 * 60 * 60 * 1000;
/// Time from the end of an upload to the deadline of its commit, in log time.
pub const STAGING_MS: u64 = 60 * 60 * 1000;

/// Time in which the copies of an upload can be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Staging {
    /// Log time in milliseconds.
    pub deadline_ms: u64,
    /// Log index of the last repair of the time, or 0. A later repair ends the staging, because the log time may have
    /// been past the deadline before it.
    pub known_rewind: u64,
}

/// Returns the staging of an upload that ends now.
pub fn new_staging<V: View>(view: &V) -> StateResult<Staging, V> {
    let known_rewind = last_rewind(view)?.map_or(0, |rewind| rewind.index);
    Ok(Staging { deadline_ms: log_time(view)?.saturating_add(STAGING_MS), known_rewind })
}

/// Returns the record of a blob, whichever repositories link it.
pub fn blob<V: View>(view: &V, digest: &Digest) -> StateResult<Option<BlobRecord>, V> {
    read(view, &key::blob(digest))
}

/// Returns the link by which a repository reads a blob.
pub fn link<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Option<LinkRecord>, V> {
    read(view, &key::link(id, digest))
}

/// Returns the next blobs that a repository links, after `after` in the byte order of their digests.
pub fn links<V: View>(
    view: &V,
    id: &RepositoryId,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    page(view, &key::links(id), after.map(Digest::to_bytes), limit, |row| row.digest())
}

/// Returns a blob as a repository sees it: `None` unless the repository links it, whether or not it exists elsewhere.
pub fn linked_blob<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<(LinkRecord, BlobRecord)>, V> {
    let Some(link) = link(view, id, digest)? else {
        return Ok(None);
    };
    let record = blob(view, digest)?;
    let record = record.ok_or_else(|| inconsistent(key::blob(digest), "a linked blob has no record"))?;
    Ok(Some((link, record)))
}

/// Returns up to `limit` repositories of the registry that link the blob, ordered by name.
pub fn repositories_with_blob<V: View>(
    view: &V,
    registry: &RegistryId,
    digest: &Digest,
    limit: usize,
) -> StateResult<Vec<RepositoryName>, V> {
    let prefix = key::linking_repositories(registry, digest);
    Ok(first_page(view, &prefix, limit, |row| row.parse())?.items)
}

/// Returns a blob that a cache of the registry has fetched from `server`, for one of the first repositories that link it.
pub fn fetched_blob<V: View>(
    view: &V,
    registry: &RegistryId,
    digest: &Digest,
    server: &str,
) -> StateResult<Option<BlobRecord>, V> {
    const MAX_REPOSITORIES: usize = 1000;
    for name in repositories_with_blob(view, registry, digest, MAX_REPOSITORIES)? {
        let link = link(view, &RepositoryId { registry: registry.clone(), name }, digest)?;
        if link.is_some_and(|link| link.fetched_from.as_deref() == Some(server)) {
            return blob(view, digest);
        }
    }
    Ok(None)
}

/// Returns up to `limit` repositories of any registry that link the blob. Reads two keys for each registry.
pub fn linking_repositories<V: View>(
    view: &V,
    digest: &Digest,
    limit: usize,
) -> StateResult<Vec<RepositoryId>, V> {
    let (mut found, mut from) = (Vec::new(), key::LINKING_REPOSITORIES.to_vec());
    let end = key::prefix_end(key::LINKING_REPOSITORIES);
    while found.len() < limit
        && let Some(key) = first_keys(view, &from, &end, 1)?.pop()
    {
        let registry = key::parse_registry_part(&key[key::LINKING_REPOSITORIES.len()..]);
        let registry = registry.ok_or_else(|| inconsistent(key, "the key is invalid"))?;
        from = key::prefix_end(&[key::LINKING_REPOSITORIES, &key::registry_part(&registry)].concat());
        let names = repositories_with_blob(view, &registry, digest, limit - found.len())?;
        found.extend(names.into_iter().map(|name| RepositoryId { registry: registry.clone(), name }));
    }
    Ok(found)
}

/// Returns the next blobs of the cluster after `after`, in the byte order of their digests.
pub fn blobs<V: View>(
    view: &V,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<(Digest, BlobRecord)>, V> {
    page(view, key::BLOBS, after.map(Digest::to_bytes), limit, |row| Ok((row.digest()?, row.record()?)))
}

/// Reads all blobs of the cluster, and returns what `select` makes of them.
pub fn select<T, V: View>(
    view: &V,
    mut select: impl FnMut(Digest, BlobRecord) -> Option<T>,
) -> StateResult<Vec<T>, V> {
    let all = filtered_page(view, key::BLOBS, None::<&[u8]>, usize::MAX, |row| {
        Ok(select(row.digest()?, row.record()?))
    })?;
    Ok(all.items)
}
