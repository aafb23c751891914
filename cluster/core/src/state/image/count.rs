//! Counts the active images of a repository, and checks pushes against the quotas of images and bytes.
//!
//! An image is counted while it is not archived and has its row in the push order ([`super::rows`]).

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::settings::Quota;

use super::super::page::first_keys;
use super::super::records::{StateError, StateResult, read, write};
use super::super::{blob, manifest, quota, tag, usage};
use super::lookup::{image, state};
use crate::command::PutManifest;
use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, ManifestRecord, StorageClass};
use crate::view::{View, ViewMut};

/// Applies `change` to an image, and updates the number of images if necessary.
pub(super) fn change_and_count<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
    manifest: &ManifestRecord,
    change: impl FnOnce(&mut V) -> StateResult<(), V>,
) -> StateResult<(), V> {
    let before = is_counted(view, id, digest, manifest)?;
    change(view)?;
    let after = is_counted(view, id, digest, manifest)?;
    if before != after {
        let images = active_images(view, id)?;
        let images = if after { images + 1 } else { images.saturating_sub(1) };
        match images {
            0 => view.delete(key::image_count(id)),
            images => write(view, key::image_count(id), &CountRecord { count: images }),
        }
    }
    Ok(())
}

/// Returns the number of images that can be pulled.
pub(super) fn active_images<V: View>(view: &V, id: &RepositoryId) -> StateResult<u64, V> {
    let record: Option<CountRecord> = read(view, &key::image_count(id))?;
    Ok(record.unwrap_or_default().count)
}

/// Returns the number of images, leaving out the platforms of an index and attached artifacts unless they have a
/// tag. Reads rows for each part, and takes their number from `budget`. `None`: the budget is too small.
pub fn whole_images<V: View>(view: &V, id: &RepositoryId, budget: &mut usize) -> StateResult<Option<u64>, V> {
    let [children, referrers] = key::parts(id);
    let mut parts = BTreeSet::new();
    for (prefix, is_of_index) in [(children, true), (referrers, false)] {
        let keys = first_keys(view, &prefix, &key::prefix_end(&prefix), *budget + 1)?;
        let Some(rest) = budget.checked_sub(keys.len()) else {
            *budget = 0;
            return Ok(None);
        };
        *budget = rest;
        for (first, second) in keys.iter().filter_map(|key| key::parse_digests(&key[prefix.len()..])) {
            if is_of_index {
                parts.insert(first);
            } else if manifest::manifest(view, id, &first)?.is_some() {
                parts.insert(second);
            }
        }
    }
    let mut count = active_images(view, id)?;
    for digest in &parts {
        if let Some(record) = manifest::manifest(view, id, digest)?
            && is_counted(view, id, digest, &record)?
            && tag::first_tag_of_manifest(view, id, digest, "")?.is_none()
        {
            count = count.saturating_sub(1);
        }
    }
    Ok(Some(count))
}

fn is_counted<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    manifest: &ManifestRecord,
) -> StateResult<bool, V> {
    let row = view.get(&key::push(id, manifest.pushed_ms, digest)).map_err(StateError::View)?;
    Ok(row.is_some() && state(view, id, digest)?.class == StorageClass::Active)
}

/// Returns the quota of images or bytes that a push would exceed, if any. Existing images can always be pushed again.
pub(crate) fn exceeded_quota<V: View>(view: &V, put: &PutManifest) -> StateResult<Option<Quota>, V> {
    let id = &put.repository;
    let stored = image(view, id, &put.digest)?;
    if stored.is_none_or(|stored| stored.state.class == StorageClass::Archived)
        && active_images(view, id)? >= quota::repository_limit(view, id, Quota::Images)?
    {
        return Ok(Some(Quota::Images));
    }
    usage::exceeded_quota(view, id, added_bytes(view, put)?)
}

/// Returns how many bytes a push adds to the repository. Layers that other images of the repository need already are
/// free.
fn added_bytes<V: View>(view: &V, put: &PutManifest) -> StateResult<u64, V> {
    let mut added: u64 = 0;
    for (digest, size) in put.blobs.iter().collect::<BTreeSet<_>>() {
        if blob::link(view, &put.repository, digest)?.is_none_or(|link| link.references == 0) {
            added = added.saturating_add(*size);
        }
    }
    Ok(added)
}
