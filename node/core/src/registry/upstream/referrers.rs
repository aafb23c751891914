//! Fetches the manifests that refer to an image in its upstream registry, such as signatures and bills of materials.

use std::sync::Arc;

use cluster_core::key::RepositoryId;
use cluster_core::state;
use futures::StreamExt as _;
use macros::boxed;
use proto::digest::Digest;
use proto::name::Reference;
use proto::upstream::Upstream;

use super::imports::can_do_without;
use super::{NOT_FOUND_TTL, PullThroughCache, UpstreamError, UpstreamResult};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::telemetry::log::error_chain;

const MAX_CONCURRENT_MANIFESTS: usize = 4;

impl PullThroughCache {
    /// Makes sure that the manifests that refer to `subject` upstream are here too, without their layers. Dropping the
    /// future does not stop the fetch.
    #[boxed]
    pub async fn refresh_referrers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        subject: Digest,
    ) -> UpstreamResult<()> {
        let (this, registry, upstream) = (self.clone(), registry.clone(), upstream.clone());
        let (key, repository) = ((repository.clone(), subject), repository.clone());
        let work = move || async move {
            match this.fetch_referrers(&registry, &repository, &upstream, subject).await {
                Err(error) if can_do_without(&registry, &repository, &upstream, &error) => Ok(()),
                fetched => fetched,
            }
        };
        let done = self.0.referrers.run(&self.0.tasks, key, work).await;
        done.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    async fn fetch_referrers(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        subject: Digest,
    ) -> UpstreamResult<()> {
        let server = self.server(registry, &repository.registry, upstream).await?;
        let listed = server.request(server.remote.referrers(&upstream.repository, &subject)).await?;
        let missing = missing_manifests(registry, repository, &listed).map_err(UpstreamError::from)?;
        let fetches = missing.into_iter().map(|referrer| async move {
            self.refresh(registry, repository, upstream, &Reference::Digest(referrer)).await
        });
        let mut fetches =
            futures::stream::iter(fetches.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_MANIFESTS);
        // An image is often signed shortly after its push, so an empty list is soon checked again.
        let mut uses_full_ttl = !listed.is_empty();
        while let Some(fetched) = fetches.next().await {
            match fetched {
                // Deleted upstream since it was listed.
                Err(error) if error.is_missing() => {}
                // For example a manifest of an unsupported type. The other referrers are still fetched.
                Err(error) if error.is_unusable() => {
                    uses_full_ttl = false;
                    let reason = error_chain(&error);
                    tracing::warn!(%repository, %subject, reason, "cannot store a referrer from upstream");
                }
                fetched => fetched?,
            }
        }
        let ttl = self.ttl(upstream);
        let ttl = if uses_full_ttl { ttl } else { NOT_FOUND_TTL.min(ttl) };
        self.record_checked(repository, &Reference::Digest(subject), ttl);
        Ok(())
    }
}

fn missing_manifests(
    registry: &Registry,
    repository: &RepositoryId,
    listed: &[Digest],
) -> Result<Vec<Digest>> {
    let reader = registry.metadata.read_local()?;
    let mut missing = Vec::new();
    for digest in listed {
        if state::manifest::manifest(&reader, repository, digest)?.is_none() {
            missing.push(*digest);
        }
    }
    Ok(missing)
}
