//! Reads and refreshes a manifest of a cache, for clients and jobs. Limits how long a client waits for upstream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Fetcher, REFRESH_TIMEOUT, Refusal, Step};
use futures::future::BoxFuture;
use macros::boxed;
use proto::identity::NodeId;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;
use store::error::Result;
use store::pull::state_for;

use crate::runner::{ReadOptions, Resolved, Run};
use crate::shared_run::{Finish, share, share_refresh};
use crate::whole_image::complete_held_image;
use crate::{UpstreamError, UpstreamResult, Upstreams, log_refresh_error, missing, tag};

/// Maximum time for upstream to respond to a client that may be about to push.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// A push checks each of its manifests, so further checks within this time do not wait for a silent registry.
const SILENCE: Duration = Duration::from_secs(30);
const FINISH: Finish = |run| Box::pin(finish(run));

#[expect(
    clippy::large_enum_variant,
    reason = "nearly all are served, and a box would cost each pull an allocation"
)]
pub enum Reading {
    Served(Resolved),
    /// See [`Step::Forward`].
    Forward {
        node: NodeId,
        is_cached: bool,
    },
    /// Nothing is stored, and this party does not fetch.
    NotFetched(Fetcher),
}

/// Answers a client. The layers of the manifest may still be missing. In an outage, a tag names its last complete
/// image. Dropping the future does not stop the fetch.
#[boxed]
pub async fn read(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
    options: ReadOptions,
    fetcher: &(dyn Fn() -> Fetcher + Sync),
) -> Result<UpstreamResult<Reading>> {
    let run = Run::new(upstreams, repository, upstream, reference, options);
    let reader = state_for(upstreams.store(), repository, reference).await?;
    let failure = match run.plan(&reader, fetcher)? {
        Step::Serve(served) => return Ok(Ok(Reading::Served(run.resolve(&reader, served)?))),
        Step::Forward { node, is_cached } => return Ok(Ok(Reading::Forward { node, is_cached })),
        Step::Refuse(Refusal::NotFetched(fetcher)) => return Ok(Ok(Reading::NotFetched(fetcher))),
        Step::Refuse(refusal) => Some(Arc::new(run.error(refusal)?)),
        _ => {
            let has_image = run.fallback(&reader)?.is_some();
            drop(reader);
            let fetch = share(&run, FINISH);
            match wait(upstreams, upstream, options, has_image, fetch).await {
                Some(Ok(resolved)) => return Ok(Ok(Reading::Served(resolved))),
                failed => failed.and_then(Result::err),
            }
        }
    };
    Ok(match (run.fallback(&upstreams.store().metadata().read_local()?)?, failure) {
        (Some(stale), failure) => {
            failure.inspect(|error| log_refresh_error(repository, error));
            Ok(Reading::Served(stale))
        }
        (None, Some(error)) if !options.may_precede_push => Err(error),
        // The check before a push must not fail.
        (None, _) => Err(Arc::new(missing(upstream))),
    })
}

/// `None`: the client does not wait any longer.
async fn wait<T>(
    upstreams: &Upstreams,
    upstream: &Upstream,
    options: ReadOptions,
    has_image: bool,
    fetch: BoxFuture<'_, T>,
) -> Option<T> {
    if !options.may_precede_push {
        return if has_image {
            tokio::time::timeout(REFRESH_TIMEOUT, fetch).await.ok()
        } else {
            Some(fetch.await)
        };
    }
    let is_silent =
        upstreams.0.silent.lock().peek(&upstream.url).is_some_and(|since| since.elapsed() < SILENCE);
    let done = tokio::time::timeout(if is_silent { Duration::ZERO } else { PUSH_TIMEOUT }, fetch).await.ok();
    if done.is_none() && !is_silent {
        upstreams.0.silent.lock().put(upstream.url.clone(), Instant::now());
    }
    done
}

/// Makes sure that the manifest is here, and that a tag names the image that upstream has now, at least as a pending
/// tag. Dropping the future does not stop the fetch.
#[boxed]
pub async fn refresh(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
) -> UpstreamResult<Resolved> {
    share_refresh(upstreams, repository, upstream, reference, FINISH).await
}

/// Like [`refresh`], but also waits for the layers of a tag, and so for the tag to be stored.
#[boxed]
pub async fn fetch_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> UpstreamResult<()> {
    tag::fetch_until_stored(upstreams, repository, upstream, tag, FINISH).await
}

/// Compares a held tag with upstream although no client asks for it. A released image is fetched in the background.
#[boxed]
pub async fn check_held_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    upstream: &Upstream,
    tag: &Tag,
) -> UpstreamResult<()> {
    let (reference, options) =
        (Reference::Tag(tag.clone()), ReadOptions { wants_newest: true, ..ReadOptions::default() });
    finish(&mut Run { is_check: true, ..Run::new(upstreams, repository, upstream, &reference, options) })
        .await
        .map(drop)
}

/// Like [`tag::finish`]. If the cool-down now holds the tag, starts to fetch the rest of its served image.
async fn finish(run: &mut Run<'_>) -> UpstreamResult<Resolved> {
    let done = tag::finish(run).await;
    if run.answers.has_watched {
        complete_held_image(run.upstreams, run.repository, run.upstream, run.reference)
            .map_err(UpstreamError::from)?;
    }
    done
}
