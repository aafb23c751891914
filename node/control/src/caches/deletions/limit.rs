//! Stops the deletions of a cache when there are too many: a registry that has lost its data answers 404 too.

use cluster::StateReader;
use cluster_core::plan::problems::StoppedCache;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::cache_rule::CacheRule;
use proto::cool_down::{DeletionCount, MAX_DAILY_DELETIONS};
use store::{RegistryError, RegistryResult as Result, Store};

use super::DAY_MS;
use crate::caches::cached_images::{CacheId, caches};

const KIND: RegistryDocument = RegistryDocument::DeletionCount;

pub(super) fn read(reader: &StateReader, cache: &CacheId) -> Result<DeletionCount> {
    let document = state::document::document(reader, &cache.registry, KIND, &cache.prefix)?;
    document.map_or(Ok(DeletionCount::default()), |document| {
        serde_json::from_str(&document.text).map_err(|_| RegistryError::Unexpected)
    })
}

fn with_one_more(before: DeletionCount, now_ms: u64) -> DeletionCount {
    match before {
        DeletionCount { stopped_ms: Some(_), .. } => before,
        _ if now_ms.abs_diff(before.since_ms) >= DAY_MS => {
            DeletionCount { since_ms: now_ms, count: 1, stopped_ms: None }
        }
        _ if before.count < MAX_DAILY_DELETIONS => DeletionCount { count: before.count + 1, ..before },
        _ => DeletionCount { stopped_ms: Some(now_ms), ..before },
    }
}

/// Counts a deletion before it is made. False: the cache has stopped.
pub(super) async fn admit(store: &Store, cache: &CacheId) -> Result<bool> {
    let count = |before: Option<_>| Some(with_one_more(before.unwrap_or_default(), store.clock().now_ms()));
    let after = store.metadata().documents(&cache.registry).update(&cache.prefix, count).await?;
    Ok(after.is_some_and(|after| after.stopped_ms.is_none()))
}

/// Lets a stopped cache delete again. Returns whether it had stopped.
pub(in crate::caches) async fn resume(store: &Store, cache: &CacheId) -> Result<bool> {
    let has_stopped = read(&store.metadata().read_local()?, cache)?.stopped_ms.is_some();
    if has_stopped {
        store.metadata().documents(&cache.registry).delete::<DeletionCount>(&cache.prefix).await?;
    }
    Ok(has_stopped)
}

pub(crate) fn stopped_caches(reader: &StateReader) -> Result<Vec<StoppedCache>> {
    let mut stopped = Vec::new();
    for (cache, _) in caches(reader, CacheRule::follows_deletions)? {
        let (prefix, registry) = (cache.prefix.to_string(), cache.registry.to_string());
        stopped.extend(read(reader, &cache)?.stopped_ms.map(|since_ms| StoppedCache {
            prefix,
            registry,
            since_ms,
        }));
    }
    Ok(stopped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_day_renews_the_limit_but_ends_no_stop() {
        let full = (0..100).fold(DeletionCount::default(), |count, ms| with_one_more(count, DAY_MS + ms));
        assert_eq!((full.count, full.stopped_ms), (100, None));
        assert_eq!(with_one_more(full, 2 * DAY_MS).count, 1);
        let stopped = with_one_more(full, 2 * DAY_MS - 1);
        assert_eq!(with_one_more(stopped, 9 * DAY_MS).stopped_ms, Some(2 * DAY_MS - 1));
    }
}
