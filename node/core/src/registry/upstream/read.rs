//! Decides when a read asks upstream, how long it waits, and which image a tag names. All APIs read through this.
//!
//! The caller checks first that its client may fetch from upstream, and may let the node that fetches answer instead.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use macros::boxed;
use outgoing::RemoteError;
use peer::LogThrottle;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::upstream::Upstream;

use super::imports::may_ask;
use super::pending_tag::Progress;
use super::{NOT_FOUND_TTL, PullThroughCache, UpstreamError, UpstreamResult, is_complete};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::telemetry::log::error_chain;

/// Maximum time for upstream to respond if the content is already here.
pub const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for upstream to respond to a client that may be about to push.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits the log lines about cached images that cannot be compared with upstream, for example because a password has
/// expired.
static STALE_LOG: LogThrottle = LogThrottle::new();

#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// The client wants only an image that upstream confirms now.
    pub wants_newest: bool,
    /// The client reads the manifest, and so probably its layers.
    pub needs_layers: bool,
}

/// What this node has of the requested content before it asks upstream.
#[derive(Clone, Copy, Debug)]
pub struct CachedContent {
    pub exists: bool,
    pub is_fresh: bool,
    /// Time since the last comparison with upstream, if it is known.
    pub age: Option<Duration>,
    /// The client may only be checking whether it has to push the content. So a failure of upstream is "not found".
    pub may_precede_push: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    Current,
    /// Upstream may have something newer. Contains the time since the last comparison, if it is known.
    Stale(Option<Duration>),
}

impl CachedContent {
    /// Returns how current the content is if upstream is not asked.
    pub fn freshness(self) -> Freshness {
        if self.is_fresh { Freshness::Current } else { Freshness::Stale(self.age) }
    }
}

/// Manifest with which a read is answered.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// What to read from the state: the requested reference, or the digest of a tag that is not stored yet.
    pub reference: Reference,
    pub freshness: Freshness,
}

impl PullThroughCache {
    /// Returns what this node has of a manifest. `None`: the stored one can be served, and nothing has to be fetched.
    #[boxed]
    pub async fn cached_manifest(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        options: ReadOptions,
    ) -> Result<Option<CachedContent>> {
        if upstream.import.is_some()
            && !may_ask(&registry.metadata.read_local()?, repository, upstream, reference)?
        {
            return Ok(None);
        }
        // In this order, a tag that is stored in between is still found.
        let pending = match reference {
            Reference::Tag(tag) => self.pending_tag(registry, repository, tag)?,
            Reference::Digest(_) => None,
        };
        let found = registry.find_manifest(repository, reference).await?;
        if options.wants_newest {
            self.forget_missing(repository, reference);
        }
        let (age, is_valid) = self.age(repository, reference).unzip();
        let is_fresh = match (reference, &pending) {
            // The content of a digest never changes.
            (Reference::Digest(_), _) => found.is_some(),
            _ if options.wants_newest || is_valid != Some(true) => false,
            (_, None) => found.is_some(),
            // An incomplete image takes the place of a complete one only while upstream is known to work.
            (_, Some(pending)) => pending.former.is_none() || pending.progress == Progress::Fetching,
        };
        if is_fresh
            && pending.is_none()
            && let Some(found) = &found
            && (!options.needs_layers || is_complete(registry, repository, &found.digest)?)
        {
            return Ok(None);
        }
        Ok(Some(CachedContent { exists: found.is_some(), is_fresh, age, may_precede_push: false }))
    }

    /// Fetches a manifest or compares it with upstream, if necessary. Its layers may still be missing. In an outage,
    /// a tag names its last complete image.
    #[boxed]
    pub async fn resolve(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        reference: &Reference,
        mut cached: CachedContent,
    ) -> UpstreamResult<Resolved> {
        let pending = || match reference {
            Reference::Tag(tag) => self.pending_tag(registry, repository, tag).map_err(UpstreamError::from),
            Reference::Digest(_) => Ok(None),
        };
        cached.exists |= pending()?.is_some();
        // With an older image to serve, the caller gets no error after which it could wait for room.
        let refresh = self.with_room(
            || self.refresh(registry, repository, upstream, reference),
            |error: &Arc<UpstreamError>| cached.exists && error.lacks_room(),
        );
        let freshness = self.revalidate(repository, upstream, cached, refresh).await?;
        let Some(pending) = pending()? else {
            return Ok(Resolved { reference: reference.clone(), freshness });
        };
        let is_available = freshness == Freshness::Current && pending.progress != Progress::Interrupted;
        Ok(if is_available || pending.former.is_none() {
            Resolved { reference: Reference::Digest(pending.digest), freshness }
        } else {
            Resolved { reference: reference.clone(), freshness: Freshness::Stale(cached.age) }
        })
    }

    /// Runs `refresh` unless the content is fresh. If the content is here, a failure only makes it stale.
    pub async fn revalidate(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        cached: CachedContent,
        refresh: impl Future<Output = UpstreamResult<()>>,
    ) -> UpstreamResult<Freshness> {
        if cached.is_fresh {
            return Ok(Freshness::Current);
        }
        let refreshed = if cached.may_precede_push {
            self.wait_before_push(upstream, refresh).await
        } else if cached.exists {
            tokio::time::timeout(REFRESH_TIMEOUT, refresh).await.ok()
        } else {
            return refresh.await.map(|()| Freshness::Current);
        };
        match refreshed {
            Some(Ok(())) => return Ok(Freshness::Current),
            // Upstream has the image, and there may be room after a running copy.
            Some(Err(error)) if !cached.exists && error.lacks_room() => return Err(error),
            _ if !cached.exists => {
                let host = upstream.url.clone();
                return Err(Arc::new(UpstreamError::Remote { host, source: RemoteError::NotFound }));
            }
            Some(Err(error)) => log_refresh_error(repository, &error),
            None => {}
        }
        Ok(Freshness::Stale(cached.age))
    }

    /// Waits briefly for `refresh`. A push checks each of its manifests, so only the first check waits for a silent
    /// registry.
    async fn wait_before_push(
        &self,
        upstream: &Upstream,
        refresh: impl Future<Output = UpstreamResult<()>>,
    ) -> Option<UpstreamResult<()>> {
        let is_silent =
            self.0.silent.lock().peek(&upstream.url).is_some_and(|since| since.elapsed() < NOT_FOUND_TTL);
        // Also without a wait, the request is started. Its response ends the silence.
        let timeout = if is_silent { Duration::ZERO } else { PUSH_TIMEOUT };
        let refreshed = tokio::time::timeout(timeout, refresh).await.ok();
        if refreshed.is_none() && !is_silent {
            self.0.silent.lock().put(upstream.url.clone(), Instant::now());
        }
        refreshed
    }

    /// Returns the image that a tag names at this node, and whether the tag still waits for parts of it.
    #[boxed]
    pub async fn newest_image(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        tag: &Tag,
    ) -> Result<Option<(Digest, bool)>> {
        if let Some(pending) = self.pending_tag(registry, repository, tag)? {
            return Ok(Some((pending.digest, true)));
        }
        let found = registry.find_manifest(repository, &Reference::Tag(tag.clone())).await?;
        Ok(found.map(|found| (found.digest, false)))
    }
}

/// Logs a failed refresh. Outages and missing images are logged elsewhere, with one line for many pulls.
pub(super) fn log_refresh_error(repository: &RepositoryId, error: &Arc<UpstreamError>) {
    if !error.is_outage() && !error.is_missing() && STALE_LOG.count(tokio::time::Instant::now()).is_some() {
        let reason = error_chain(error);
        tracing::warn!(%repository, reason, "cannot refresh from upstream: served the cached content");
    }
}
