//! Fetches the signatures of cached images from their upstream registry.

use std::sync::Arc;

use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, TryStreamExt as _};
use macros::boxed;
use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::upstream::Upstream;

use super::cosign;
use super::gate_input::MAX_DOCUMENTS_SIZE;
use super::subject::signature_manifests;
use crate::registry::Registry;
use crate::registry::configuration::configuration_of;
use crate::registry::error::Result;
use crate::registry::scan::is_image;
use crate::registry::upstream::UpstreamError;
use crate::registry::upstream::Withdrawals;

const MAX_CONCURRENT_SIGNATURES: usize = 4;

impl Registry {
    /// Fetches the signatures of an image with their layers: its referrers, and the tag that cosign's version 2 uses.
    #[boxed]
    pub async fn fetch_signatures(
        &self,
        repository: &RepositoryId,
        upstream: &Upstream,
        image: &Digest,
    ) -> Result<(), Arc<UpstreamError>> {
        self.upstreams
            .refresh_referrers(self, repository, upstream, *image, Withdrawals::UnlessGated)
            .await?;
        if let Ok(tag) = cosign::signature_tag(image).parse() {
            match self.upstreams.fetch_tag(self, repository, upstream, &tag).await {
                Err(error) if error.is_missing() => {}
                refreshed => refreshed?,
            }
        }
        let documents = self.gate_documents(repository, image).await.map_err(UpstreamError::from)?;
        let fetch = |manifest| self.upstreams.fetch_layers(self, repository, upstream, manifest);
        let documents = futures::stream::iter(documents).map(Ok);
        documents.try_for_each_concurrent(MAX_CONCURRENT_SIGNATURES, fetch).await
    }

    /// Returns the manifests whose layers a gate reads: the signatures of an image, and `image` itself if it is a small
    /// artifact and no container image, because it may be a signature.
    async fn gate_documents(&self, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
        let mut documents = signature_manifests(&self.metadata.read_local()?, repository, image)?;
        if let Some((found, content)) = self.read_manifest(repository, &Reference::Digest(*image)).await?
            && let Ok(manifest) = Manifest::parse(Some(&found.media_type), &content)
        {
            let size = manifest.blobs.iter().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
            let is_artifact = !is_image(&manifest) || configuration_of(&manifest).is_none();
            documents.extend((is_artifact && size <= MAX_DOCUMENTS_SIZE).then_some(*image));
        }
        Ok(documents)
    }
}
