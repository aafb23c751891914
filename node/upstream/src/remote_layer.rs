//! Downloads a layer from its upstream registry, and continues after interruptions.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use outgoing::{Fault, HttpResponse, RemoteError, ServerError as _, StatusCode};
use proto::digest::{Digest, Hasher};
use proto::name::RepositoryName;
use runtime::telemetry::log::error_chain;

use crate::UpstreamError;
use crate::server::Server;

/// Maximum number of retries without [`MIN_PROGRESS`] in between.
const MAX_RETRIES: u32 = 5;
/// The count of retries is reset if this many bytes arrived since the last failure. A large layer may need many
/// connections.
const MIN_PROGRESS: u64 = 1 << 20;
/// Time before the first retry. It grows with each retry.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Longest wait that the registry may ask for. Clients wait, too.
const MAX_DELAY: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct RemoteLayer {
    pub(super) server: Server,
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    /// Size in bytes, if the registry sent it.
    pub(super) size: Option<u64>,
    /// Maximum size of a layer in this cluster's registry.
    pub(super) max_size: u64,
    /// Bytes per second of all limited downloads from the server together. 0: unlimited. A client that waits for the
    /// layer lifts the limit.
    pub(super) rate: Arc<AtomicU64>,
}

struct Download {
    layer: RemoteLayer,
    /// `None`: the next read sends a new request for the bytes from `offset` on.
    response: Option<HttpResponse>,
    offset: u64,
    failures: u32,
    /// Offset of the last failure.
    failed_at: u64,
}

impl RemoteLayer {
    /// Returns the layer's bytes, from `response` and from new requests if it breaks off. The digest is not checked.
    pub(super) fn bytes(
        self,
        response: HttpResponse,
    ) -> impl Stream<Item = Result<Bytes, UpstreamError>> + Send + 'static {
        Download::new(self, Some(response), 0).into_stream()
    }

    /// Returns the bytes from `offset` on. The last ones come only if the whole layer matches its digest, so a wrong
    /// layer never looks complete. `hasher` has hashed the bytes before `offset`.
    pub(super) fn checked_bytes(
        self,
        response: Option<HttpResponse>,
        offset: u64,
        hasher: Hasher,
    ) -> BoxStream<'static, Result<Bytes, UpstreamError>> {
        let (digest, host) = (self.digest, self.server.remote.host());
        let download = Download::new(self, response, offset).into_stream().fuse().boxed();
        let held_back: Option<Bytes> = None;
        let checked = stream::try_unfold(
            (download, hasher, held_back),
            move |(mut download, mut hasher, mut held_back)| {
                let host = host.clone();
                async move {
                    while let Some(bytes) = download.next().await.transpose()? {
                        hasher.update(&bytes);
                        if let Some(before) = held_back.replace(bytes) {
                            return Ok(Some((before, (download, hasher, held_back))));
                        }
                    }
                    if hasher.clone().finish() != digest {
                        return Err(wrong_digest(host));
                    }
                    Ok(held_back.map(|bytes| (bytes, (download, hasher, None))))
                }
            },
        );
        checked.boxed()
    }
}

impl Download {
    fn new(layer: RemoteLayer, response: Option<HttpResponse>, offset: u64) -> Self {
        Self { layer, response, offset, failures: 0, failed_at: offset }
    }

    fn into_stream(self) -> impl Stream<Item = Result<Bytes, UpstreamError>> + Send + 'static {
        stream::try_unfold(self, |mut download| async move {
            Ok(download.next().await?.map(|bytes| (bytes, download)))
        })
    }

    /// Returns the next bytes, or `None` at the end of the layer.
    async fn next(&mut self) -> Result<Option<Bytes>, UpstreamError> {
        loop {
            let host = self.layer.server.remote.host();
            let failure = match self.read().await {
                Ok(None) if self.layer.size.is_some_and(|size| size != self.offset) => {
                    RemoteError::Unavailable(self.received())
                }
                Ok(Some(bytes)) if bytes.is_empty() => continue,
                Ok(bytes) => return Ok(bytes),
                Err(_) if self.layer.size == Some(self.offset) => return Ok(None),
                Err(RemoteError::Refused(StatusCode::RANGE_NOT_SATISFIABLE, _))
                    if self.layer.size.is_some() =>
                {
                    let source = RemoteError::InvalidResponse("the layer is shorter than its Content-Length");
                    return Err(UpstreamError::Remote { host, source });
                }
                Err(RemoteError::Outgoing(error)) if self.response.is_some() => {
                    RemoteError::Unavailable(format!("{}: {}", self.received(), error_chain(&error)))
                }
                Err(error) if matches!(error.fault(), Fault::Failed | Fault::SlowDown(_)) => error,
                Err(source) => return Err(UpstreamError::Remote { host, source }),
            };
            if self.offset.saturating_sub(self.failed_at) >= MIN_PROGRESS {
                self.failures = 0;
            }
            self.failed_at = self.offset;
            self.failures += 1;
            let delay = (RETRY_DELAY * self.failures).max(failure.fault().retry_after().unwrap_or_default());
            if self.failures > MAX_RETRIES || delay > MAX_DELAY {
                let RemoteLayer { server, repository, .. } = &self.layer;
                return server
                    .remote
                    .probe(Some(repository), async { Err(failure) })
                    .await
                    .map_err(|source| server.error(source));
            }
            let (digest, reason) = (self.layer.digest, error_chain(&failure));
            tracing::debug!(%digest, host, reason, "resuming the download of a layer");
            tokio::time::sleep(delay).await;
            self.response = None;
        }
    }

    /// Describes how much of the layer has arrived. A wrong `Content-Length` looks like a broken connection, so the log
    /// needs both sizes.
    fn received(&self) -> String {
        let stated = self.layer.size.map(|size| format!(" of {size}")).unwrap_or_default();
        format!("the layer ended after {}{stated} bytes", self.offset)
    }

    async fn read(&mut self) -> Result<Option<Bytes>, RemoteError> {
        let RemoteLayer { server, repository, digest, size, max_size, rate } = &self.layer;
        let response = match &mut self.response {
            Some(response) => response,
            None => self.response.insert(server.remote.blob(repository, digest, self.offset).await?.0),
        };
        let bytes = response.next().await?;
        let length = bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
        self.offset += length;
        server.pace(length, rate.load(Relaxed)).await;
        if self.offset > size.unwrap_or(*max_size) {
            return Err(RemoteError::InvalidResponse("the layer is longer than stated or allowed"));
        }
        Ok(bytes)
    }
}

pub(super) fn wrong_digest(host: String) -> UpstreamError {
    let source = RemoteError::InvalidResponse("the layer does not match its digest");
    UpstreamError::Remote { host, source }
}
