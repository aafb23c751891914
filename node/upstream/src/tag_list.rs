//! Lists the tags of a cached repository together with those of upstream. Helm, Flux and Renovate choose versions from
//! this list.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Freshness, may_ask};
use cluster_core::state::Page;
use macros::boxed;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;
use store::Store;
use store::error::Result;
use store::tag_list::merge;

use crate::running::Part;
use crate::server;
use crate::{UpstreamError, UpstreamResult, Upstreams, log_refresh_error};

/// Maximum time for which a list is used again. A client reads all its pages within this time.
const LIST_TTL: Duration = Duration::from_secs(60);
/// Maximum time to wait for upstream's list if the repository has tags here. A long list has hundreds of pages.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(20);

/// Tags of an upstream repository, sorted, and when they were read.
pub(super) type TagList = (Arc<[Tag]>, Instant);

/// Returns the tags after `after`, here and upstream. `None`: neither has the repository. In an outage, returns
/// only the tags that are here, because the others cannot be pulled.
#[boxed]
pub async fn tags(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    after: Option<&str>,
    limit: usize,
    wants_newest: bool,
) -> UpstreamResult<Option<(Page<Tag>, Freshness)>> {
    let own = store::tag_list::tags(upstreams.store(), repository, after, limit)
        .await
        .map_err(UpstreamError::from)?;
    let max_age = match after {
        Some(_) => LIST_TTL,
        None if wants_newest => Duration::ZERO,
        None => LIST_TTL.min(upstreams.ttl(upstream)),
    };
    let listed = async {
        let tags = upstream_tags(upstreams, repository, upstream, max_age).await?;
        let shown = tags_to_show(upstreams.store(), repository, upstream, &tags, after, limit);
        shown.map_err(|error| Arc::new(UpstreamError::from(error)))
    };
    let Some(own) = own else {
        return match listed.await {
            Ok(tags) => {
                let own = Page { items: Vec::new(), more: false };
                Ok(Some((merge(own, &tags, after, limit), Freshness::Current)))
            }
            Err(error) if error.fault().is_missing() => Ok(None),
            Err(error) => Err(error),
        };
    };
    Ok(Some(match tokio::time::timeout(LIST_TIMEOUT, listed).await {
        Ok(Ok(tags)) => (merge(own, &tags, after, limit), Freshness::Current),
        Ok(Err(error)) if error.fault().is_missing() => (own, Freshness::Current),
        Ok(Err(error)) => {
            log_refresh_error(repository, &error);
            (own, Freshness::Stale(None))
        }
        Err(_) => (own, Freshness::Stale(None)),
    }))
}

/// Returns upstream's tags, sorted. Dropping the future does not stop the request.
pub(super) async fn upstream_tags(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    max_age: Duration,
) -> UpstreamResult<Arc<[Tag]>> {
    let known = upstreams.0.tag_lists.lock().get(repository).cloned();
    if let Some((tags, _)) = known.filter(|(_, at)| at.elapsed() < max_age) {
        return Ok(tags);
    }
    let upstream = upstream.clone();
    let work = |upstreams: Upstreams, key: RepositoryId| async move {
        let server = server::server(&upstreams, &key.registry, &upstream).await?;
        let mut tags =
            server.request(&upstream.repository, server.remote.tags_to_pull(&upstream.repository)).await?;
        tags.sort();
        tags.dedup();
        let tags: Arc<[Tag]> = tags.into();
        upstreams.0.tag_lists.lock().put(key, (tags.clone(), Instant::now()));
        Ok(tags)
    };
    upstreams.share(repository, Part::TagList, work).await
}

/// Returns upstream's tags after `after` that can be pulled through this registry: one more than `limit` at most.
fn tags_to_show(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
    tags: &[Tag],
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<Tag>> {
    let (reader, mut shown) = (store.metadata().read_local()?, Vec::new());
    for tag in &tags[tags.partition_point(|tag| Some(tag.as_str()) <= after)..] {
        if shown.len() > limit {
            break;
        }
        if may_ask(&reader, repository, upstream, &Reference::Tag(tag.clone()))? {
            shown.push(tag.clone());
        }
    }
    Ok(shown)
}
