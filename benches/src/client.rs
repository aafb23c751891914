//! HTTP/1.1 client of the load tool, with or without TLS. Each worker uses one connection, which is kept open.
//!
//! Only small replies are read into memory. Redirects are not followed, and a request that reached the server is never
//! sent again. This module knows nothing about registries.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{AUTHORIZATION, COOKIE, HOST, HeaderValue};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio_util::task::AbortOnDropHandle;

use crate::LoadError;
use crate::content::Payload;

/// Size of hyper's read buffer, in bytes.
const READ_BUFFER: usize = 512 * 1024;
/// Maximum number of headers in a reply. A server may repeat `OCI-Tag` for each of a hundred tags.
const MAX_HEADERS: usize = 256;
/// Maximum size of a reply that is read into memory, such as a token or a list, in bytes.
const MAX_SMALL_REPLY: usize = 64 * 1024 * 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Server to measure, with the `Authorization` or `Cookie` header for it.
#[derive(Clone)]
pub struct Target {
    authority: String,
    host: HeaderValue,
    authorization: Option<HeaderValue>,
    cookie: Option<HeaderValue>,
    /// `None`: plain HTTP.
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

impl Target {
    /// Reads `http://host[:port]`.
    ///
    /// # Errors
    /// [`LoadError::BadAddress`] if `url` has another scheme or no host.
    pub fn new(url: &str) -> Result<Self, LoadError> {
        Self::parse(url, "http", 80)
    }

    /// With a PEM file, reads `https://host[:port]` and trusts only the certificate in that file. Without one, does
    /// the same as [`Target::new`].
    ///
    /// # Errors
    /// As [`Target::new`], and [`LoadError::BadCertificate`] if the file is not usable.
    pub fn with_ca_file(url: &str, trusted: Option<&Path>) -> Result<Self, LoadError> {
        let Some(trusted) = trusted else { return Self::new(url) };
        let bad = || LoadError::BadCertificate(trusted.into());
        let target = Self::parse(url, "https", 443)?;
        let host = target.authority.rsplit_once(':').map_or("", |(host, _)| host).to_owned();
        let name = ServerName::try_from(host).map_err(|_| LoadError::BadAddress(url.into()))?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(trusted).map_err(|_| bad())?).map_err(|_| bad())?;
        let mut config = ClientConfig::builder_with_provider(trust::provider())
            .with_safe_default_protocol_versions()
            .map_err(|_| bad())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        // Clients that are written in Go resume no sessions.
        config.resumption = Resumption::disabled();
        Ok(Self { tls: Some((TlsConnector::from(Arc::new(config)), name)), ..target })
    }

    fn parse(url: &str, scheme: &str, default_port: u16) -> Result<Self, LoadError> {
        let bad = || LoadError::BadAddress(url.into());
        let uri: Uri = url.parse().map_err(|_| bad())?;
        if uri.scheme_str() != Some(scheme) {
            return Err(bad());
        }
        let authority = uri.authority().ok_or_else(bad)?;
        let host = HeaderValue::from_str(authority.as_str()).map_err(|_| bad())?;
        let authority = format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(default_port));
        Ok(Self { authority, host, authorization: None, cookie: None, tls: None })
    }

    /// Returns the same server with an `Authorization` header for every request.
    #[must_use]
    pub fn with_authorization(&self, value: HeaderValue) -> Self {
        Self { authorization: Some(value), ..self.clone() }
    }

    /// Returns the same server for a client that has not logged in yet.
    #[must_use]
    pub fn anonymous(&self) -> Self {
        Self { authorization: None, ..self.clone() }
    }

    /// Returns the same server with a `Cookie` header for every request.
    #[must_use]
    pub fn with_cookie(&self, value: HeaderValue) -> Self {
        Self { cookie: Some(value), ..self.clone() }
    }
}

/// One keep-alive connection to a [`Target`].
pub struct Connection {
    target: Arc<Target>,
    open: OpenConnection,
}

struct OpenConnection {
    sender: SendRequest<Payload>,
    /// Task that carries the bytes for `sender`, and ends with it.
    _io: AbortOnDropHandle<()>,
}

impl Connection {
    /// Connects. Dropping the future closes the socket.
    ///
    /// # Errors
    /// [`LoadError::Unreachable`], [`LoadError::Broken`] or [`LoadError::TimedOut`] after 10 s.
    pub async fn open(target: Arc<Target>) -> Result<Self, LoadError> {
        let open = connect(&target).await?;
        Ok(Self { target, open })
    }

    /// Server of this connection, to open more of them.
    pub fn target(&self) -> Arc<Target> {
        Arc::clone(&self.target)
    }

    /// Sends one request and returns the head of the reply with its unread body. Reconnects if the server closed the
    /// idle connection. Dropping the future makes the connection unusable, and the next call opens another one.
    ///
    /// # Errors
    /// Any variant except [`LoadError::Refused`], since the caller checks the status.
    pub async fn send(
        &mut self,
        request: hyper::http::request::Builder,
        body: Payload,
    ) -> Result<Response<Incoming>, LoadError> {
        let mut request = request.body(body).map_err(LoadError::BadRequest)?;
        self.add_headers(&mut request);
        if self.open.sender.ready().await.is_err() {
            self.open = connect(&self.target).await?;
        }
        let mut error = match self.open.sender.try_send_request(request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let Some(unsent) = error.take_message() else { return Err(LoadError::Broken(error.into_error())) };
        self.open = connect(&self.target).await?;
        self.open.sender.send_request(unsent).await.map_err(LoadError::Broken)
    }

    /// Sends one request, requires the status `expected` and reads the whole body.
    ///
    /// # Errors
    /// As [`Connection::send`], and [`LoadError::Refused`] for another status.
    pub async fn call(
        &mut self,
        request: hyper::http::request::Builder,
        body: Payload,
        expected: StatusCode,
    ) -> Result<Response<Bytes>, LoadError> {
        let what = describe(&request);
        let (head, body) = self.send(request, body).await?.into_parts();
        let body = read_small(body).await?;
        if head.status != expected {
            return Err(LoadError::Refused { status: head.status, request: what });
        }
        Ok(Response::from_parts(head, body))
    }

    fn add_headers(&self, request: &mut Request<Payload>) {
        request.headers_mut().insert(HOST, self.target.host.clone());
        if let Some(value) = &self.target.authorization {
            request.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        if let Some(value) = &self.target.cookie {
            request.headers_mut().insert(COOKIE, value.clone());
        }
    }
}

async fn connect(target: &Target) -> Result<OpenConnection, LoadError> {
    let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(&target.authority))
        .await
        .map_err(|_| LoadError::TimedOut)?
        .map_err(LoadError::Unreachable)?;
    socket.set_nodelay(true).map_err(LoadError::Unreachable)?;
    let Some((connector, name)) = &target.tls else { return start_http(socket).await };
    let encrypted = timeout(CONNECT_TIMEOUT, connector.connect(name.clone(), socket))
        .await
        .map_err(|_| LoadError::TimedOut)?
        .map_err(LoadError::Unreachable)?;
    start_http(encrypted).await
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<OpenConnection, LoadError> {
    let (sender, io) = Builder::new()
        .max_buf_size(READ_BUFFER)
        .max_headers(MAX_HEADERS)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(LoadError::Broken)?;
    // An error of the connection also reaches the current request, which reports it.
    let io = AbortOnDropHandle::new(tokio::spawn(async move { drop(io.await) }));
    Ok(OpenConnection { sender, _io: io })
}

pub(crate) async fn read_small(mut body: Incoming) -> Result<Bytes, LoadError> {
    let mut read = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(part) = frame.map_err(LoadError::Broken)?.into_data() else { continue };
        if part.len() > MAX_SMALL_REPLY - read.len() {
            return Err(LoadError::BadReply("size"));
        }
        read.extend_from_slice(&part);
    }
    Ok(read.into())
}

/// Method and path of a request, for error messages.
pub(crate) fn describe(request: &hyper::http::request::Builder) -> String {
    let method = request.method_ref().map_or("?", |method| method.as_str());
    let path = request.uri_ref().map_or("?", Uri::path);
    format!("{method} {path}")
}
