//! Fetches everything that belongs to a cached image. Clients pull only their own platform, and few pull signatures, so
//! a copy of what is cached would lack the rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::RemoteError;
use proto::digest::Digest;
use proto::image_manifests::MAX_MANIFESTS;
use proto::name::Reference;
use proto::referrer::fallback_tag;
use proto::upstream::Upstream;

use super::{PullThroughCache, UpstreamError, UpstreamResult};
use crate::registry::Registry;
use crate::registry::error::Result;

const MAX_CONCURRENT_MANIFESTS: usize = 4;
/// Endings of the tags under which cosign stores signatures, attestations and SBOMs.
const COSIGN_TAG_ENDINGS: [&str; 3] = ["sig", "att", "sbom"];

impl PullThroughCache {
    /// Fetches the images of an index and the manifests attached to any of them, with their layers. Skips those that
    /// upstream does not have. If upstream is unavailable or refuses the login, keeps the cached parts: callers check
    /// whether they are enough. Dropping the future does not stop the fetch, and a repeated call joins it.
    pub async fn fetch_whole_image(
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
        match done.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping))) {
            Err(error) if error.is_outage() || is_denial(&error) => Ok(()),
            done => done,
        }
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
        let is_here = registry.stored_manifest(repository, &digest).map_err(UpstreamError::from)?.is_some();
        let tags = COSIGN_TAG_ENDINGS
            .iter()
            .filter_map(|ending| format!("{}.{ending}", fallback_tag(&digest)?).parse().ok())
            .map(Reference::Tag);
        let references: Vec<_> =
            (!is_here).then_some(Reference::Digest(digest)).into_iter().chain(tags).collect();
        for reference in references {
            match self.refresh(registry, repository, upstream, &reference).await {
                // Some registries answer 400 for a tag that they do not have.
                Err(error) if error.is_missing() || error.is_unusable() || is_bad_request(&error) => {}
                refreshed => refreshed?,
            }
        }
        self.refresh_referrers(registry, repository, upstream, digest).await?;
        self.fetch_layers(registry, repository, upstream, digest).await
    }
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
