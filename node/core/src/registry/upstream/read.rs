//! The entry points of the [runner](super::runner). They share a fetch among its callers, limit how long a client waits
//! for it, and remember its result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use cluster_core::plan::fetch::{Answer, Fetcher, Freshness, Outcome, REFRESH_TIMEOUT, Refusal, Step};
use cluster_core::state;
use futures::future::BoxFuture;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;

use super::imports::can_do_without;
use super::runner::{ReadOptions, Resolved, Run};
use super::running::Part;
use super::{
    AnswerKey, PullThroughCache, UpstreamError, UpstreamResult, Withdrawals, log_refresh_error, missing,
};
use crate::registry::Registry;
use crate::registry::error::Result;

/// Maximum time for upstream to respond to a client that may be about to push.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// A push checks each of its manifests, so further checks within this time do not wait for a silent registry.
const SILENCE: Duration = Duration::from_secs(30);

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

impl PullThroughCache {
    /// Answers a client. The layers of the manifest may still be missing. In an outage, a tag names its last complete
    /// image. Dropping the future does not stop the fetch.
    #[boxed]
    pub async fn read(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        options: ReadOptions,
        fetcher: &(dyn Fn() -> Fetcher + Sync),
    ) -> Result<UpstreamResult<Reading>> {
        let run = Run::new(registry, repository, upstream, reference, options);
        let reader = registry.state_for(repository, reference).await?;
        let failure = match run.plan(&reader, fetcher)? {
            Step::Serve(served) => return Ok(Ok(Reading::Served(run.resolve(&reader, served)?))),
            Step::Forward { node, is_cached } => return Ok(Ok(Reading::Forward { node, is_cached })),
            Step::Refuse(Refusal::NotFetched(fetcher)) => return Ok(Ok(Reading::NotFetched(fetcher))),
            Step::Refuse(refusal) => Some(Arc::new(run.error(refusal)?)),
            _ => {
                let has_image = run.fallback(&reader)?.is_some();
                drop(reader);
                let fetch = self.fetch(registry, repository, upstream, reference, options, run.tag_ttl);
                match self.wait(upstream, options, has_image, fetch).await {
                    Some(Ok(resolved)) => return Ok(Ok(Reading::Served(resolved))),
                    failed => failed.and_then(Result::err),
                }
            }
        };
        Ok(match (run.fallback(&registry.metadata.read_local()?)?, failure) {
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
        &self,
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
            self.0.silent.lock().peek(&upstream.url).is_some_and(|since| since.elapsed() < SILENCE);
        let done =
            tokio::time::timeout(if is_silent { Duration::ZERO } else { PUSH_TIMEOUT }, fetch).await.ok();
        if done.is_none() && !is_silent {
            self.0.silent.lock().put(upstream.url.clone(), Instant::now());
        }
        done
    }

    /// Makes sure that the manifest is here, and that a tag names the image that upstream has now, at least as a pending
    /// tag. Dropping the future does not stop the fetch.
    #[boxed]
    pub async fn refresh(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
    ) -> UpstreamResult<Resolved> {
        let resolved = self
            .fetch(registry, repository, upstream, reference, ReadOptions::default(), Duration::ZERO)
            .await?;
        if resolved.manifest.is_some() { Ok(resolved) } else { Err(Arc::new(missing(upstream))) }
    }

    /// Like [`Self::refresh`], but also waits for the layers of a tag, and so for the tag to be stored.
    #[boxed]
    pub async fn fetch_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> UpstreamResult<()> {
        match self.refresh(registry, repository, upstream, &Reference::Tag(tag.clone())).await?.pending {
            Some(image) => self.complete_tag(registry, repository, upstream, tag, image).await,
            None => Ok(()),
        }
    }

    /// Compares a held tag with upstream although no client asks for it. A released image is fetched in the background.
    #[boxed]
    pub async fn check_held_tag(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        tag: &Tag,
    ) -> UpstreamResult<()> {
        let (reference, options) =
            (Reference::Tag(tag.clone()), ReadOptions { wants_newest: true, ..ReadOptions::default() });
        run_to_end(Run { is_check: true, ..Run::new(registry, repository, upstream, &reference, options) })
            .await
            .map(drop)
    }

    fn fetch(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        options: ReadOptions,
        tag_ttl: Duration,
    ) -> BoxFuture<'static, UpstreamResult<Resolved>> {
        let (registry, id, upstream, name) =
            (registry.clone(), repository.clone(), upstream.clone(), reference.clone());
        // Another client that joins may need the content.
        let options = ReadOptions { needs_layers: true, ..options };
        let work = async move {
            run_to_end(Run { tag_ttl, ..Run::new(&registry, &id, &upstream, &name, options) }).await
        };
        self.0.running.share(repository, Part::Manifest(reference.clone()), work)
    }
}

/// Runs the steps, remembers upstream's answer, and starts what follows from it.
async fn run_to_end(mut run: Run<'_>) -> UpstreamResult<Resolved> {
    let done = run.finish().await;
    let Run { registry, repository, upstream, reference, asked_ms, .. } = run;
    let cache = &registry.upstreams;
    let stored = match reference {
        Reference::Tag(tag) => {
            stored_image(registry, repository, tag).map_err(UpstreamError::from)?.map(|image| (tag, image))
        }
        Reference::Digest(_) => None,
    };
    if let Some(at_ms) = asked_ms {
        let outcome = match &done {
            Ok(Resolved { manifest: Some((found, _)), freshness: Freshness::Current, .. }) => {
                matches!(reference, Reference::Tag(_)).then_some(Outcome::Names(found.digest))
            }
            Err(error) if error.is_missing() => Some(Outcome::Missing),
            Err(error) if error.is_recalled() => stored.map(|(_, image)| Outcome::Keeps(image)),
            _ => None,
        };
        if let Some(outcome) = outcome {
            cache
                .0
                .answers
                .lock()
                .put(AnswerKey::new(repository, upstream, reference.clone()), Answer { at_ms, outcome });
        }
        if !done.as_ref().is_err_and(UpstreamError::is_outage) {
            cache.0.silent.lock().pop(&upstream.url);
        }
    }
    match (&done, stored) {
        // A tag that has moved is in use, so its new image is fetched at once.
        (Ok(Resolved { pending: Some(image), .. }), Some((tag, _))) => {
            drop(cache.complete_tag(registry, repository, upstream, tag, *image));
        }
        (Err(error), Some((tag, _)))
            if error.is_missing()
                && asked_ms.is_some()
                && upstream.import.is_none()
                && !cache
                    .drop_withdrawn_tag(registry, repository, upstream, tag, Withdrawals::UnlessGated)
                    .await =>
        {
            tracing::warn!(%repository, %tag, "the upstream registry no longer has this tag, or hides it: serving the cached image");
        }
        _ => {}
    }
    if run.answers.has_watched {
        cache.complete_held_image(registry, repository, upstream, reference).map_err(UpstreamError::from)?;
    }
    done.map_err(|error| {
        let is_missing =
            matches!(reference, Reference::Tag(_)) && can_do_without(registry, repository, upstream, &error);
        Arc::new(if is_missing { missing(upstream) } else { error })
    })
}

fn stored_image(registry: &Registry, repository: &RepositoryId, tag: &Tag) -> Result<Option<Digest>> {
    Ok(state::tag::tag(&registry.metadata.read_local()?, repository, tag)?.map(|record| record.digest))
}
