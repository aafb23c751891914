//! Links blobs to repositories and unlinks them, and renews the leases of blobs.
//!
//! A commit after its staging deadline is refused, since its files may have been deleted. [`copies`] tracks which nodes
//! have a blob, and [`super::collection`] deletes blobs.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;

use super::blob::{LEASE_MS, STAGING_MS, blob, link, linked_blob};
use super::records::{ApplyContext, StateResult, inconsistent, last_rewind, write};
use super::{copies, patterns, repository, usage};
use crate::command::{CommitBlob, MountBlob, RepositoryRefusal, Response};
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{BlobRecord, Copies, LinkRecord, RewindRecord};
use crate::view::{View, ViewMut};

pub(super) fn commit<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    commit: &CommitBlob,
) -> StateResult<Response, V> {
    if is_staging_over(view, context, commit)? {
        return Ok(Response::StagingExpired);
    }
    let stored = blob(view, &commit.digest)?;
    // A stored blob keeps the generation of its first commit, so receipts for another generation say nothing about its
    // copies. A node may relabel its copy with the recorded generation, and then confirms it separately.
    let nodes = if stored.as_ref().is_some_and(|record| record.generation != commit.generation) {
        BTreeSet::new()
    } else {
        match copies::check_commit(view, commit)? {
            Ok(nodes) => nodes,
            Err(refusal) => return Ok(refusal),
        }
    };
    if repository::repository(view, &commit.repository)?.is_none() {
        return Ok(Response::RepositoryRefused(RepositoryRefusal::NotFound));
    }
    let mut record = stored.unwrap_or(BlobRecord {
        size: commit.size,
        generation: commit.generation,
        pieces_root: commit.pieces_root,
        links: 0,
        lease_until_ms: 0,
        created_ms: context.now_ms,
        copies: Copies::default(),
        regions: BTreeMap::new(),
        region_loss_links: 0,
    });
    let generation = record.generation;
    if generation == commit.generation {
        let copies = record.copies.with(nodes);
        copies::set_copies(view, &commit.digest, &mut record, copies)?;
    }
    write_link(view, context, &commit.repository, &commit.digest, record)?;
    Ok(Response::BlobLinked { generation })
}

/// Whether the log time may ever have been past the deadline of this commit.
fn is_staging_over<V: View>(view: &V, context: ApplyContext, commit: &CommitBlob) -> StateResult<bool, V> {
    let (now_ms, deadline_ms) = (context.now_ms, commit.staging_deadline_ms);
    let is_over_before = |rewind: RewindRecord| {
        if context.entry_level >= format_level::KNOWN_REWINDS {
            return rewind.index != commit.known_rewind;
        }
        // Earlier entries have only the deadline to tell whether the upload began after the repair.
        let of_later_uploads = rewind.to_ms.saturating_add(STAGING_MS)..=now_ms.saturating_add(STAGING_MS);
        deadline_ms < rewind.from_ms && !of_later_uploads.contains(&deadline_ms)
    };
    Ok(now_ms > deadline_ms || last_rewind(view)?.is_some_and(is_over_before))
}

pub(super) fn mount<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    mount: &MountBlob,
) -> StateResult<Response, V> {
    let registry = &mount.repository.registry;
    let from = mount.from.iter().map(|name| RepositoryId { registry: registry.clone(), name: name.clone() });
    for source in std::iter::once(mount.repository.clone()).chain(from) {
        if linked_blob(view, &source, &mount.digest)?.is_some() {
            return link_existing(view, context, &mount.repository, &mount.digest);
        }
    }
    Ok(Response::NotMounted)
}

/// Links an existing blob in a repository, whichever repositories link it already.
pub(super) fn link_existing<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some(record) = blob(view, digest)? else { return Ok(Response::NotMounted) };
    if repository::repository(view, id)?.is_none() {
        return Ok(Response::RepositoryRefused(RepositoryRefusal::NotFound));
    }
    let size = record.size;
    write_link(view, context, id, digest, record)?;
    Ok(Response::Mounted { size })
}

/// Writes `record` with a renewed lease. Creates the link if it does not exist, and gives it the repository's present
/// setting for the loss of a region.
fn write_link<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
    mut record: BlobRecord,
) -> StateResult<(), V> {
    let before = link(view, id, digest)?;
    if before.is_none() {
        view.put(key::linking_repository(id, digest), Vec::new());
        record.links += 1;
        if patterns::home(view, &id.registry)?.is_some() {
            *record.regions.entry(id.registry.region.clone()).or_default() += 1;
        }
    }
    let survives_region_loss =
        repository::repository(view, id)?.is_some_and(|repository| repository.survives_region_loss);
    let link = LinkRecord { survives_region_loss, ..before.clone().unwrap_or_default() };
    if before.as_ref() != Some(&link) {
        write(view, key::link(id, digest), &link);
        let was_counted = before.is_some_and(|before| before.survives_region_loss);
        count_region_loss_link(view, digest, &mut record, (was_counted, survives_region_loss))?;
    }
    record.lease_until_ms = record.lease_until_ms.max(context.now_ms.saturating_add(LEASE_MS));
    write(view, key::blob(digest), &record);
    Ok(())
}

/// Notes that a cache has fetched a linked blob from `server`.
pub(super) fn note_server<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    server: Option<&str>,
) -> StateResult<(), V> {
    if let Some((link, server)) = link(view, id, digest)?.zip(server) {
        write(view, key::link(id, digest), &LinkRecord { fetched_from: Some(server.to_owned()), ..link });
    }
    Ok(())
}

/// Updates `record`, which the caller writes, after [`LinkRecord::survives_region_loss`] of a link has changed.
fn count_region_loss_link<V: ViewMut>(
    view: &mut V,
    digest: &Digest,
    record: &mut BlobRecord,
    (before, after): (bool, bool),
) -> StateResult<(), V> {
    if before == after {
        return Ok(());
    }
    let others = record.region_loss_links.saturating_sub(u64::from(before));
    record.region_loss_links = others.saturating_add(u64::from(after));
    copies::update_region_index(view, digest, record)
}

pub(super) fn renew_lease<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some(mut record) = blob(view, digest)? else {
        return Ok(Response::NotFound);
    };
    record.lease_until_ms = record.lease_until_ms.max(context.now_ms.saturating_add(LEASE_MS));
    write(view, key::blob(digest), &record);
    Ok(Response::LeaseRenewed { until_ms: record.lease_until_ms })
}

/// Shortens the lease to the time in which a commit of the blob, or its repetition, can still be applied. Such a commit
/// relies on files that are deleted once the blob is dropped.
pub(super) fn shorten_lease<V: ViewMut>(view: &mut V, digest: &Digest) -> StateResult<(), V> {
    if let Some(record) = blob(view, digest)? {
        let lease_until_ms = record.lease_until_ms.saturating_sub(LEASE_MS - STAGING_MS);
        write(view, key::blob(digest), &BlobRecord { lease_until_ms, ..record });
    }
    Ok(())
}

pub(super) fn unlink<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Response, V> {
    let Some((link, mut record)) = linked_blob(view, id, digest)? else {
        return Ok(Response::NotFound);
    };
    if link.references > 0 {
        return Ok(Response::InUse);
    }
    record.links = record
        .links
        .checked_sub(1)
        .ok_or_else(|| inconsistent(key::blob(digest), "the blob's record counts fewer links than exist"))?;
    if let Some(links) = record.regions.get_mut(&id.registry.region) {
        *links = links.saturating_sub(1);
    }
    record.regions.retain(|_, links| *links > 0);
    count_region_loss_link(view, digest, &mut record, (link.survives_region_loss, false))?;
    view.delete(key::link(id, digest));
    view.delete(key::linking_repository(id, digest));
    write(view, key::blob(digest), &record);
    Ok(Response::Unlinked)
}

/// Keeps a blob for the trash. Unlike a link, this lets no client read it, and counts towards no quota.
pub(super) fn hold<V: ViewMut>(view: &mut V, digest: &Digest) -> StateResult<(), V> {
    let record =
        blob(view, digest)?.ok_or_else(|| inconsistent(key::blob(digest), "a needed blob is missing"))?;
    write(view, key::blob(digest), &BlobRecord { links: record.links + 1, ..record });
    Ok(())
}

/// Ends one [`hold`].
pub(super) fn release<V: ViewMut>(view: &mut V, digest: &Digest) -> StateResult<(), V> {
    let held = blob(view, digest)?.filter(|record| record.links > 0);
    let record =
        held.ok_or_else(|| inconsistent(key::blob(digest), "the blob's record counts too few holds"))?;
    let links = record.links - 1;
    write(view, key::blob(digest), &BlobRecord { links, ..record });
    // No client can learn any more that the blob exists, so no push can depend on it.
    if links == 0 { shorten_lease(view, digest) } else { Ok(()) }
}

/// Adds one manifest to the reference count of a link.
pub(super) fn reference<V: ViewMut>(view: &mut V, id: &RepositoryId, digest: &Digest) -> StateResult<(), V> {
    change_references(view, id, digest, |references| references.checked_add(1))
}

/// Subtracts one manifest from the reference count of a link.
pub(super) fn unreference<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    change_references(view, id, digest, |references| references.checked_sub(1))
}

fn change_references<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    change: impl FnOnce(u32) -> Option<u32>,
) -> StateResult<(), V> {
    let key = key::link(id, digest);
    let Some(link) = link(view, id, digest)? else {
        return Err(inconsistent(key, "a manifest needs a missing link"));
    };
    let Some(references) = change(link.references) else {
        return Err(inconsistent(key, "the link has a wrong reference count"));
    };
    let was_unused = link.references == 0;
    write(view, key, &LinkRecord { references, ..link });
    if was_unused || references == 0 {
        usage::update_sizes(view, id, digest, references > 0)?;
        usage::update_shared(view, id, digest, references > 0)?;
    }
    Ok(())
}
