//! Fetches layers from upstream registries. Each is fetched once and passed on to clients while it arrives.
//!
//! Clients get the last bytes only when the whole layer matches its digest and is stored. So a wrong layer never looks
//! complete, and a layer that a client has received completely is stored. The exception is a layer that cannot be
//! stored, for example because the disk is full: each client then gets it from upstream through this node.

use std::collections::HashMap;
use std::sync::Arc;

use blobs::{BlobError, Tail, Upload, UploadOwner};
use bytes::Bytes;
use cluster_core::command::image::PushRules;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use outgoing::HttpResponse;
use parking_lot::Mutex;
use proto::digest::{Digest, Hasher};
use proto::settings::Scenario;
use proto::upstream::Upstream;
use tokio::sync::watch;

use super::remote_layer::{RemoteLayer, wrong_digest};
use super::{PullThroughCache, UpstreamError, UpstreamResult, author};
use crate::registry::Registry;
use crate::registry::error::RegistryError;
use crate::telemetry::log::error_chain;

/// Number of bytes at the end of a layer that are held back until it is checked.
pub const HELD_BACK_SIZE: u64 = 64 << 10;
const CHUNK_SIZE: usize = 256 << 10;

/// Layers that are being fetched.
pub(super) type LayerImports = Mutex<HashMap<(RepositoryId, Digest), Arc<LayerImport>>>;
/// Bytes for one client.
type ClientStream = BoxStream<'static, UpstreamResult<Bytes>>;

/// A layer that is being fetched.
pub struct LayerImport {
    /// Size in bytes, if the upstream registry sent it.
    pub size: Option<u64>,
    source: RemoteLayer,
    tail: Tail,
    outcome: watch::Receiver<Option<UpstreamResult<()>>>,
}

impl LayerImport {
    /// Waits until the whole layer is stored. Dropping the future does not stop the fetch.
    pub async fn done(&self) -> UpstreamResult<()> {
        let mut outcome = self.outcome.clone();
        let done = outcome.wait_for(Option::is_some).await.map(|done| done.clone());
        done.ok().flatten().unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    /// Returns all `size` bytes in order. The last [`HELD_BACK_SIZE`] bytes follow once the whole layer is checked and
    /// stored. Dropping the stream does not stop the fetch.
    pub fn bytes(self: Arc<Self>, size: u64) -> impl Stream<Item = UpstreamResult<Bytes>> + Send {
        let rest: Option<ClientStream> = None;
        stream::try_unfold((0, rest), move |(at, mut rest)| {
            let this = self.clone();
            async move {
                if rest.is_none() {
                    match this.stored_bytes(at, size).await {
                        Err(error) if error.is_storage_failure() => {
                            rest = Some(this.remaining_bytes(at).await?)
                        }
                        stored => {
                            return Ok(stored?.map(|bytes| {
                                let next = at + bytes.len() as u64;
                                (bytes, (next, None))
                            }));
                        }
                    }
                }
                let bytes = match &mut rest {
                    Some(rest) => rest.next().await.transpose()?,
                    None => None,
                };
                Ok(bytes.map(|bytes| (bytes, (at, rest))))
            }
        })
    }

    /// Returns the next bytes from the upload. `None`: the client has all of them.
    async fn stored_bytes(&self, at: u64, size: u64) -> UpstreamResult<Option<Bytes>> {
        let held_back_start = size.saturating_sub(HELD_BACK_SIZE);
        if at >= size {
            return Ok(None);
        }
        let end = if at < held_back_start { held_back_start } else { size };
        if at >= held_back_start {
            self.done().await?;
        }
        let max_length = usize::try_from(end - at).unwrap_or(CHUNK_SIZE).min(CHUNK_SIZE);
        let bytes = self.tail.read(at, max_length).await.map_err(|error| Arc::new(blob_error(error)))?;
        if bytes.is_empty() {
            // The fetch failed. Return its error.
            self.done().await?;
            return Err(Arc::new(blob_error(BlobError::Damaged)));
        }
        Ok(Some(bytes))
    }

    /// Returns the bytes from `offset` on directly from upstream, because the layer could not be stored. First reads
    /// the earlier bytes from disk, because the digest covers them too.
    async fn remaining_bytes(&self, offset: u64) -> UpstreamResult<ClientStream> {
        let mut hasher = Hasher::new(self.source.digest.algorithm());
        let mut hashed = 0;
        while hashed < offset {
            let max_length = usize::try_from(offset - hashed).unwrap_or(CHUNK_SIZE).min(CHUNK_SIZE);
            let bytes =
                self.tail.read(hashed, max_length).await.map_err(|error| Arc::new(blob_error(error)))?;
            if bytes.is_empty() {
                return Err(Arc::new(blob_error(BlobError::Damaged)));
            }
            hasher.update(&bytes);
            hashed += bytes.len() as u64;
        }
        Ok(self.source.clone().checked_bytes(None, offset, hasher).map_err(Arc::new).boxed())
    }
}

fn blob_error(error: BlobError) -> UpstreamError {
    RegistryError::from(error).into()
}

struct LayerFetch {
    registry: Registry,
    repository: RepositoryId,
    source: RemoteLayer,
    upload: Upload,
}

impl PullThroughCache {
    /// Starts to fetch a layer, or joins the running fetch. `None`: the layer is stored already. Dropping the future
    /// does not stop the fetch.
    pub async fn import(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<Option<Arc<LayerImport>>> {
        let key = (repository.clone(), digest);
        let (this, registry) = (self.clone(), registry.clone());
        let (repository, upstream) = (repository.clone(), upstream.clone());
        let work = move || async move {
            // Both checks run inside the shared task, so that no other fetch of this layer can start between them.
            let running = this.0.imports.lock().get(&(repository.clone(), digest)).cloned();
            if running.is_some() {
                return Ok(running);
            }
            // Another fetch may have ended since the caller found the layer missing.
            if is_stored(&registry, &repository, &digest).map_err(UpstreamError::from)? {
                return Ok(None);
            }
            this.start_fetch(registry, repository, &upstream, digest).await.map(Some).map_err(Arc::new)
        };
        let import = self.0.layers.run(&self.0.tasks, key, work).await;
        import.unwrap_or_else(|| Err(Arc::new(UpstreamError::Stopping)))
    }

    /// Returns the size of a layer, if it is known, and its bytes directly from upstream. Stores nothing.
    pub async fn pass_on(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> UpstreamResult<(Option<u64>, ClientStream)> {
        let (layer, response) = self.open_layer(registry, repository, upstream, digest).await?;
        let (size, hasher) = (layer.size, Hasher::new(digest.algorithm()));
        // An empty layer is checked here, because the client sees its response as complete before the stream can fail.
        if size == Some(0) && hasher.clone().finish() != digest {
            return Err(Arc::new(wrong_digest(layer.server.remote.host())));
        }
        Ok((size, layer.checked_bytes(Some(response), 0, hasher).map_err(Arc::new).boxed()))
    }

    /// Starts the download of a layer.
    async fn open_layer(
        &self,
        registry: &Registry,
        repository: &RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> Result<(RemoteLayer, HttpResponse), UpstreamError> {
        let server = self
            .server(registry, &repository.registry, &upstream.url, upstream.credential.as_deref())
            .await?;
        let name = upstream.repository.clone();
        let (response, size) = server.request(server.remote.blob(&name, &digest, 0)).await?;
        let max_size = registry.room_in_layer(repository, 0, size)?;
        Ok((RemoteLayer { server, repository: name, digest, size, max_size }, response))
    }

    async fn start_fetch(
        &self,
        registry: Registry,
        repository: RepositoryId,
        upstream: &Upstream,
        digest: Digest,
    ) -> Result<Arc<LayerImport>, UpstreamError> {
        let (source, response) = self.open_layer(&registry, &repository, upstream, digest).await?;
        registry.blobs.check_space(source.size.unwrap_or(0)).await.map_err(blob_error)?;
        registry.check_storage_quota(&repository)?;
        registry.ensure_repository(&repository, Scenario::PullThroughCache, &author()).await?;
        // Each registry has its own upload owner, so that it cannot use up another registry's limit on open uploads.
        let principal = format!("pull-through cache of {}", repository.registry);
        let owner = UploadOwner::new(principal, repository.to_string());
        let upload = registry.blobs.start_upload(owner, digest.algorithm()).await.map_err(blob_error)?;
        let tail = upload.tail().await.map_err(blob_error)?;
        let (finished, outcome) = watch::channel(None);
        let import = Arc::new(LayerImport { size: source.size, source: source.clone(), tail, outcome });
        let key = (repository.clone(), digest);
        self.0.imports.lock().insert(key.clone(), import.clone());
        let fetch = LayerFetch { registry, repository, source, upload };
        let this = self.clone();
        self.0.tasks.spawn(async move {
            let outcome = fetch.run(response).await;
            if let Err(error) = &outcome {
                fetch.upload.cancel();
                if !error.is_outage() {
                    let reason = error_chain(error);
                    tracing::warn!(repository = %fetch.repository, %digest, reason, "cannot store a layer from upstream");
                }
            }
            finished.send_replace(Some(outcome.map_err(Arc::new)));
            this.0.imports.lock().remove(&key);
        });
        Ok(import)
    }
}

fn is_stored(registry: &Registry, repository: &RepositoryId, layer: &Digest) -> Result<bool, RegistryError> {
    Ok(state::blob::linked_blob(&registry.metadata.read_local()?, repository, layer)?.is_some())
}

impl LayerFetch {
    async fn run(&self, response: HttpResponse) -> Result<(), UpstreamError> {
        let body = self.source.clone().bytes(response);
        let appended = self.upload.append(Some(0), None, Box::pin(body)).await;
        appended.map_err(|error| match error {
            BlobError::Body(error) => match error.downcast::<UpstreamError>() {
                Ok(error) => *error,
                Err(error) => blob_error(BlobError::Body(error)),
            },
            error => blob_error(error),
        })?;
        let (registry, digest, by) = (&self.registry, self.source.digest, author());
        let finished =
            registry.finish_upload(&self.repository, &self.upload, digest, PushRules::Upstream, &by).await;
        match finished {
            Err(RegistryError::Blob(BlobError::DigestMismatch { .. })) => {
                Err(wrong_digest(self.source.server.remote.host()))
            }
            finished => Ok(finished?),
        }
    }
}
