//! Garbage collection: finds links, blobs and images in the trash that are no longer needed, and deletes them.
//!
//! An item may be needed again by the time its deletion is applied, so each command checks it again.

use std::ops::ControlFlow;

use crate::record::DeletedRepository;
use proto::digest::Digest;
use proto::upload::UploadId;

use super::page::{Row, try_scan};
use super::records::{ApplyContext, StateResult};
use super::{blob, copies, image, link, repository};
use crate::command::Response;
use crate::key::{self, RepositoryId};
use crate::record::{BlobRecord, LinkRecord, RepositoryDocument, TrashRecord};
use crate::view::{View, ViewMut, Visit, key_after};

/// Unused items that one step of a sweep over the state has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepStep<T> {
    pub unused: Vec<T>,
    /// Key at which the next step begins. `None`: the sweep is complete.
    pub next: Option<Vec<u8>>,
}

/// Applies [`crate::command::ImageCommand::ReleaseLink`].
pub(super) fn release_link<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    lease_until_ms: u64,
) -> StateResult<Response, V> {
    match blob::linked_blob(view, id, digest)? {
        Some((link, record))
            if record.lease_until_ms == lease_until_ms && !is_needed(view, id, digest, &link)? => {}
        _ => return Ok(Response::Unchanged),
    }
    let unlinked = link::unlink(view, id, digest)?;
    // No repository links the blob any more, so no client can learn that it exists.
    if blob::blob(view, digest)?.is_some_and(|record| record.links == 0) {
        link::shorten_lease(view, digest)?;
    }
    Ok(unlinked)
}

/// Returns whether the repository needs the blob. The reference count covers the layers of images. In addition, an
/// index can contain layers, as build caches do, and a public repository can have a logo.
pub(super) fn is_needed<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    link: &LinkRecord,
) -> StateResult<bool, V> {
    if link.references > 0 || !image::manifests_containing(view, id, digest, 1)?.is_empty() {
        return Ok(true);
    }
    let catalog_data = repository::document(view, id, RepositoryDocument::CatalogData)?;
    Ok(catalog_data.is_some_and(|document| document.text.contains(&digest.to_string())))
}

/// Deletes the record of an unlinked blob whose lease is over, if the record still names this generation.
pub(super) fn drop_blob<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    digest: &Digest,
    generation: UploadId,
) -> StateResult<Response, V> {
    match blob::blob(view, digest)? {
        Some(record) if record.generation == generation && record.is_unused(context.now_ms) => {
            copies::delete_index_rows(view, digest, &record);
            view.delete(key::blob(digest));
            Ok(Response::Dropped)
        }
        _ => Ok(Response::Unchanged),
    }
}

/// Checks the next images in the trash, and returns those whose time there is over.
pub fn expired_trash<V: View>(
    view: &V,
    from: Option<Vec<u8>>,
    max_rows: usize,
    now_ms: u64,
) -> StateResult<SweepStep<(RepositoryId, Digest)>, V> {
    sweep(view, key::TRASH, from, max_rows, |row| {
        let record: TrashRecord = row.record()?;
        let image = row.check(key::parse_trashed(row.key))?;
        Ok((record.until_ms < now_ms).then_some(image))
    })
}

/// Checks the next deleted repositories, and returns those whose time is over, each with the time of its creation.
pub fn expired_repositories<V: View>(
    view: &V,
    from: Option<Vec<u8>>,
    max_rows: usize,
    now_ms: u64,
) -> StateResult<SweepStep<(RepositoryId, u64)>, V> {
    sweep(view, key::DELETED_REPOSITORIES, from, max_rows, |row| {
        let (id, record) =
            (row.check(key::parse_repository_of(row.key))?, row.record::<DeletedRepository, _>()?);
        Ok((record.until_ms < now_ms).then_some((id, record.repository.created_ms)))
    })
}

/// Link to a blob that its repository does not need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusedLink {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// End of the blob's lease: [`blob::LEASE_MS`] after its last upload, mount or `HEAD` request by a client that may
    /// push.
    pub lease_until_ms: u64,
}

/// Checks the next links of the cluster, and returns those that are not needed and whose blobs' leases are over at
/// `now_ms`.
pub fn unused_links<V: View>(
    view: &V,
    from: Option<Vec<u8>>,
    max_rows: usize,
    now_ms: u64,
) -> StateResult<SweepStep<UnusedLink>, V> {
    sweep(view, key::LINKS, from, max_rows, |row| {
        let link: LinkRecord = row.record()?;
        if link.references > 0 {
            return Ok(None);
        }
        let (repository, digest) = row.check(key::parse_link(row.key))?;
        let Some(record) = blob::blob(view, &digest)?.filter(|record| record.lease_until_ms < now_ms) else {
            return Ok(None);
        };
        let is_needed = is_needed(view, &repository, &digest, &link)?;
        let unused = UnusedLink { repository, digest, lease_until_ms: record.lease_until_ms };
        Ok((!is_needed).then_some(unused))
    })
}

/// Checks the next blobs of the cluster, and returns unlinked ones whose leases are over, with their generations and
/// sizes.
pub fn unused_blobs<V: View>(
    view: &V,
    from: Option<Vec<u8>>,
    max_rows: usize,
    now_ms: u64,
) -> StateResult<SweepStep<(Digest, UploadId, u64)>, V> {
    sweep(view, key::BLOBS, from, max_rows, |row| {
        let (digest, record) = (row.digest()?, row.record::<BlobRecord, _>()?);
        Ok(record.is_unused(now_ms).then_some((digest, record.generation, record.size)))
    })
}

fn sweep<T, V: View>(
    view: &V,
    prefix: &[u8],
    from: Option<Vec<u8>>,
    max_rows: usize,
    mut select: impl FnMut(Row<'_>) -> StateResult<Option<T>, V>,
) -> StateResult<SweepStep<T>, V> {
    let (mut step, mut rows) = (SweepStep { unused: Vec::new(), next: None }, 0);
    let from = from.unwrap_or_else(|| prefix.to_vec());
    let scan = |visit: &mut Visit<'_>| view.scan(&from, &key::prefix_end(prefix), visit);
    try_scan(scan, |key, value| {
        step.unused.extend(select(Row::new(prefix, key, value))?);
        rows += 1;
        if rows < max_rows {
            return Ok(ControlFlow::Continue(()));
        }
        step.next = Some(key_after(key));
        Ok(ControlFlow::Break(()))
    })?;
    Ok(step)
}

#[cfg(test)]
#[path = "collection_test.rs"]
mod tests;
