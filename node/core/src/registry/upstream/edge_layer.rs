//! Keeps at an edge the layers that another node passes on from upstream.
//!
//! Such a layer has no record yet, so the edge cannot fetch it as it fetches others. It writes the bytes down while its
//! clients read them. At the end the other node has committed the layer, and the file becomes a cached copy.

use std::sync::Arc;

use blobs::Upload;
use bytes::Bytes;
use cluster_core::key::RepositoryId;
use futures::stream::BoxStream;
use macros::boxed;
use proto::digest::Digest;

use super::layer::LayerImport;
use super::running::Part;
use super::{PullThroughCache, REFRESH_TIMEOUT, UpstreamError, UpstreamResult};
use crate::registry::Registry;
use crate::registry::error::Result;

impl PullThroughCache {
    /// Starts to write down the `size` bytes of a layer. If another request has done so meanwhile, joins that one and
    /// drops `bytes`. Dropping the future does not stop it.
    #[boxed]
    pub async fn receive_layer(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        (digest, size): (Digest, u64),
        bytes: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> UpstreamResult<Option<Arc<LayerImport>>> {
        let (this, registry, id, repository) =
            (self.clone(), registry.clone(), repository, repository.clone());
        let work = async move {
            if let Some(running) = this.running_import(&repository, digest) {
                return Ok(Some(running));
            }
            registry.blobs.check_space(size).await.map_err(|error| UpstreamError::Registry(error.into()))?;
            let (own_registry, own_repository) = (registry.clone(), repository.clone());
            let store = move |upload: Upload| async move {
                let kept = keep(&own_registry, &own_repository, (digest, size), &upload, bytes).await;
                kept.inspect_err(|_| upload.cancel()).map_err(UpstreamError::from)
            };
            Ok(Some(this.start_import(&registry, repository, digest, (Some(size), None), store).await?))
        };
        self.0.running.share(id, Part::Layer(digest), work).await
    }
}

async fn keep(
    registry: &Registry,
    repository: &RepositoryId,
    (digest, size): (Digest, u64),
    upload: &Upload,
    bytes: BoxStream<'static, std::io::Result<Bytes>>,
) -> Result<()> {
    upload.append(Some(0), Some(size), bytes).await?;
    let copy = upload.finish(digest).await?;
    match tokio::time::timeout(REFRESH_TIMEOUT, registry.find_blob(repository, &digest)).await {
        Ok(Ok(Some((recorded, _)))) => {
            let adopted = registry.blobs.adopt(&copy, recorded.generation).await?;
            registry.blobs.add_received_copy(adopted);
        }
        // The other node had no room for the layer, or this edge was just cut off. Clients still get the checked bytes.
        _ => _ = registry.blobs.remove(&digest, copy.generation).await?,
    }
    Ok(())
}
