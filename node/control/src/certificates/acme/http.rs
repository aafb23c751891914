//! Sends the requests of the ACME library through the node's client for outside servers, with its limits.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use outgoing::{Client, ConnectionFailure, Url};
use parking_lot::Mutex;

/// Largest response, in bytes. A chain with a hundred long names has 40 KiB.
const MAX_RESPONSE_BYTES: usize = 128 << 10;
/// Time limit for a request with its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Clones share the pause that the server has asked for.
#[derive(Clone)]
pub(super) struct AcmeHttp {
    client: Client,
    retry_after: Arc<Mutex<Option<Duration>>>,
}

impl AcmeHttp {
    pub(super) fn new(client: Client) -> Self {
        Self { client, retry_after: Arc::default() }
    }

    /// Returns the pause that the server asked for when it refused a request.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        *self.retry_after.lock()
    }

    async fn send(&self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse> {
        let (parts, body) = request.into_parts();
        let url: Url = parts.uri.to_string().parse()?;
        ensure!(url.scheme() == "https", "the server names a URL without HTTPS");
        let is_post = parts.method == Method::POST;
        let sent = match is_post {
            true => {
                self.client.upload(parts.method, &url, parts.headers, body.collect().await?.to_bytes()).await
            }
            false => self.client.send(parts.method, &url, parts.headers).await,
        };
        let response = match sent {
            Err(error) if error.connection_failure() == ConnectionFailure::Certificate => {
                return Err(error).context(
                    "the system must trust the server's certificate, or SSL_CERT_FILE must have it",
                );
            }
            sent => sent?,
        };
        let status = response.status();
        if !status.is_success() {
            *self.retry_after.lock() = response.retry_after();
            // The library reads the server's explanation only in the response to a POST.
            let is_explained =
                response.header(header::CONTENT_TYPE).is_some_and(|kind| kind.contains("problem+json"));
            if !(is_post && is_explained) {
                bail!("the server answers {status} for {}", url.path());
            }
        }
        let mut head = Response::new(());
        (*head.status_mut(), *head.headers_mut()) = (status, response.headers().clone());
        let body = response.read(MAX_RESPONSE_BYTES, REQUEST_TIMEOUT).await?;
        Ok(BytesResponse { parts: head.into_parts().0, body: Box::new(body) })
    }
}

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            let sent = tokio::time::timeout(REQUEST_TIMEOUT, this.send(request))
                .await
                .context("no response in time");
            sent.flatten().map_err(|error| instant_acme::Error::Other(format!("{error:#}").into()))
        })
    }
}
