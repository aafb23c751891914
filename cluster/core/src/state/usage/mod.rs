//! Usage: the size of the images of each repository, and the traffic of each day.
//!
//! A layer counts while a manifest of the repository needs it, even if the image is archived or in the trash. When an
//! image is deleted, its layers are subtracted at once, although they stay on the disk for some time.

mod daily;
mod report;
mod stored;

use proto::settings::Quota;

use super::quota;
use super::records::StateResult;
use crate::key::RepositoryId;
use crate::view::View;

pub use daily::{RETENTION_DAYS, day, traffic_between_nodes};
pub(super) use daily::{add_traffic, merge_later_days};
pub use report::{UsageReport, UsageSum, report};
pub use stored::{are_all_counted, prefix_bytes, registry_bytes, repository_bytes};
pub(super) use stored::{count_all, count_links, update_sizes};

/// Returns the storage quota that the repository has already reached, if any.
pub fn reached_quota<V: View>(view: &V, id: &RepositoryId) -> StateResult<Option<Quota>, V> {
    exceeded_quota(view, id, 1)
}

/// Returns the storage quota that `added` more bytes would exceed, if any.
pub fn exceeded_quota<V: View>(view: &V, id: &RepositoryId, added: u64) -> StateResult<Option<Quota>, V> {
    if added == 0 { Ok(None) } else { quota_exceeded_with(view, id, added) }
}

/// Like [`exceeded_quota`], but also returns one that is exceeded although nothing is added.
pub(super) fn quota_exceeded_with<V: View>(
    view: &V,
    id: &RepositoryId,
    added: u64,
) -> StateResult<Option<Quota>, V> {
    let is_over = |stored: u64, limit: u64| stored.saturating_add(added) > limit;
    let limit = quota::repository_limit(view, id, Quota::RepositoryBytes)?;
    if limit < Quota::UNLIMITED && is_over(repository_bytes(view, id)?, limit) {
        return Ok(Some(Quota::RepositoryBytes));
    }
    if fullest_prefix(view, id)?.is_some_and(|prefix| is_over(prefix.used, prefix.limit)) {
        return Ok(Some(Quota::Bytes));
    }
    let limit = quota::limit(view, &id.registry, Quota::Bytes)?;
    let is_full = limit < Quota::UNLIMITED && is_over(registry_bytes(view, &id.registry)?.bytes, limit);
    Ok(is_full.then_some(Quota::Bytes))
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
    let room_in_registry = limit.saturating_sub(registry_bytes(view, &id.registry)?.bytes);
    Ok(Some(fullest).filter(|fullest| room(fullest) <= room_in_registry))
}

#[cfg(test)]
#[path = "usage_test.rs"]
mod tests;
