//! Counts the active images of a repository, and checks pushes against the quotas of images and bytes.
//!
//! An image is counted while it is not archived and has its row in the push order ([`super::rows`]).

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::settings::Quota;

use super::super::records::{StateError, StateResult, read, write};
use super::super::{blob, quota, usage};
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
