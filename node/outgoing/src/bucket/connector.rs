//! Sends the requests of `object_store` through our own client, so that `--outgoing-networks` and proxies apply.
//!
//! Every failure becomes a [`RequestFailure`], because the library's own errors hide the status and the code. No
//! redirect is followed: it would carry the signature and the session token to another server.

use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse as StoreResponse,
    HttpResponseBody, HttpService,
};
use reqwest::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderValue, RANGE};
use reqwest::redirect::Policy;
use reqwest::{Body, Method, StatusCode, Url};

use crate::client::Client;
use crate::error::{OutgoingError, ServerError};
use crate::failure::ConnectionFailure;
use crate::fault::Fault;
use crate::pacer::with_sources;
use crate::response::HttpResponse;

/// Largest response in bytes. It holds one range of an object, or one page of a list.
const MAX_RESPONSE_SIZE: usize = 32 << 20;
/// Time limit for connecting to a metadata service, which is on the same machine or network.
const METADATA_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a whole request to a metadata service.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// Characters of a server's text that are shown to people.
const MAX_TEXT_LENGTH: usize = 400;

#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(super) struct RequestFailure {
    /// Whether the request was for the credentials of the machine's role, and not for the bucket.
    pub(super) is_for_role: bool,
    pub(super) cause: FailureCause,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum FailureCause {
    #[error("{}", with_sources(.0))]
    Connection(OutgoingError),
    #[error("the server responds with {}", .0.describe())]
    Response(ErrorResponse),
    #[error(
        "the response is no complete list of objects: check --endpoint, and that the server has ListObjectsV2"
    )]
    InvalidList,
}

/// Response with an error status. All three APIs describe errors in the same XML.
#[derive(Debug, Default)]
pub(super) struct ErrorResponse {
    pub(super) status: StatusCode,
    /// Name of the error, such as `NoSuchBucket`. May be empty, like the other texts.
    pub(super) code: String,
    pub(super) message: String,
    /// Cause of the error. Google and Azure have one message for many causes.
    pub(super) details: String,
    /// Region of the bucket.
    pub(super) region: String,
    pub(super) retry_after: Option<Duration>,
}

impl ErrorResponse {
    pub(super) fn describe(&self) -> String {
        let details = [&self.code, &self.message, &self.details].into_iter().filter(|text| !text.is_empty());
        details.fold(self.status.to_string(), |text, detail| format!("{text}: {detail}"))
    }
}

/// Extension of a request whose response is passed on while it arrives. The caller limits its size.
#[derive(Clone, Copy)]
pub(super) struct Streamed;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    client: Client,
    /// Client for the cloud's metadata service. It reaches private addresses, and uses no proxy.
    metadata: Option<reqwest::Client>,
}

impl Connector {
    pub(super) fn for_bucket(client: &Client) -> Self {
        Self { client: client.clone(), metadata: None }
    }

    /// Returns a connector for the credentials of the machine's role. Its URLs must come from the library or from the
    /// environment of this process, never from a user, because those without TLS can have any address.
    pub(super) fn for_role(client: &Client) -> Result<Self, OutgoingError> {
        let metadata = reqwest::Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .tls_certs_only([])
            .connect_timeout(METADATA_CONNECT_TIMEOUT)
            .timeout(METADATA_TIMEOUT);
        let client = client.for_essential_server("the source of the role", Duration::ZERO);
        Ok(Self { client, metadata: Some(metadata.build()?) })
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, OutgoingError> {
        let (http::request::Parts { method, uri, headers, .. }, body) = request.into_parts();
        let invalid = |_| OutgoingError::Forbidden("this URL".to_owned(), "it is not valid");
        let url: Url = uri.to_string().parse().map_err(invalid)?;
        match &self.metadata {
            Some(metadata) if url.scheme() == "http" => {
                let request = metadata.request(method, url).headers(headers).body(Body::wrap(body));
                Ok(HttpResponse::new(request.send().await?))
            }
            _ if method == Method::PUT || method == Method::POST => {
                self.client.upload(method, &url, headers, Body::wrap(body)).await
            }
            _ => self.client.send_without_redirects(method, &url, headers).await,
        }
    }

    async fn exchange(&self, request: HttpRequest) -> Result<StoreResponse, FailureCause> {
        let is_list = is_list_query(request.uri().query().unwrap_or_default());
        let is_streamed = request.extensions().get::<Streamed>().is_some();
        let range = request.headers().get(RANGE).cloned();
        let mut response = self.send(request).await.map_err(FailureCause::Connection)?;
        if is_streamed && response.status().is_success() {
            let broken = |error: reqwest::Error| {
                let cause = FailureCause::Connection(error.into());
                HttpError::new(HttpErrorKind::Unknown, RequestFailure { is_for_role: false, cause })
            };
            let converted = response.into_http().map(|body| HttpResponseBody::new(body.map_err(broken)));
            return Ok(whole_object_as_range(converted, range.as_ref()));
        }
        let body = read_body(&mut response).await.map_err(FailureCause::Connection)?;
        if !response.status().is_success() {
            let body = String::from_utf8_lossy(&body);
            let region = response.header("x-amz-bucket-region");
            return Err(FailureCause::Response(ErrorResponse {
                status: response.status(),
                code: element(&body, "Code"),
                message: element(&body, "Message"),
                details: element(&body, "Details") + &element(&body, "AuthenticationErrorDetail"),
                region: region.map_or_else(|| element(&body, "Region"), printable),
                retry_after: response.retry_after(),
            }));
        }
        if is_list && !is_list_page(&String::from_utf8_lossy(&body)) {
            return Err(FailureCause::InvalidList);
        }
        let mut converted = StoreResponse::new(body.into());
        *converted.status_mut() = response.status();
        *converted.headers_mut() = response.headers().clone();
        Ok(whole_object_as_range(converted, range.as_ref()))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<StoreResponse, HttpError> {
        let (pacer, object) = (self.client.pacer(), request.uri().path().to_owned());
        // A bucket that fails at writes may still serve pulls.
        let response = match *request.method() {
            Method::GET | Method::HEAD => pacer.probe(&object, self.exchange(request)).await,
            _ => pacer.ask(&object, self.exchange(request)).await,
        };
        response.map_err(|cause| {
            // The library repeats requests after errors of the first kind. All of ours can be repeated safely.
            let kind =
                if cause.fault().is_passing() { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
            HttpError::new(kind, RequestFailure { is_for_role: self.metadata.is_some(), cause })
        })
    }
}

impl From<OutgoingError> for FailureCause {
    fn from(error: OutgoingError) -> Self {
        Self::Connection(error)
    }
}

impl ServerError for FailureCause {
    fn fault(&self) -> Fault {
        use ConnectionFailure::{Certificate, NoTls, PrivateNetwork};
        match self {
            Self::Connection(OutgoingError::PrivateNetwork(_) | OutgoingError::Forbidden(..)) => Fault::Local,
            Self::Connection(error)
                if matches!(error.connection_failure(), Certificate | NoTls | PrivateNetwork) =>
            {
                Fault::Local
            }
            Self::Connection(error) => error.fault(),
            Self::InvalidList => Fault::Unusable,
            Self::Response(response) => match response.code.as_str() {
                "SlowDown" | "ServerBusy" => Fault::SlowDown(response.retry_after),
                // S3 reports an idle upload with status 400.
                "RequestTimeout" => Fault::Failed,
                _ if response.refuses_login() => Fault::LoginRefused,
                // A redirect names another region, and a full bucket stays full for a while.
                _ if response.status.is_redirection()
                    || response.status == StatusCode::INSUFFICIENT_STORAGE =>
                {
                    Fault::Refused
                }
                _ => Fault::of_status(response.status, response.retry_after),
            },
        }
    }
}

/// Reads a whole response. Pauses and the rate are limited, the total time is not.
async fn read_body(response: &mut HttpResponse) -> Result<Bytes, OutgoingError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.next().await? {
        if body.len() + chunk.len() > MAX_RESPONSE_SIZE {
            return Err(OutgoingError::TooLarge(MAX_RESPONSE_SIZE));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

/// A server may answer 200 to a range that covers the whole object (RFC 9110 §14.2). The library takes only 206.
fn whole_object_as_range(mut response: StoreResponse, range: Option<&HeaderValue>) -> StoreResponse {
    let content_range = || {
        let wanted: u64 = range?.to_str().ok()?.strip_prefix("bytes=0-")?.parse().ok()?;
        let size: u64 = response.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
        let last = size.checked_sub(1)?;
        // A shorter object counts as damaged, so the page of a proxy must not pass for one.
        let is_whole = last == wanted || (last < wanted && response.headers().contains_key(ETAG));
        HeaderValue::try_from(format!("bytes 0-{last}/{size}")).ok().filter(|_| is_whole)
    };
    if let Some(content_range) = content_range().filter(|_| response.status() == StatusCode::OK) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        response.headers_mut().insert(CONTENT_RANGE, content_range);
    }
    response
}

fn is_list_query(query: &str) -> bool {
    query.split('&').any(|parameter| matches!(parameter, "list-type=2" | "comp=list"))
}

/// Returns whether a body is the last page of a list, or a page that names the next one. The library would take any
/// other XML for a last page, such as a proxy's login page. Blobs of the backups that it hides would then be deleted.
fn is_list_page(xml: &str) -> bool {
    let is_list = xml.contains("<ListBucketResult") || xml.contains("<EnumerationResults");
    is_list && (element(xml, "IsTruncated") != "true" || !element(xml, "NextContinuationToken").is_empty())
}

/// Returns the text of the first XML element with this name, or an empty text.
pub(super) fn element(xml: &str, name: &str) -> String {
    let content = xml.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<'));
    printable(content.map_or("", |(content, _)| content.trim_start()))
}

/// Returns the beginning of the first line of a text from outside.
pub(super) fn printable(text: &str) -> String {
    text.chars().take_while(|character| !character.is_control()).take(MAX_TEXT_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use reqwest::header::{HeaderName, SERVER};

    use super::*;

    #[test]
    fn a_whole_object_answers_only_a_range_that_covers_it() {
        let answer = |range: &'static str, header: HeaderName| {
            let response = http::Response::builder().header(CONTENT_LENGTH, 10).header(header, "1");
            let response = response.body(Bytes::new().into()).expect("a response");
            let response = whole_object_as_range(response, Some(&HeaderValue::from_static(range)));
            response.headers().get(CONTENT_RANGE).filter(|_| response.status() == 206).cloned()
        };
        let whole = Some(HeaderValue::from_static("bytes 0-9/10"));
        assert_eq!([answer("bytes=0-9", SERVER), answer("bytes=0-99", ETAG)], [whole.clone(), whole]);
        for (range, header) in [("bytes=0-8", ETAG), ("bytes=1-9", ETAG), ("bytes=0-99", SERVER)] {
            assert_eq!(answer(range, header), None, "{range}");
        }
    }
}
