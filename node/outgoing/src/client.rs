//! HTTP client for servers outside the cluster. It connects only to the addresses that it checked, and follows
//! redirects itself, so that credentials never reach another origin.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use macros::boxed;
use proto::digest::{Algorithm, Digest};
use proto::import::IMPORT_HEADER;
use proto::integration::EXPORT_USER_AGENT;
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Body, Method, RequestBuilder, StatusCode, Url};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::time::Instant;
use trust::Trusted;

use crate::error::{MAX_REDIRECTS, OutgoingError};
use crate::fault::Fault;
use crate::networks::AllowedNetworks;
use crate::pace::{Delays, Pause};
use crate::pacer::{JOB_PATIENCE, Pacer, Pacers};
use crate::proxies::Proxies;
use crate::resolver::{Resolver, allowed_addresses};
use crate::response::HttpResponse;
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
    post_timeout: Duration,
    pacers: Pacers,
    pacer: Pacer,
}

impl Client {
    /// Creates a client that can connect to the Internet and to `networks`, through the proxies that the environment
    /// names.
    ///
    /// # Errors
    /// Fails if the system trusts no certificate authority, or if a variable names no valid proxy.
    pub fn new(networks: AllowedNetworks) -> Result<Self, OutgoingError> {
        Self::build(networks, Vec::new(), None)
    }

    /// Returns a client that also trusts the certificates in `pem`. Reads the system's certificates, and so blocks.
    ///
    /// # Errors
    /// Fails if `pem` has no valid certificate.
    pub fn also_trusting(&self, pem: &str) -> Result<Self, OutgoingError> {
        let given: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let given = given.ok().filter(|given| !given.is_empty()).ok_or(OutgoingError::NoCertificate)?;
        Self::build(self.networks.clone(), given, None)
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
        Self::build(self.networks.clone(), Vec::new(), Some((host.to_owned(), address)))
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

    /// Gives up a request with a body after this time, unless it is a `PUT`.
    #[must_use]
    pub fn with_post_timeout(self, post_timeout: Duration) -> Self {
        Self { post_timeout, ..self }
    }

    /// Returns a client with the pacer of the server of `url`. Servers limit each login on its own, so clients share a
    /// pacer only if they also name the same `login`.
    pub fn for_server<'a>(&self, url: &Url, login: impl IntoIterator<Item = &'a str>) -> Self {
        let name = format!("{:?}", (url.origin(), Vec::from_iter(login)));
        let key = Digest::of(Algorithm::Sha256, name.as_bytes());
        Self { pacer: self.pacers.get(key, url.authority()), ..self.clone() }
    }

    /// Returns a client for a server without which clients cannot pull or log in. It has a pacer of its own.
    pub(crate) fn for_essential_server(&self, host: &str, patience: Duration) -> Self {
        let mut pacer = Pacer::new(host, Delays::BRIEF);
        pacer.patience = patience;
        Self { pacer, ..self.clone() }
    }

    /// Returns a client that knows of no earlier pauses, for a job that stores its own.
    #[must_use]
    pub fn with_new_pacers(self) -> Self {
        Self { pacers: Pacers::default(), ..self }
    }

    /// Lets each request wait while the server asks for that, and then be repeated. For jobs.
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.pacer.patience = JOB_PATIENCE;
        self
    }

    pub fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    fn build(
        networks: AllowedNetworks,
        certificates: Vec<CertificateDer<'static>>,
        pinned: Option<(String, IpAddr)>,
    ) -> Result<Self, OutgoingError> {
        // An error means that another provider is already installed, which works as well.
        let _ = Arc::unwrap_or_clone(trust::provider()).install_default();
        let proxies = Proxies::from_environment()?;
        let verifier = trust::verifier(Trusted::SystemAnd(certificates));
        let mut tls = verifier.and_then(trust::client_config).ok_or(OutgoingError::NoCertificate)?;
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // Digests are of the bytes as they are stored, so no server or proxy may compress them on the way.
        let encoding = (header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let builder = || {
            reqwest::Client::builder()
                .user_agent(concat!("shoal/", env!("CARGO_PKG_VERSION")))
                .default_headers(HeaderMap::from_iter([encoding.clone()]))
                .redirect(Policy::none())
                .referer(false)
                .tls_backend_preconfigured(tls.clone())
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
            post_timeout: UPLOAD_TIMEOUT,
            pacers: Pacers::default(),
            pacer: Pacer::new("", Delays::USUAL),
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
        let base = if method == Method::PUT { self.put_timeout } else { self.post_timeout };
        let timeout = base + Duration::from_secs(length.unwrap_or(0) / MIN_UPLOAD_RATE);
        let request = self.uploads.request(method, url.clone()).headers(headers).body(body).timeout(timeout);
        self.send_once(url, request).await
    }

    /// Sends a request, and follows no redirects. A patient client waits and repeats it as the server asks, unless its
    /// body is a stream.
    #[boxed]
    async fn send_once(&self, url: &Url, mut request: RequestBuilder) -> Result<HttpResponse, OutgoingError> {
        if self.pacer.patience.is_zero() {
            return self.send_now(url, request).await;
        }
        let deadline = Instant::now() + self.pacer.patience;
        let may_wait = |pause: Pause| Instant::now() + pause.left <= deadline;
        loop {
            let again = request.try_clone();
            let send = async {
                let response = self.send_now(url, request).await?;
                match response.fault() {
                    Some(fault @ Fault::SlowDown(_)) => {
                        self.pacer.fails("", fault, &SlowDown(response.status()))
                    }
                    Some(Fault::Down) => {}
                    _ => self.pacer.keeps_up(),
                }
                Ok(response)
            };
            let response = self.pacer.in_turn(deadline, send).await?;
            let is_limited = matches!(response.fault(), Some(Fault::SlowDown(_)));
            match again.filter(|_| is_limited && self.pacer.asked_pause().is_some_and(may_wait)) {
                Some(again) => request = again,
                None => return Ok(response),
            }
        }
    }

    async fn send_now(&self, url: &Url, request: RequestBuilder) -> Result<HttpResponse, OutgoingError> {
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
        if is_private { Err(OutgoingError::PrivateNetwork(host.to_owned())) } else { Ok(()) }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the server limits the requests of this node with status {0}")]
struct SlowDown(StatusCode);

fn forbidden_url(url: &Url, why: &'static str) -> OutgoingError {
    OutgoingError::Forbidden(url.host_str().unwrap_or("this URL").to_owned(), why)
}

/// Returns the `Location` of a redirect.
fn redirect_location(response: &HttpResponse) -> Option<&str> {
    let redirects = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    response.header(header::LOCATION).filter(|_| redirects)
}
