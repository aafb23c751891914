//! Pushes images to another registry: layers, then manifests. `proto::blob_upload` decides the requests for a layer.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use macros::boxed;
use proto::blob_upload::{BlobUpload, UploadMethod, UploadRequest, UploadStep};
use proto::copied::Copied;
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName};
use proto::route::ROUTE_HEADER;
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Body, Method, StatusCode, Url};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::error::{OutgoingError, ServerError as _};
use crate::fault::Fault;
use crate::remote::{RegistryAction, RegistryClient, RemoteError, check_status, scope};
use crate::response::HttpResponse;

/// Number of parts of a layer that wait in memory until they are sent.
const MAX_WAITING_PARTS: usize = 2;
/// Maximum retries without progress before a push fails.
const MAX_RETRIES: u32 = 5;
/// Maximum number of times that one chunk is sent again because the registry asks to slow down.
const MAX_WAITS: u32 = 20;
/// Delay before the first retry. It grows with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const NO_LOCATION: RemoteError =
    RemoteError::InvalidResponse("its response to an upload has no valid Location");

/// Source of a layer's bytes.
pub trait LayerSource: Sync {
    /// Returns some of the bytes from `offset` on, or none at the end of the layer.
    fn read(&self, offset: u64) -> impl Future<Output = Result<Bytes, RemoteError>> + Send;
}

impl LayerSource for Bytes {
    async fn read(&self, offset: u64) -> Result<Bytes, RemoteError> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX).min(self.len());
        Ok(self.slice(offset..))
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct BandwidthLimit {
    /// Bytes per second. 0: unlimited.
    pub bytes_per_second: u64,
}

impl RegistryClient {
    /// Returns whether the repository has the blob. Also false if the registry does not support this request, because
    /// pushing an existing blob again does no harm.
    #[boxed]
    pub async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, RemoteError> {
        let url = self.url(&format!("{name}/blobs/{digest}"))?;
        let response = self.request(Method::HEAD, &url, HeaderMap::new(), name, RegistryAction::Push).await?;
        match check_status(response).await {
            Ok(_) => Ok(true),
            Err(
                RemoteError::NotFound
                | RemoteError::Refused(StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED, _),
            ) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Pushes a layer of `size` bytes. If the future is dropped, the registry has to expire the unfinished upload.
    pub async fn push_blob<L: LayerSource>(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        size: u64,
        layer: &L,
        limit: BandwidthLimit,
    ) -> Result<(), RemoteError> {
        let mut upload = BlobUpload::new(name, *digest, size, UploadMethod::Streamed);
        let (mut farthest, mut failures, mut waits) = (0, 0, 0);
        while let Some(request) = upload.request() {
            // A token can expire during a long push. This small request renews it, so that no whole chunk is rejected
            // and sent twice.
            let has_expired = self.cached_authorization(&scope(name, RegistryAction::Push)).is_none();
            if request.step == UploadStep::Send && self.login.is_some() && has_expired {
                let _ = self.send_upload_request(name, &upload.status_request(), layer, limit).await;
            }
            let error = match self.send_upload_request(name, &request, layer, limit).await {
                Ok(response) => {
                    accept(&mut upload, &response)?;
                    if request.body.end > farthest {
                        (farthest, failures, waits) = (request.body.end, 0, 0);
                    }
                    continue;
                }
                Err(error) => error,
            };
            match request.step {
                _ if matches!(error, RemoteError::Outgoing(OutgoingError::Paused(_))) => return Err(error),
                // The client cannot repeat a stream by itself, but waits before the next request.
                UploadStep::Send if matches!(error.fault(), Fault::SlowDown(_)) && waits < MAX_WAITS => {
                    waits += 1;
                    continue;
                }
                UploadStep::Status => {}
                UploadStep::Send
                    if failures < MAX_RETRIES
                        && !matches!(
                            error.fault(),
                            Fault::Forbidden | Fault::LoginRefused | Fault::Local
                        ) =>
                {
                    failures += 1;
                    tracing::debug!(%digest, offset = request.body.start, reason = %error, "chunk of a layer not sent, trying again");
                    tokio::time::sleep(RETRY_DELAY * failures).await;
                }
                _ => return Err(error),
            }
            upload.fail(match error {
                RemoteError::Refused(status, _) => Some(status.as_u16()),
                RemoteError::NotFound => Some(StatusCode::NOT_FOUND.as_u16()),
                _ => None,
            });
        }
        Ok(())
    }

    /// Sends one request of an upload. A response with an error status is an error.
    async fn send_upload_request<L: LayerSource>(
        &self,
        name: &RepositoryName,
        request: &UploadRequest,
        layer: &L,
        limit: BandwidthLimit,
    ) -> Result<HttpResponse, RemoteError> {
        let (url, range) = (self.base.join(&request.target).map_err(|_| NO_LOCATION)?, request.body.clone());
        let method = request.method.parse().unwrap_or_default();
        let header = |(name, value): &(&'static str, String)| {
            Some((HeaderName::from_static(name), value.parse().ok()?))
        };
        let headers: HeaderMap = request.headers.iter().filter_map(header).collect();
        if request.step == UploadStep::Start {
            return check_status(self.request(method, &url, headers, name, RegistryAction::Push).await?)
                .await;
        }
        if range.is_empty() {
            return self.upload_with_retry(method, &url, headers, Bytes::new(), name).await;
        }
        let (parts, mut waiting) = mpsc::channel::<Result<Bytes, std::io::Error>>(MAX_WAITING_PARTS);
        let body = Body::wrap_stream(stream::poll_fn(move |context| waiting.poll_recv(context)));
        let read = async {
            let (began, mut at, parts) = (Instant::now(), range.start, parts);
            while at < range.end {
                let mut bytes = layer.read(at).await?;
                if bytes.is_empty() {
                    return Err(RemoteError::LocalLayer("it is shorter than its recorded size"));
                }
                bytes.truncate(usize::try_from(range.end - at).unwrap_or(usize::MAX));
                at += bytes.len() as u64;
                // The request has ended early. Its response or error is the result.
                if parts.send(Ok(bytes)).await.is_err() {
                    break;
                }
                if limit.bytes_per_second > 0 {
                    let time = (at - range.start) as f64 / limit.bytes_per_second as f64;
                    tokio::time::sleep_until(began + Duration::from_secs_f64(time)).await;
                }
            }
            Ok(())
        };
        let (read, sent) = tokio::join!(read, self.upload(method, &url, headers, body, name));
        read?;
        sent
    }

    /// Stores a manifest under a tag or its digest. If it has a subject and the registry has no referrers API, also
    /// lists it under the fallback tag. Another Shoal keeps the dates in `copied`.
    #[boxed]
    pub async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        media_type: &str,
        content: Bytes,
        copied: Option<Copied>,
    ) -> Result<(), RemoteError> {
        let response = self.send_manifest((name, reference), media_type, content.clone(), copied).await?;
        match response.header("oci-subject") {
            Some(_) => Ok(()),
            None => self.add_referrer(name, reference, media_type, &content).await,
        }
    }

    pub(crate) async fn store_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        media_type: &str,
        content: Bytes,
    ) -> Result<HttpResponse, RemoteError> {
        self.send_manifest((name, reference), media_type, content, None).await
    }

    async fn send_manifest(
        &self,
        (name, reference): (&RepositoryName, &Reference),
        media_type: &str,
        content: Bytes,
        copied: Option<Copied>,
    ) -> Result<HttpResponse, RemoteError> {
        let dates = copied.into_iter().flat_map(Copied::headers);
        let url = self.url(&format!("{name}/manifests/{reference}"))?;
        let media_type = HeaderValue::from_str(media_type);
        let headers: HeaderMap = media_type
            .into_iter()
            .map(|media_type| (header::CONTENT_TYPE, media_type))
            .chain(dates.map(|(name, time_ms)| (header::HeaderName::from_static(name), time_ms.into())))
            .chain(self.route_header())
            .collect();
        let put = || self.upload_with_retry(Method::PUT, &url, headers.clone(), content.clone(), name);
        match put().await {
            // CNCF Distribution refuses a manifest that another request stores at the same time, such as an image that
            // two indexes contain.
            Err(RemoteError::Refused(..)) => {
                tokio::time::sleep(RETRY_DELAY).await;
                put().await
            }
            stored => stored,
        }
    }

    fn route_header(&self) -> Option<(header::HeaderName, HeaderValue)> {
        Some((header::HeaderName::from_static(ROUTE_HEADER), self.route.as_ref()?.to_string().parse().ok()?))
    }

    /// Deletes a tag or a manifest. Succeeds if the registry does not have it.
    ///
    /// # Errors
    /// See [`RemoteError`]. Many registries do not support the deletion of tags.
    #[boxed]
    pub async fn delete_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<(), RemoteError> {
        let url = self.url(&format!("{name}/manifests/{reference}"))?;
        let response = self
            .request(
                Method::DELETE,
                &url,
                self.route_header().into_iter().collect(),
                name,
                RegistryAction::Delete,
            )
            .await?;
        match check_status(response).await {
            Ok(_) | Err(RemoteError::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Passes a successful response to `upload`. Its location may be relative to the URL of the response.
fn accept(upload: &mut BlobUpload, response: &HttpResponse) -> Result<(), RemoteError> {
    let location = response.header(header::LOCATION).map(|location| response.url().join(location));
    let location = location.transpose().map_err(|_| NO_LOCATION)?;
    if location.as_ref().is_some_and(|next| next.scheme() == "http" && response.url().scheme() == "https") {
        return Err(RemoteError::InvalidResponse(
            "its address for uploads does not begin with https://: let its proxy send X-Forwarded-Proto",
        ));
    }
    let (status, range) = (response.status().as_u16(), response.header(header::RANGE));
    upload.accept(status, location.as_ref().map(Url::as_str), range).map_err(|_| NO_LOCATION)
}

#[cfg(test)]
#[path = "push_test.rs"]
mod tests;
