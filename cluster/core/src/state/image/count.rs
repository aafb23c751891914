//! Counts the active images of a repository, and checks pushes against the quotas of images and bytes.
//!
//! An image is counted while it is not archived and has its row in the push order ([`super::rows`]).

use proto::digest::Digest;
use proto::role::Role;
use proto::settings::Quota;

use super::super::records::{StateError, StateResult, read, write};
use super::super::{blob, quota, usage};
use super::lookup::is_archived;
use super::lookup::{image, state};
use super::relations::{has_own_tag, role};
use crate::command::PutManifest;
use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, ManifestRecord, StorageClass};
use crate::state::page::{first_digests, has_at_least};
use crate::view::{View, ViewMut};

/// Number of manifests up to which all are read for a count. In a larger repository without any index, referrer or
/// fallback tag, each manifest is taken for an image.
const ALWAYS_READ: u64 = 100;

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

/// Returns the number of active manifests with the role [`Role::Image`]. Takes the number of manifests that it reads from
/// `budget`. `None`: the budget is too small.
pub fn whole_images<V: View>(view: &V, id: &RepositoryId, budget: &mut usize) -> StateResult<Option<u64>, V> {
    let active = active_images(view, id)?;
    if active > ALWAYS_READ && !has_relations(view, id)? {
        return Ok(Some(active));
    }
    if active > *budget as u64 {
        return Ok(None);
    }
    let manifests = first_digests(view, &key::manifests(id), u32::try_from(*budget).unwrap_or(u32::MAX))?;
    *budget = budget.saturating_sub(manifests.items.len());
    if manifests.more {
        return Ok(None);
    }
    let mut count = 0;
    for digest in &manifests.items {
        let is_image = has_own_tag(view, id, digest)? || role(view, id, digest)? == Some(Role::Image);
        count += u64::from(is_image && !is_archived(view, id, digest)?);
    }
    Ok(Some(count))
}

/// Whether the repository has an index, a referrer or a fallback tag.
fn has_relations<V: View>(view: &V, id: &RepositoryId) -> StateResult<bool, V> {
    let [children, referrers] = key::parts(id);
    let tags = |start: &str| [key::tags(id).as_slice(), start.as_bytes()].concat();
    for prefix in [children, referrers, tags("sha256-"), tags("sha512-")] {
        if has_at_least(view, &prefix, 1)? {
            return Ok(true);
        }
    }
    Ok(false)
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
    let mut growth = usage::Growth::default();
    // Layers that other images of the repository need already are free.
    for (digest, size) in &put.blobs {
        if blob::link(view, id, digest)?.is_none_or(|link| link.references == 0) {
            growth.layers.insert(*digest, *size);
        }
    }
    usage::exceeded_quota(view, id, &growth)
}
