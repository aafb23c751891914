//! Size of the images of each repository and registry, updated whenever images begin or stop to need a layer.
//!
//! The first push to a repository counts the links that exist already, in steps if there are many. Until the last step,
//! the size includes only the links counted so far. Clusters that the first release restored from a backup lack the
//! sizes of registries, so there all repositories are counted again ([`count_all`]).

use proto::digest::Digest;
use proto::identity::RegistryId;

use super::super::blob;
use super::super::page::{all_rows, first_keys, has_match};
use super::super::records::{StateResult, inconsistent, log_time, read, write};
use super::daily::{day, update_usage};
use super::shared;
use crate::command::Response;
use crate::format_level::NEXT;
use crate::key::{self, RepositoryId};
use crate::record::{RegistryBytesRecord, RepositoryBytesRecord, SizeCountRecord};
use crate::state::layout;
use crate::state::records::ApplyContext;
use crate::view::{View, ViewMut, key_after};

const BATCH_SIZE: usize = 500;
/// Maximum number of manifests that one command processes.
const MAX_MANIFESTS: u32 = 10_000;

/// Counts the sizes of the repositories that the next `limit` manifests belong to, unless they are counted already.
pub(in super::super) fn count_all<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    limit: u32,
) -> StateResult<Response, V> {
    let are_shared_counted = context.entry_level < NEXT || shared::count_shared(view)?;
    let from = match read(view, key::SIZE_COUNT)? {
        Some(SizeCountRecord { next: None }) => {
            return Ok(Response::Recounted { is_done: are_shared_counted });
        }
        Some(SizeCountRecord { next: Some(next) }) => next,
        None => key::MANIFESTS.to_vec(),
    };
    let limit = limit.clamp(1, MAX_MANIFESTS) as usize;
    let keys = first_keys(view, &from, &key::prefix_end(key::MANIFESTS), limit)?;
    let mut next = keys.last().map(|last| key_after(last));
    for key in keys {
        let (id, _) =
            key::parse_manifest(&key).ok_or_else(|| inconsistent(key.clone(), "invalid manifest key"))?;
        if !count_links(view, &id)? {
            next = Some(key);
            break;
        }
    }
    let is_done = next.is_none() && are_shared_counted;
    write(view, key::SIZE_COUNT.to_vec(), &SizeCountRecord { next });
    Ok(Response::Recounted { is_done })
}

/// Returns whether [`count_all`] has counted all repositories.
pub fn are_all_counted<V: View>(view: &V) -> StateResult<bool, V> {
    let done = Some(SizeCountRecord { next: None });
    Ok(read(view, key::SIZE_COUNT)? == done
        && (layout::level(view)? < NEXT || shared::progress(view)? == done))
}

/// Counts the next links of a repository whose size is missing, incomplete or outdated. Returns whether all its links
/// are now counted.
pub(in super::super) fn count_links<V: ViewMut>(view: &mut V, id: &RepositoryId) -> StateResult<bool, V> {
    let mut record = match size_record(view, id)? {
        Some(record) if !record.is_outdated => record,
        outdated => {
            add_to_day(view, id, outdated.map_or(0, |record| record.bytes), false)?;
            RepositoryBytesRecord { bytes: 0, is_outdated: false, counted_until: Some(Vec::new()) }
        }
    };
    let Some(last) = record.counted_until else { return Ok(true) };
    let links = blob::links(view, id, Digest::from_bytes(&last).as_ref(), BATCH_SIZE)?;
    record.counted_until = links.items.last().filter(|_| links.more).map(Digest::to_bytes);
    let is_complete = record.counted_until.is_none();
    write(view, key::repository_bytes(id), &record);
    for digest in &links.items {
        if blob::link(view, id, digest)?.is_some_and(|link| link.references > 0) {
            update_sizes(view, id, digest, true)?;
        }
    }
    Ok(is_complete)
}

/// Updates the sizes when images of the repository begin or stop to need a layer.
pub(in super::super) fn update_sizes<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    is_needed: bool,
) -> StateResult<(), V> {
    let Some(record) = counted_record(view, id, digest)? else { return Ok(()) };
    let size = blob::blob(view, digest)?.map_or(0, |blob| blob.size);
    let change = |bytes: u64| {
        if is_needed { bytes.saturating_add(size) } else { bytes.saturating_sub(size) }
    };
    write(view, key::repository_bytes(id), &RepositoryBytesRecord { bytes: change(record.bytes), ..record });
    let mut stored = registry_bytes(view, &id.registry)?;
    stored.bytes = change(stored.bytes);
    if !is_needed_elsewhere(view, id, digest)? {
        stored.unique_bytes = change(stored.unique_bytes);
    }
    write(view, key::registry_bytes(&id.registry), &stored);
    add_to_day(view, id, size, is_needed)
}

fn add_to_day<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    bytes: u64,
    is_needed: bool,
) -> StateResult<(), V> {
    if bytes == 0 {
        return Ok(());
    }
    let today = day(log_time(view)?);
    update_usage(view, today, Some(id), |usage| {
        let sum = if is_needed { &mut usage.added_bytes } else { &mut usage.removed_bytes };
        *sum = sum.saturating_add(bytes);
    })
}

/// Returns the repository's size record, unless it is outdated or [`count_links`] has not reached this layer yet.
fn counted_record<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Option<RepositoryBytesRecord>, V> {
    let is_counted = |record: &RepositoryBytesRecord| {
        !record.is_outdated && record.counted_until.as_ref().is_none_or(|last| digest.to_bytes() <= *last)
    };
    Ok(size_record(view, id)?.filter(is_counted))
}

/// Returns whether the size of another repository in the registry includes the layer. Usually, the first one that is
/// checked does.
fn is_needed_elsewhere<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<bool, V> {
    has_match(view, &key::linking_repositories(&id.registry, digest), |row| {
        let other = RepositoryId { registry: id.registry.clone(), name: row.parse()? };
        Ok(other != *id
            && blob::link(view, &other, digest)?.is_some_and(|link| link.references > 0)
            && counted_record(view, &other, digest)?.is_some())
    })
}

fn size_record<V: View>(view: &V, id: &RepositoryId) -> StateResult<Option<RepositoryBytesRecord>, V> {
    read(view, &key::repository_bytes(id))
}

/// Returns the size of all images of the repository.
pub fn repository_bytes<V: View>(view: &V, id: &RepositoryId) -> StateResult<u64, V> {
    Ok(size_record(view, id)?.map_or(0, |record| record.bytes))
}

/// Returns the size of the repositories with a prefix such as `team/*`, with each layer once. Reads one row for each.
pub fn prefix_bytes<V: View>(view: &V, registry: &RegistryId, pattern: &str) -> StateResult<u64, V> {
    let prefix = [&key::bytes_of_repositories(registry), pattern.trim_end_matches('*').as_bytes()].concat();
    let sizes = all_rows(view, &prefix, |row| Ok(row.record::<RepositoryBytesRecord, _>()?.bytes))?;
    let shared = shared::shared_bytes(view, registry, pattern.trim_end_matches('*'))?;
    Ok(sizes.into_iter().fold(0, u64::saturating_add).saturating_sub(shared))
}

/// Returns the size of all images of the registry.
pub fn registry_bytes<V: View>(view: &V, registry: &RegistryId) -> StateResult<RegistryBytesRecord, V> {
    Ok(read(view, &key::registry_bytes(registry))?.unwrap_or_default())
}

/// Returns the repositories of one registry, or all, that were counted, with their sizes.
pub(super) fn all_repository_bytes<V: View>(
    view: &V,
    registry: Option<&RegistryId>,
) -> StateResult<Vec<(RepositoryId, u64)>, V> {
    let prefix = registry.map_or_else(|| key::REPOSITORY_BYTES.to_vec(), key::bytes_of_repositories);
    all_rows(view, &prefix, |row| {
        let id = row.check(key::parse_repository_bytes(row.key))?;
        Ok((id, row.record::<RepositoryBytesRecord, _>()?.bytes))
    })
}
