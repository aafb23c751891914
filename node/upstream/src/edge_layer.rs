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
use store::Store;
use store::error::Result;
use store::pull::find_blob;

use crate::layer::{LayerImport, running_import, start_import};
use crate::running::Part;
use crate::{REFRESH_TIMEOUT, UpstreamError, UpstreamResult, Upstreams};

/// Starts to write down the `size` bytes of a layer. If another request has done so meanwhile, joins that one and
/// drops `bytes`. Dropping the future does not stop it.
#[boxed]
pub async fn receive_layer(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    digest: Digest,
    size: u64,
    bytes: BoxStream<'static, std::io::Result<Bytes>>,
) -> UpstreamResult<Option<Arc<LayerImport>>> {
    let work = |upstreams: Upstreams, repository: RepositoryId| async move {
        if let Some(running) = running_import(&upstreams, &repository, digest) {
            return Ok(Some(running));
        }
        upstreams
            .store()
            .blobs()
            .check_space(size)
            .await
            .map_err(|error| UpstreamError::Registry(error.into()))?;
        let (own_store, own_repository) = (upstreams.store().clone(), repository.clone());
        let fill = move |upload: Upload| async move {
            let kept = keep(&own_store, &own_repository, digest, size, &upload, bytes).await;
            kept.inspect_err(|_| upload.cancel()).map_err(UpstreamError::from)
        };
        Ok(Some(start_import(&upstreams, repository, digest, Some(size), None, fill).await?))
    };
    upstreams.share(repository, Part::Layer(digest), work).await
}

async fn keep(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
    size: u64,
    upload: &Upload,
    bytes: BoxStream<'static, std::io::Result<Bytes>>,
) -> Result<()> {
    upload.append(Some(0), Some(size), bytes).await?;
    let copy = upload.finish(digest).await?;
    match tokio::time::timeout(REFRESH_TIMEOUT, find_blob(store, repository, &digest)).await {
        Ok(Ok(Some((recorded, _)))) => {
            let adopted = store.blobs().adopt(&copy, recorded.generation).await?;
            store.blobs().add_received_copy(adopted);
        }
        // The other node had no room for the layer, or this edge was just cut off. Clients still get the checked bytes.
        _ => _ = store.blobs().remove(&digest, copy.generation).await?,
    }
    Ok(())
}
