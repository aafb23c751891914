//! Fetches the images that prefetch rules name from upstream. Nodes then prefetch them like pushed ones.
//!
//! Only a rule for one repository fetches new tags. A pattern such as `*:*` would fetch every tag of every cached
//! repository, so it only completes the images that are cached already.

use std::sync::Arc;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::name::Reference;
use proto::name::RepositoryName;
use proto::prefetch::ImageSelector;
use proto::upstream::Upstream;

use super::read::Reading;
use super::runner::{ReadOptions, Resolved};
use super::whole_image::Requester;
use super::whole_image::is_whole;
use super::{
    Fetcher, MAX_LISTED_PENDING_TAGS, PullThroughCache, REFRESH_TIMEOUT, UpstreamError, UpstreamResult,
    advice,
};
use crate::registry::Registry;
use crate::registry::error::Result;
use crate::registry::tagged_images::{TaggedImage, images};

/// Maximum number of upstream's tags that one rule fetches.
pub(super) const MAX_TAGS: usize = 100;
/// Minimum time between two requests for upstream's list of tags.
const MIN_LIST_AGE: Duration = Duration::from_secs(60);

/// Images of a prefetch rule in a repository of a cache.
pub struct UpstreamSelection<'a> {
    registry: &'a Registry,
    selector: &'a ImageSelector,
    pub repository: RepositoryId,
    pub upstream: Upstream,
}

impl<'a> UpstreamSelection<'a> {
    /// `None`: the rule fetches nothing from upstream.
    pub fn of(registry: &'a Registry, selector: &'a ImageSelector) -> Result<Option<Self>> {
        let Some(name) = selector.repository() else { return Ok(None) };
        let repository = RepositoryId { registry: selector.registry().clone(), name };
        let upstream = registry.upstream_of(&repository)?;
        Ok(upstream.map(|upstream| Self { registry, selector, repository, upstream }))
    }

    /// Fetches the images with all their platforms and signatures, and follows tags that have moved. One image that
    /// fails does not stop the others. Cancel safe.
    #[boxed]
    pub async fn fetch(&self) -> UpstreamResult<()> {
        let mut result = Ok(());
        for reference in self.references().await? {
            result = result.and(self.fetch_image(&reference).await);
        }
        result
    }

    async fn fetch_image(&self, reference: &Reference) -> UpstreamResult<()> {
        let Self { registry, repository, upstream, .. } = self;
        let read =
            self.cache().read(registry, repository, upstream, reference, ReadOptions::default(), &|| {
                Fetcher::ThisNode
            });
        let Reading::Served(Resolved { manifest: Some((found, _)), .. }) =
            read.await.map_err(UpstreamError::from)??
        else {
            return Ok(());
        };
        match self.is_here(&Reference::Digest(found.digest)).await.map_err(UpstreamError::from)? {
            true => Ok(()),
            false => complete(registry, repository, found.digest).await,
        }
    }

    /// Returns the number of images that have not arrived completely, or what keeps them from arriving.
    #[boxed]
    pub async fn missing_images(&self) -> Result<u64, String> {
        match tokio::time::timeout(2 * REFRESH_TIMEOUT, self.count_missing()).await {
            Ok(counted) => counted.map_err(|error| advice(&error, self.upstream.credential.is_some())),
            Err(_) => Err(format!("{} does not answer in time", self.upstream.url)),
        }
    }

    async fn count_missing(&self) -> UpstreamResult<u64> {
        let mut missing = Vec::new();
        for reference in self.references().await? {
            if !self.is_here(&reference).await.map_err(UpstreamError::from)? {
                missing.push(reference);
            }
        }
        if let Some(first) = missing.first() {
            let Self { registry, repository, upstream, .. } = self;
            let server = (upstream.url.as_str(), upstream.credential.as_deref());
            self.cache()
                .test(registry, &repository.registry, server, Some((&upstream.repository, first)))
                .await?;
        }
        Ok(missing.len() as u64)
    }

    async fn is_here(&self, reference: &Reference) -> Result<bool> {
        match self.registry.find_manifest(&self.repository, reference).await? {
            // It is skipped, so nothing waits for it.
            Some(found) if self.registry.recall_of_image(&self.repository, &found.digest)?.is_some() => {
                Ok(true)
            }
            Some(found) => is_whole(self.registry, &self.repository, &found.digest).await,
            None => Ok(false),
        }
    }

    async fn references(&self) -> UpstreamResult<Vec<Reference>> {
        let Self { registry, selector, repository, upstream } = self;
        if let Some(reference) = selector.reference() {
            return Ok(vec![reference]);
        }
        let max_age = self.cache().ttl(upstream).max(MIN_LIST_AGE);
        let tags = self.cache().upstream_tags(registry, repository, upstream, max_age).await?;
        // Signatures come with their images.
        let tags = tags.iter().filter(|tag| selector.matches_own_tag(tag));
        let references: Vec<_> = tags.cloned().map(Reference::Tag).collect();
        if references.len() > MAX_TAGS {
            return Err(Arc::new(UpstreamError::TooManyTags(references.len())));
        }
        Ok(references)
    }

    fn cache(&self) -> &PullThroughCache {
        &self.registry.upstreams
    }
}

impl Registry {
    /// Fetches the other platforms and the signatures of the cached images that a rule matches, in the repositories for
    /// which this node fetches. One image that fails does not stop the others. Cancel safe.
    #[boxed]
    pub async fn complete_cached_images(&self, selector: &ImageSelector) -> UpstreamResult<()> {
        let mut result = Ok(());
        for TaggedImage { repository, digest, .. } in
            tokio::task::block_in_place(|| self.cached_images(selector)).map_err(UpstreamError::from)?
        {
            if !is_whole(self, &repository, &digest).await.map_err(UpstreamError::from)? {
                result = result.and(complete(self, &repository, digest).await);
            }
        }
        result
    }

    fn cached_images(&self, selector: &ImageSelector) -> Result<Vec<TaggedImage>> {
        let (reader, kind) = (self.metadata.read_local()?, RegistryDocument::PullThroughCacheRule);
        if state::document::documents(&reader, selector.registry(), kind, None, 1)?.items.is_empty() {
            return Ok(Vec::new());
        }
        let is_fetched_here = |name: &RepositoryName| {
            let repository = RepositoryId { registry: selector.registry().clone(), name: name.clone() };
            selector.matches_repository(name)
                && matches!(self.upstream_of(&repository), Ok(Some(upstream)) if upstream.import.is_none())
                && matches!(self.fetching_node(&repository), Ok(None))
        };
        let pending = state::pending_tag::all(&reader, MAX_LISTED_PENDING_TAGS)?.into_iter();
        let mut found = Vec::from_iter(pending.map(|(repository, tag, pending)| TaggedImage {
            repository,
            digest: pending.digest,
            tags: [tag].into(),
        }));
        found.retain(|image| {
            image.repository.registry == *selector.registry() && is_fetched_here(&image.repository.name)
        });
        found.extend(images(&reader, selector.registry(), is_fetched_here)?);
        found.retain(|image| selector.matches(&image.digest, image.tags.iter()));
        Ok(found)
    }
}

async fn complete(registry: &Registry, repository: &RepositoryId, image: Digest) -> UpstreamResult<()> {
    // The rule keeps the image only once its tag is stored.
    let _lease = match is_whole(registry, repository, &image).await.map_err(UpstreamError::from)? {
        true => None,
        false => Some(registry.lease_for_copy(repository, image).await.map_err(UpstreamError::from)?),
    };
    registry.fetch_whole_image(repository, image, Requester::Job).await
}
