//! HTTP client for servers outside the cluster. It connects only to the addresses that it checked, and follows
//! redirects itself, so that credentials never reach another origin. Responses are limited in size and time.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use macros::boxed;
use proto::import::IMPORT_HEADER;
use proto::integration::EXPORT_USER_AGENT;
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Body, Certificate, Method, RequestBuilder, StatusCode, Url};

use crate::networks::AllowedNetworks;
use crate::proxies::{Proxies, ProxyError};
use crate::resolver::{PRIVATE_NETWORK, Resolver, allowed_addresses};
use crate::retry_after::parse_retry_after;
use crate::tag_locks::TagLocks;

/// Time limit for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for looking up a server behind a proxy. Names that this node cannot resolve are left to the proxy.
const PROXIED_LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);
/// Time limit for each wait for more of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for an upload and its response: enough for 16 MiB at 28 KB/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// The time limit of an upload grows by one second for this many bytes.
const MIN_UPLOAD_RATE: u64 = 64 << 10;
/// Maximum number of redirects that one request follows.
const MAX_REDIRECTS: usize = 5;
/// A response that takes longer than this must arrive at [`MIN_BYTES_PER_SECOND`] or more on average.
const RATE_CHECK_DELAY: Duration = Duration::from_secs(60);
/// Average rate below which a long response is too slow.
const MIN_BYTES_PER_SECOND: u64 = 1024;

/// Reason why a request failed or its response is incomplete.
#[derive(Debug, thiserror::Error)]
pub enum OutgoingError {
    /// Address in a private network, scheme other than HTTP's, or redirect from HTTPS to HTTP.
    #[error("cannot connect to {0}: {1}")]
    Forbidden(String, &'static str),
    #[error("the connection to the server failed")]
    Unreachable(#[source] reqwest::Error),
    #[error("the proxy that HTTPS_PROXY or HTTP_PROXY names did not connect to the server")]
    ProxyFailed(#[source] reqwest::Error),
    #[error(transparent)]
    InvalidProxy(#[from] ProxyError),
    #[error("the authority's file has no valid certificate (PEM)")]
    NoCertificate,
    #[error("the server redirects more than {MAX_REDIRECTS} times")]
    TooManyRedirects,
    /// Response body larger than the caller's limit, in bytes.
    #[error("the response has more than {0} bytes")]
    TooLarge(usize),
    /// Response below 1 KiB/s, or not complete within its time limit.
    #[error("the response is too slow")]
    TooSlow,
}

impl From<reqwest::Error> for OutgoingError {
    /// Removes the URL from the error, because it may contain a secret.
    fn from(error: reqwest::Error) -> Self {
        Self::Unreachable(error.without_url())
    }
}

/// HTTP client for servers outside the cluster. Clones share connections and locks.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    /// Client for uploads. It has no read timeout, because no data arrives while a long body is sent.
    uploads: reqwest::Client,
    networks: AllowedNetworks,
    proxies: Proxies,
    pub(crate) tag_locks: TagLocks,
    /// Value of [`IMPORT_HEADER`] in all requests.
    import_mark: Option<HeaderValue>,
    has_export_agent: bool,
    put_timeout: Duration,
}

impl Client {
    /// Creates a client that can connect to the Internet and to `networks`, through the proxies that the environment
    /// names.
    ///
    /// # Errors
    /// Fails if the system trusts no certificate authority, or if a variable names no valid proxy.
    pub fn new(networks: AllowedNetworks) -> Result<Self, OutgoingError> {
        Self::build(networks, &[], None)
    }

    /// Returns a client that also trusts the certificates in `pem`. Reads the system's certificates, and so blocks.
    ///
    /// # Errors
    /// Fails if `pem` has no valid certificate.
    pub fn also_trusting(&self, pem: &str) -> Result<Self, OutgoingError> {
        let authorities = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
        let client = Self::build(self.networks.clone(), &authorities, None).ok();
        client.filter(|_| !authorities.is_empty()).ok_or(OutgoingError::NoCertificate)
    }

    /// Returns a client that connects to `address` instead of resolving `host`. Blocks like [`Self::also_trusting`].
    ///
    /// # Errors
    /// As [`Self::new`]. Also fails if a proxy would resolve the host.
    pub fn pinning(&self, url: &Url, address: IpAddr) -> Result<Self, OutgoingError> {
        let Some(host) = url.domain() else {
            return Err(forbidden_url(url, "an address can be pinned only for a host name"));
        };
        if self.proxies.is_proxied(url) {
            return Err(forbidden_url(
                url,
                "a proxy would ignore the pinned address: add the host to NO_PROXY",
            ));
        }
        Self::build(self.networks.clone(), &[], Some((host.to_owned(), address)))
    }

    /// Marks all requests as those of an import into the cluster that `mark` stands for.
    pub fn with_import_mark(self, mark: &str) -> Self {
        Self { import_mark: mark.parse().ok(), ..self }
    }

    /// Lets all requests name themselves as those of exports do. Another Shoal then does not record them as pulls.
    pub fn with_export_agent(self, has_export_agent: bool) -> Self {
        Self { has_export_agent, ..self }
    }

    /// Gives up a `PUT` after this time, and a second more for each 64 KiB.
    pub fn with_put_timeout(self, put_timeout: Duration) -> Self {
        Self { put_timeout, ..self }
    }

    fn build(
        networks: AllowedNetworks,
        authorities: &[Certificate],
        pinned: Option<(String, IpAddr)>,
    ) -> Result<Self, OutgoingError> {
        // An error means that another provider is already installed, which works as well.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let proxies = Proxies::from_environment()?;
        // Digests are of the bytes as they are stored, so no server or proxy may compress them on the way.
        let encoding = (header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let builder = || {
            reqwest::Client::builder()
                .user_agent(concat!("shoal/", env!("CARGO_PKG_VERSION")))
                .default_headers(HeaderMap::from_iter([encoding.clone()]))
                .redirect(Policy::none())
                .referer(false)
                .tls_certs_merge(authorities.iter().cloned())
                .connect_timeout(CONNECT_TIMEOUT)
                .dns_resolver(Arc::new(Resolver {
                    networks: networks.clone(),
                    proxies: proxies.clone(),
                    pinned: pinned.clone(),
                }))
        };
        let (http, uploads) = (builder().read_timeout(READ_TIMEOUT).build()?, builder().build()?);
        Ok(Self {
            http,
            uploads,
            networks,
            proxies,
            tag_locks: TagLocks::default(),
            import_mark: None,
            has_export_agent: false,
            put_timeout: UPLOAD_TIMEOUT,
        })
    }

    /// Sends a request without a body. Follows redirects of `GET` and `HEAD`, but sends `Authorization` and `Cookie`
    /// only within the same origin. Dropping the future cancels the request.
    ///
    /// # Errors
    /// See [`OutgoingError`]. A response with an error status is not an error here.
    #[boxed]
    pub async fn send(
        &self,
        method: Method,
        url: &Url,
        mut headers: HeaderMap,
    ) -> Result<HttpResponse, OutgoingError> {
        let mut url = url.clone();
        let follows = method == Method::GET || method == Method::HEAD;
        let mut redirects = 0;
        loop {
            let request = self.http.request(method.clone(), url.clone()).headers(headers.clone());
            let response = self.send_once(&url, request).await?;
            let Some(next) = redirect_location(&response).filter(|_| follows) else { return Ok(response) };
            redirects += 1;
            if redirects > MAX_REDIRECTS {
                return Err(OutgoingError::TooManyRedirects);
            }
            let next = url.join(next).map_err(|_| forbidden_url(&url, "its redirect has no valid URL"))?;
            if url.scheme() == "https" && next.scheme() != "https" {
                return Err(forbidden_url(&next, "a redirect from HTTPS to HTTP is not allowed"));
            }
            if next.origin() != url.origin() {
                headers.remove(header::AUTHORIZATION);
                headers.remove(header::COOKIE);
            }
            url = next;
        }
    }

    /// Like [`Self::send`], but returns a redirect as it is.
    pub(crate) async fn send_without_redirects(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
    ) -> Result<HttpResponse, OutgoingError> {
        self.send_once(url, self.http.request(method, url.clone()).headers(headers)).await
    }

    /// Sends a request with a body. Follows no redirects. Dropping the future cancels the request.
    ///
    /// # Errors
    /// See [`OutgoingError`]. A response with an error status is not an error here.
    pub async fn upload(
        &self,
        method: Method,
        url: &Url,
        headers: HeaderMap,
        body: impl Into<Body>,
    ) -> Result<HttpResponse, OutgoingError> {
        let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        let base = if method == Method::PUT { self.put_timeout } else { UPLOAD_TIMEOUT };
        let timeout = base + Duration::from_secs(length.unwrap_or(0) / MIN_UPLOAD_RATE);
        let request = self.uploads.request(method, url.clone()).headers(headers).body(body).timeout(timeout);
        self.send_once(url, request).await
    }

    /// Checks the URL and sends the request. Follows no redirects.
    async fn send_once(&self, url: &Url, request: RequestBuilder) -> Result<HttpResponse, OutgoingError> {
        self.check(url).await?;
        let request =
            self.import_mark.iter().fold(request, |request, mark| request.header(IMPORT_HEADER, mark));
        let agent =
            self.has_export_agent.then(|| (header::USER_AGENT, HeaderValue::from_static(EXPORT_USER_AGENT)));
        match request.headers(HeaderMap::from_iter(agent)).send().await {
            Ok(response) => Ok(HttpResponse::new(response)),
            Err(error) if error.is_connect() && self.proxies.is_proxied(url) => {
                Err(OutgoingError::ProxyFailed(error.without_url()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Checks the URL and an IP address in it. [`Resolver`] checks the addresses of host names, except those that a
    /// proxy resolves.
    async fn check(&self, url: &Url) -> Result<(), OutgoingError> {
        if !matches!(url.scheme(), "http" | "https") {
            return Err(forbidden_url(url, "only http and https are supported"));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(forbidden_url(url, "the URL must not contain credentials"));
        }
        let host = url.host_str().ok_or_else(|| forbidden_url(url, "the URL has no host"))?;
        let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
        let lookup = allowed_addresses(&self.networks, host);
        let is_private = match address {
            Some(address) => !self.networks.allows(address),
            None if self.proxies.is_proxied(url) => {
                let allowed = tokio::time::timeout(PROXIED_LOOKUP_TIMEOUT, lookup).await;
                matches!(allowed, Ok(Ok(allowed)) if allowed.is_empty())
            }
            // The URL names the proxy itself. The resolver does not filter its addresses, so they are checked here.
            None if self.proxies.is_proxy(host) => {
                matches!(lookup.await, Ok(allowed) if allowed.is_empty())
            }
            None => false,
        };
        if is_private { Err(forbidden_url(url, PRIVATE_NETWORK)) } else { Ok(()) }
    }
}

fn forbidden_url(url: &Url, why: &'static str) -> OutgoingError {
    OutgoingError::Forbidden(url.host_str().unwrap_or("this URL").to_owned(), why)
}

/// Returns the `Location` of a redirect.
fn redirect_location(response: &HttpResponse) -> Option<&str> {
    let redirects = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    response.header(header::LOCATION).filter(|_| redirects)
}

/// HTTP response whose body is not read yet.
#[derive(Debug)]
pub struct HttpResponse {
    response: reqwest::Response,
    started: Instant,
    received: u64,
    /// Number of bytes that [`Self::next`] still has to skip.
    skipped: u64,
}

impl HttpResponse {
    pub(crate) fn new(response: reqwest::Response) -> Self {
        Self { response, started: Instant::now(), received: 0, skipped: 0 }
    }

    pub(crate) fn into_http(self) -> http::Response<Body> {
        self.response.into()
    }

    pub fn status(&self) -> StatusCode {
        self.response.status()
    }

    pub fn headers(&self) -> &HeaderMap {
        self.response.headers()
    }

    /// Returns the first value of a header, if it is readable text.
    pub fn header(&self, name: impl header::AsHeaderName) -> Option<&str> {
        self.response.headers().get(name).and_then(|value: &HeaderValue| value.to_str().ok())
    }

    /// Returns the time for which the server asks to get no further request.
    pub fn retry_after(&self) -> Option<Duration> {
        parse_retry_after(self.header(header::RETRY_AFTER)?, SystemTime::now())
    }

    /// Returns all values of a header that are readable text, joined by commas (RFC 9110 §5.3).
    pub(crate) fn joined_header(&self, name: impl header::AsHeaderName) -> String {
        let values = self.response.headers().get_all(name).iter().filter_map(|value| value.to_str().ok());
        values.collect::<Vec<_>>().join(", ")
    }

    /// Returns the URL of the response, after redirects.
    pub fn url(&self) -> &Url {
        self.response.url()
    }

    /// Lets [`Self::next`] leave out the first `count` bytes.
    pub(crate) fn skip(&mut self, count: u64) {
        self.skipped = count;
    }

    /// Returns the next bytes, or `None` at the end. Returns empty bytes while [`Self::skip`] leaves out the start of
    /// the body. Cancel-safe.
    ///
    /// # Errors
    /// [`OutgoingError::TooSlow`], and connection errors.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<Bytes>, OutgoingError> {
        let chunk = self.response.chunk().await?;
        self.received += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        let since = self.started.elapsed();
        if chunk.is_some()
            && since > RATE_CHECK_DELAY
            && self.received / since.as_secs() < MIN_BYTES_PER_SECOND
        {
            return Err(OutgoingError::TooSlow);
        }
        Ok(chunk.map(|mut chunk| {
            let skipped = chunk.len().min(usize::try_from(self.skipped).unwrap_or(usize::MAX));
            self.skipped -= skipped as u64;
            chunk.split_off(skipped)
        }))
    }

    /// Reads the whole body, within a limit for its bytes and for the time.
    ///
    /// # Errors
    /// [`OutgoingError::TooLarge`], [`OutgoingError::TooSlow`], and connection errors.
    #[boxed]
    pub async fn read(mut self, max_size: usize, timeout: Duration) -> Result<Bytes, OutgoingError> {
        let all = async {
            let mut body = BytesMut::new();
            while let Some(chunk) = self.response.chunk().await? {
                if body.len() + chunk.len() > max_size {
                    return Err(OutgoingError::TooLarge(max_size));
                }
                body.extend_from_slice(&chunk);
            }
            Ok(body.freeze())
        };
        tokio::time::timeout(timeout, all).await.unwrap_or(Err(OutgoingError::TooSlow))
    }
}
