//! Leases of images. A push or a copy takes one on a manifest that it is about to rely on.

use proto::digest::Digest;

use crate::command::{ImageRefusal, Response};
use crate::key::{self, RepositoryId};
use crate::record::LeaseRecord;
use crate::state::manifest::manifest;
use crate::state::page::all_rows;
use crate::state::records::{ApplyContext, StateResult, read, write};
use crate::view::{View, ViewMut};

pub const MAX_LEASE_MS: u64 = 60 * 60 * 1000;
/// All pushes share one lease. Copies choose a random holder.
pub const PUSH_HOLDER: u64 = 0;

/// Also deletes the image's leases that have ended. The last ones go with the image.
pub(in crate::state) fn set<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    (id, digest): (&RepositoryId, &Digest),
    holder: u64,
    duration_ms: u64,
) -> StateResult<Response, V> {
    if manifest(view, id, digest)?.is_none() {
        return Ok(Response::ImageRefused(ImageRefusal::NotFound));
    }
    let until_ms = context.now_ms + duration_ms.min(MAX_LEASE_MS);
    write(view, key::lease(id, digest, holder), &LeaseRecord { until_ms });
    for (key, until_ms) in leases(view, id, digest)? {
        if until_ms <= context.now_ms {
            view.delete(key);
        }
    }
    Ok(Response::LeaseRenewed { until_ms })
}

fn leases<V: View>(view: &V, id: &RepositoryId, digest: &Digest) -> StateResult<Vec<(Vec<u8>, u64)>, V> {
    all_rows(view, &key::leases(id, digest), |row| {
        Ok((row.key.to_vec(), row.record::<LeaseRecord, _>()?.until_ms))
    })
}

/// Returns the end of one holder's lease; 0 if it has none.
pub fn lease_end_ms<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    holder: u64,
) -> StateResult<u64, V> {
    let record: Option<LeaseRecord> = read(view, &key::lease(id, digest, holder))?;
    Ok(record.map_or(0, |record| record.until_ms))
}

pub(super) fn is_leased<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    now_ms: u64,
) -> StateResult<bool, V> {
    Ok(leases(view, id, digest)?.iter().any(|(_, until_ms)| *until_ms > now_ms))
}

/// Whether the image is leased, but only by copies. After a push it would stay for good.
pub(super) fn is_leased_by_copies<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    now_ms: u64,
) -> StateResult<bool, V> {
    Ok(is_leased(view, id, digest, now_ms)? && lease_end_ms(view, id, digest, PUSH_HOLDER)? <= now_ms)
}
