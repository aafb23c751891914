//! Usage: the size of the images of each repository, and the traffic of each day.
//!
//! A layer counts while a manifest of the repository needs it, even if the image is archived. When an image is deleted,
//! its layers are subtracted at once, although the trash keeps them on the disk for some time.

mod daily;
mod quota_use;
mod report;
mod shared;
mod stored;

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::settings::Quota;

use super::quota;
use super::records::StateResult;
use crate::key::RepositoryId;
use crate::view::View;

pub use daily::{RETENTION_DAYS, day, traffic_between_nodes};
pub(super) use daily::{add_traffic, merge_later_days};
pub use quota_use::{NEARLY_FULL_PERCENT, QuotaUse, quota_uses};
pub use report::{UsageReport, UsageSum, report};
pub(super) use shared::{count_shared, update_shared};
pub use stored::{are_all_counted, prefix_bytes, registry_bytes, repository_bytes};
pub(super) use stored::{count_all, count_links, update_sizes};

/// Additional storage that a push to a repository would need.
#[derive(Clone, Debug, Default)]
pub struct Growth {
    /// Layers that it does not need yet, with their sizes.
    pub layers: BTreeMap<Digest, u64>,
    /// Bytes whose layers are unknown.
    pub bytes: u64,
}

impl From<u64> for Growth {
    fn from(bytes: u64) -> Self {
        Self { layers: BTreeMap::new(), bytes }
    }
}

/// Returns the storage quota that the repository has already reached, if any.
pub fn reached_quota<V: View>(view: &V, id: &RepositoryId) -> StateResult<Option<Quota>, V> {
    exceeded_quota(view, id, &1.into())
}

/// Returns the storage quota that the growth would exceed, if any. One to which it adds nothing is never exceeded.
pub fn exceeded_quota<V: View>(
    view: &V,
    id: &RepositoryId,
    growth: &Growth,
) -> StateResult<Option<Quota>, V> {
    quota_where(view, id, growth, |added| added > 0)
}

/// Like [`exceeded_quota`], for the quotas whose added bytes are `relevant`.
pub(super) fn quota_where<V: View>(
    view: &V,
    id: &RepositoryId,
    growth: &Growth,
    relevant: impl Fn(u64) -> bool,
) -> StateResult<Option<Quota>, V> {
    let is_over =
        |stored: u64, added: u64, limit: u64| relevant(added) && stored.saturating_add(added) > limit;
    let all = growth.layers.values().fold(growth.bytes, |sum, size| sum.saturating_add(*size));
    if !relevant(all) {
        return Ok(None);
    }
    let limit = quota::repository_limit(view, id, Quota::RepositoryBytes)?;
    if limit < Quota::UNLIMITED && is_over(repository_bytes(view, id)?, all, limit) {
        return Ok(Some(Quota::RepositoryBytes));
    }
    let mut limits = quota::prefix_limits(view, id)?;
    limits.push(("*".to_owned(), quota::limit(view, &id.registry, Quota::Bytes)?));
    for (pattern, limit) in limits.into_iter().filter(|(_, limit)| *limit < Quota::UNLIMITED) {
        let (used, mut added) = (used_bytes(view, &id.registry, &pattern)?, all);
        if is_over(used, all, limit) && shared::progress(view)?.is_some() {
            for (layer, size) in &growth.layers {
                if shared::is_needed_by_other(view, (id, layer), pattern.trim_end_matches('*'), None)? {
                    added = added.saturating_sub(*size);
                }
            }
        }
        if is_over(used, added, limit) {
            return Ok(Some(Quota::Bytes));
        }
    }
    Ok(None)
}

/// Returns what counts towards [`Quota::Bytes`] of a prefix such as `team/*`, or of the registry for `*`.
pub fn used_bytes<V: View>(view: &V, registry: &RegistryId, pattern: &str) -> StateResult<u64, V> {
    if pattern != "*" {
        return prefix_bytes(view, registry, pattern);
    }
    let stored = registry_bytes(view, registry)?;
    Ok(if shared::progress(view)?.is_some() { stored.unique_bytes } else { stored.bytes })
}

/// Quota on the total size of the repositories with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixUsage {
    /// Such as `team/*`.
    pub pattern: String,
    pub used: u64,
    pub limit: u64,
}

/// Returns the prefix of a repository whose quota leaves the least room, unless the registry's leaves even less.
pub fn fullest_prefix<V: View>(view: &V, id: &RepositoryId) -> StateResult<Option<PrefixUsage>, V> {
    let mut all = Vec::new();
    for (pattern, limit) in quota::prefix_limits(view, id)? {
        all.push(PrefixUsage { used: prefix_bytes(view, &id.registry, &pattern)?, pattern, limit });
    }
    let room = |prefix: &PrefixUsage| prefix.limit.saturating_sub(prefix.used);
    let Some(fullest) = all.into_iter().min_by_key(room) else { return Ok(None) };
    let limit = quota::limit(view, &id.registry, Quota::Bytes)?;
    let room_in_registry = limit.saturating_sub(used_bytes(view, &id.registry, "*")?);
    Ok(Some(fullest).filter(|fullest| room(fullest) <= room_in_registry))
}

#[cfg(test)]
#[path = "usage_test.rs"]
mod tests;
