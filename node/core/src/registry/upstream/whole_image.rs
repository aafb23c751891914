//! Fetches everything that belongs to a cached image. Clients pull only their own platform, and few pull signatures, so
//! a copy of what is cached would lack the rest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, TryStreamExt as _};
use macros::boxed;
use outgoing::RemoteError;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::referrer::fallback_tag;
use proto::upstream::Upstream;

use super::{PullThroughCache, REFRESH_TIMEOUT, UpstreamError, UpstreamResult, is_complete};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::registry::push::ManifestRefusal;

const MAX_CONCURRENT_MANIFESTS: usize = 4;
/// Endings of the tags under which cosign stores signatures, attestations and SBOMs.
const COSIGN_TAG_ENDINGS: [&str; 3] = ["sig", "att", "sbom"];
/// Longest pause of a rate limit that a fetch waits for, and how often it does. Some registries allow one manifest a
/// second.
const MAX_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSES: usize = 30;

impl Registry {
    /// Makes a cached image as complete as a pushed one, for a job that copies it. Does nothing for other images.
    /// Fails if platforms or layers that upstream has are still missing. Cancel safe.
    #[boxed]
    pub async fn complete_cached_image(
        &self,
        repository: &RepositoryId,
        image: Digest,
    ) -> UpstreamResult<()> {
        let Some(upstream) = self.upstream_of(repository).map_err(UpstreamError::from)? else {
            return Ok(());
        };
        if self.is_pushed_here(repository, &image).map_err(UpstreamError::from)? {
            return Ok(());
        }
        let is_whole = || async { is_whole(self, repository, &image).await.map_err(UpstreamError::from) };
        // The passes of an import bring the signatures.
        if upstream.import.is_some() && is_whole().await? {
            return Ok(());
        }
        let mut fetch = std::pin::pin!(self.upstreams.join_fetch(self, repository, &upstream, image));
        let fetched = match tokio::time::timeout(REFRESH_TIMEOUT, &mut fetch).await {
            Ok(fetched) => fetched,
            // A silent registry must not hold up the job only because it may have signatures.
            Err(_) if is_whole().await? => return Ok(()),
            Err(_) => fetch.await,
        };
        if fetched.is_err() && is_whole().await? { Ok(()) } else { fetched }
    }
}

impl PullThroughCache {
    /// Fetches the images of an index and the manifests attached to any of them, with their layers. Skips those that
    /// upstream does not have. If upstream is unavailable or refuses the login, keeps the cached parts: callers check
    /// whether they are enough. Dropping the future does not stop the fetch, and a repeated call joins it.
    #[boxed]
    pub async fn fetch_whole_image(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> UpstreamResult<()> {
        match self.join_fetch(registry, repository, upstream, image).await {
            Err(error) if error.is_outage() || is_denial(&error) => Ok(()),
            done => done,
        }
    }

    async fn join_fetch(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> UpstreamResult<()> {
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let (key, repository) = ((repository.clone(), image), repository.clone());
        let work = move || async move { this.fetch_parts(&registry, &repository, &upstream, image).await };
        let done = self.0.whole_images.run(&self.0.tasks, key, work).await;
        done.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    async fn fetch_parts(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: Digest,
    ) -> UpstreamResult<()> {
        let mut fetched = BTreeSet::new();
        // Each round can add manifests that name further ones. Callers refuse an image with more than the maximum.
        while fetched.len() <= MAX_MANIFESTS {
            let mut parts = known_parts(registry, repository, &image).await.map_err(UpstreamError::from)?;
            parts.retain(|part| fetched.insert(*part));
            if parts.is_empty() {
                break;
            }
            let fetch = |part| self.fetch_part(registry, repository, upstream, part);
            futures::stream::iter(parts)
                .map(Ok)
                .try_for_each_concurrent(MAX_CONCURRENT_MANIFESTS, fetch)
                .await?;
        }
        Ok(())
    }

    /// Fetches one manifest with its layers, and the manifests that are attached to it.
    async fn fetch_part(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<()> {
        if registry.is_pushed_here(repository, &digest).map_err(UpstreamError::from)? {
            return Ok(());
        }
        if registry.stored_manifest(repository, &digest).map_err(UpstreamError::from)?.is_none() {
            let reference = Reference::Digest(digest);
            unless_absent(patiently(|| self.refresh(registry, repository, upstream, &reference)).await)?;
        }
        patiently(|| self.fetch_layers(registry, repository, upstream, digest)).await?;
        for ending in COSIGN_TAG_ENDINGS {
            let Some(Ok(tag)) = fallback_tag(&digest).map(|tag| format!("{tag}.{ending}").parse()) else {
                continue;
            };
            unless_absent(patiently(|| self.fetch_tag(registry, repository, upstream, &tag)).await)?;
        }
        patiently(|| self.refresh_referrers(registry, repository, upstream, digest)).await
    }
}

/// Repeats a step after the short pauses of a rate limit.
async fn patiently<F: Future<Output = UpstreamResult<()>>>(step: impl Fn() -> F) -> UpstreamResult<()> {
    for _ in 0..MAX_PAUSES {
        let done = step().await;
        match done.as_ref().err().and_then(|error| error.retry_after()) {
            Some(pause) if pause <= MAX_PAUSE => tokio::time::sleep(pause).await,
            _ => return done,
        }
    }
    step().await
}

/// Accepts that upstream lacks a part, or has one that cannot be stored.
fn unless_absent(fetched: UpstreamResult<()>) -> UpstreamResult<()> {
    match fetched {
        Err(error) if matches!(*error, UpstreamError::Refused(ManifestRefusal::OverQuota(_))) => Err(error),
        // Some registries answer 400 for a tag that they do not have.
        Err(error) if error.is_missing() || error.is_unusable() || is_bad_request(&error) => Ok(()),
        fetched => fetched,
    }
}

/// Whether all platforms of an image are here, and the layers of all its manifests.
pub(super) async fn is_whole(registry: &Registry, repository: &RepositoryId, image: &Digest) -> Result<bool> {
    let manifests = registry.image_manifests(repository, image).await?.unwrap_or_default();
    for manifest in &manifests {
        if !is_complete(registry, repository, &manifest.digest)? {
            return Ok(false);
        }
    }
    Ok(registry.missing_entries(repository, &manifests)?.is_empty())
}

fn is_denial(error: &UpstreamError) -> bool {
    matches!(error, UpstreamError::Remote { source: RemoteError::Denied(_), .. })
}

fn is_bad_request(error: &UpstreamError) -> bool {
    matches!(error, UpstreamError::Remote { source: RemoteError::Refused(_), .. })
}

/// Returns the cached manifests of the image, and the missing entries of its indexes.
async fn known_parts(registry: &Registry, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
    let manifests = registry.image_manifests(repository, image).await?.unwrap_or_default();
    let missing = registry.missing_entries(repository, &manifests)?;
    Ok(manifests.iter().map(|manifest| manifest.digest).chain(missing).collect())
}
