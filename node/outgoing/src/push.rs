//! Pushes images to another registry: layers, then manifests. A layer is sent in one request, as docker does, because
//! some registries accept no chunks. An interrupted layer continues in chunks where it stopped, or begins again if the
//! registry refuses them.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use proto::digest::Digest;
use proto::name::{Reference, RepositoryName};
use proto::range::received_bytes;
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Body, Method, StatusCode, Url};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::client::HttpResponse;
use crate::remote::{RegistryAction, RegistryClient, RemoteError, check_status, scope};

/// Bytes in one request after an interruption. GitHub's registry accepts no larger chunks.
const CHUNK_SIZE: u64 = 4 << 20;
/// Number of parts of a layer that wait in memory until they are sent.
const MAX_WAITING_PARTS: usize = 2;
/// Maximum retries without progress before a push fails.
const MAX_RETRIES: u32 = 5;
/// Delay before the first retry. It grows with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(1);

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

/// Whether an error may mean that the registry accepts no chunks. 408 and 416 concern only the current chunk.
fn is_refusal_of_chunks(error: &RemoteError) -> bool {
    matches!(error, RemoteError::Refused(status)
        if ![StatusCode::REQUEST_TIMEOUT, StatusCode::RANGE_NOT_SATISFIABLE].contains(status))
}

impl RegistryClient {
    /// Returns whether the repository has the blob. Also false if the registry does not support this request, because
    /// pushing an existing blob again does no harm.
    pub async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, RemoteError> {
        let url = self.url(&format!("{name}/blobs/{digest}"))?;
        let response = self.request(Method::HEAD, &url, HeaderMap::new(), name, RegistryAction::Push).await?;
        match check_status(response) {
            Ok(_) => Ok(true),
            Err(
                RemoteError::NotFound
                | RemoteError::Refused(StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED),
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
        let mut session = self.start_upload(name).await?;
        let (mut offset, mut farthest, mut failures) = (0, 0, 0);
        let (mut has_failed, mut refuses_chunks) = (false, false);
        while offset < size {
            // A token can expire during a long push. This small request renews it, so that no whole chunk is rejected
            // and sent twice.
            if self.login.is_some() && self.cached_authorization(&scope(name, RegistryAction::Push)).is_none()
            {
                let _ = self.upload_progress(name, &session).await;
            }
            let is_chunk = has_failed && !refuses_chunks;
            let end = if is_chunk { size.min(offset + CHUNK_SIZE) } else { size };
            match self.push_chunk(name, &session, layer, offset..end, !is_chunk, limit).await {
                Ok(next) => {
                    (session, offset) = (next, end);
                    if end > farthest {
                        (farthest, failures) = (end, 0);
                    }
                }
                Err(error @ (RemoteError::Denied(_) | RemoteError::LocalLayer(_))) => return Err(error),
                Err(error) => {
                    has_failed = true;
                    failures += 1;
                    if failures > MAX_RETRIES {
                        return Err(error);
                    }
                    tracing::debug!(%digest, offset, reason = %error, "chunk of a layer not sent, trying again");
                    tokio::time::sleep(RETRY_DELAY * failures).await;
                    // Google's registry refuses every chunk. A registry that has already accepted a chunk refuses for
                    // another reason.
                    refuses_chunks |= is_chunk && farthest == 0 && is_refusal_of_chunks(&error);
                    if refuses_chunks {
                        (session, offset) = (self.start_upload(name).await?, 0);
                        continue;
                    }
                    // The registry may have received more than it confirmed. Or it has no such upload any more: CNCF
                    // Distribution deletes interrupted uploads.
                    match self.upload_progress(name, &session).await {
                        Ok((next, reached)) => (session, offset) = (next, reached.min(size)),
                        Err(RemoteError::NotFound) => (session, offset) = (self.start_upload(name).await?, 0),
                        Err(_) => {}
                    }
                }
            }
        }
        let mut url = session;
        url.query_pairs_mut().append_pair("digest", &digest.to_string());
        self.upload_with_retry(Method::PUT, &url, no_body(), Bytes::new(), name).await.map(|_| ())
    }

    async fn start_upload(&self, name: &RepositoryName) -> Result<Url, RemoteError> {
        let url = self.url(&format!("{name}/blobs/uploads/"))?;
        let response = self.request(Method::POST, &url, no_body(), name, RegistryAction::Push).await?;
        upload_location(&check_status(response)?)
    }

    async fn push_chunk<L: LayerSource>(
        &self,
        name: &RepositoryName,
        session: &Url,
        layer: &L,
        range: std::ops::Range<u64>,
        is_whole: bool,
        limit: BandwidthLimit,
    ) -> Result<Url, RemoteError> {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
        if !is_whole {
            let range = HeaderValue::try_from(format!("{}-{}", range.start, range.end - 1));
            headers.extend(range.ok().map(|range| (header::CONTENT_RANGE, range)));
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
        let (read, sent) = tokio::join!(read, self.upload(Method::PATCH, session, headers, body, name));
        read?;
        upload_location(&sent?)
    }

    /// Returns the URL at which an upload continues, and the number of bytes that the registry has received.
    async fn upload_progress(&self, name: &RepositoryName, session: &Url) -> Result<(Url, u64), RemoteError> {
        let response =
            self.upload_with_retry(Method::GET, session, HeaderMap::new(), Bytes::new(), name).await?;
        let received = response.header(header::RANGE).map_or(0, received_bytes);
        Ok((upload_location(&response)?, received))
    }

    /// Stores a manifest under a tag or its digest. If it has a subject and the registry has no referrers API, also
    /// lists it under the fallback tag.
    pub async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        media_type: &str,
        content: Bytes,
    ) -> Result<(), RemoteError> {
        let response = self.store_manifest(name, reference, media_type, content.clone()).await?;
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
        let url = self.url(&format!("{name}/manifests/{reference}"))?;
        let media_type = HeaderValue::from_str(media_type);
        let headers: HeaderMap =
            media_type.into_iter().map(|media_type| (header::CONTENT_TYPE, media_type)).collect();
        let put = || self.upload_with_retry(Method::PUT, &url, headers.clone(), content.clone(), name);
        match put().await {
            // CNCF Distribution refuses a manifest that another request stores at the same time, such as an image that
            // two indexes contain.
            Err(RemoteError::Refused(_)) => {
                tokio::time::sleep(RETRY_DELAY).await;
                put().await
            }
            stored => stored,
        }
    }

    /// Deletes a tag or a manifest. Succeeds if the registry does not have it.
    ///
    /// # Errors
    /// See [`RemoteError`]. Many registries do not support the deletion of tags.
    pub async fn delete_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<(), RemoteError> {
        let url = self.url(&format!("{name}/manifests/{reference}"))?;
        let response =
            self.request(Method::DELETE, &url, HeaderMap::new(), name, RegistryAction::Delete).await?;
        match check_status(response) {
            Ok(_) | Err(RemoteError::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn no_body() -> HeaderMap {
    HeaderMap::from_iter([(header::CONTENT_LENGTH, HeaderValue::from_static("0"))])
}

/// Returns the URL at which an upload continues.
fn upload_location(response: &HttpResponse) -> Result<Url, RemoteError> {
    let missing = RemoteError::InvalidResponse("its response to an upload has no Location");
    let url = response.url().join(response.header(header::LOCATION).ok_or(missing)?);
    url.map_err(|_| RemoteError::InvalidResponse("the Location of an upload is no valid URL"))
}

#[cfg(test)]
#[path = "push_test.rs"]
mod tests;
