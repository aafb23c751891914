//! Forwards HTTP requests to another node, such as the one with the bytes of an upload, over a stream between them.
//!
//! The request is forwarded unchanged, with its credentials, and is authenticated and authorized again by the other
//! node. A header with the client's address and scheme is added; one that a client sent itself is replaced. The body is
//! streamed. Only reads are sent twice. The client of an upload requests its status, and continues from there.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use auth::provider_keys::PostToNode;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, Version, header};
use axum::response::{IntoResponse, Response};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use macros::boxed;
use member::address_book::AddressBook;
use peer::{ByteStream, CallError, Peers, Protocol};
use proto::identity::NodeId;
use tokio_util::task::TaskTracker;
use tower_service::Service;

use crate::http::server::{RequestContext, RequestId};

/// Maximum time to connect to the other node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time that a client may take between two requests of an upload to a stopping node.
const NEXT_REQUEST_DELAY: Duration = Duration::from_secs(1);
/// Header with `http` or `https`, a space, and the client's address.
const CLIENT_HEADER: HeaderName = HeaderName::from_static("shoal-client");
/// Header with the id that the client gets in the response, and under which it searches the logs of all nodes.
const ID_HEADER: HeaderName = HeaderName::from_static("shoal-request-id");
/// Headers that apply to one connection only, whether `Connection` names them or not (RFC 9110 §7.6.1).
const HOP_BY_HOP: [HeaderName; 7] = [
    header::CONNECTION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    #[error("there is no such node")]
    UnknownNode,
    #[error("the node that holds the upload cannot be reached")]
    Unreachable(#[from] CallError),
    /// The stream ended before the response's head arrived.
    #[error("the node that holds the upload did not answer")]
    Broken(#[from] hyper::Error),
}

/// Forwards requests to other nodes.
#[derive(Clone)]
pub struct RequestForwarder {
    peers: Peers,
    address_book: AddressBook,
    tasks: TaskTracker,
}

impl RequestForwarder {
    /// Forwards over `peers` to the nodes of `address_book`. The connections run in `tasks`.
    pub fn new(peers: Peers, address_book: AddressBook, tasks: TaskTracker) -> Self {
        Self { peers, address_book, tasks }
    }

    pub fn is_other_node(&self, node: NodeId) -> bool {
        node != self.address_book.this_node()
    }

    /// Whether `node` responds that it can take over uploads.
    #[boxed]
    pub async fn takes_uploads(&self, node: NodeId) -> bool {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static("/readyz");
        self.send(node, request).await.is_ok_and(|response| response.status().is_success())
    }

    /// Forwards a client's request to `node` and returns the response. If the future is dropped, the other node sees a
    /// client that disconnected.
    #[boxed]
    pub async fn forward(
        &self,
        node: NodeId,
        parts: &Parts,
        connection: &RequestContext,
        body: Body,
    ) -> Result<Response, ForwardError> {
        let is_read = parts.method.is_safe() && body.is_end_stream();
        match self.forward_once(node, parts, connection, body).await {
            // The first request after a restart of the other node finds its connection closed.
            Err(ForwardError::Broken(_) | ForwardError::Unreachable(CallError::Interrupted)) if is_read => {
                tracing::info!(node.id = %node, "the connection of a forwarded read broke: sending it again");
                self.forward_once(node, parts, connection, Body::empty()).await
            }
            result => result,
        }
    }

    async fn forward_once(
        &self,
        node: NodeId,
        parts: &Parts,
        connection: &RequestContext,
        body: Body,
    ) -> Result<Response, ForwardError> {
        let address = self.address_book.address(node).ok_or(ForwardError::UnknownNode)?;
        let stream = match parts.uri.path().contains("/blobs/") {
            true => self.peers.open(&address, Protocol::ForwardedRequest, CONNECT_TIMEOUT).await?,
            false => self.peers.open_urgent(&address, Protocol::ForwardedRequest, CONNECT_TIMEOUT).await?,
        };
        let (mut sender, driver) =
            hyper::client::conn::http1::Builder::new().handshake(TokioIo::new(stream)).await?;
        // The task ends when the stream closes: when the exchange is finished or dropped, or `peers` stops.
        self.tasks.spawn(async move {
            if let Err(error) = driver.await {
                tracing::debug!(%error, "forwarded request ended early");
            }
        });
        let response = sender.send_request(forwarded_request(parts, connection, body)).await?;
        let (mut head, body) = response.into_parts();
        remove_hop_by_hop(&mut head.headers);
        Ok(Response::from_parts(head, Body::new(body)))
    }

    /// Sends a request that this node created to `node`. The request must carry its own credentials. Dropping the
    /// future acts as in [`RequestForwarder::forward`].
    #[boxed]
    pub async fn send(&self, node: NodeId, request: Request) -> Result<Response, ForwardError> {
        let (parts, body) = request.into_parts();
        // Nodes use TLS between each other.
        let connection = RequestContext {
            remote: (Ipv4Addr::LOCALHOST, 0).into(),
            tls: true,
            frames: None,
            request_id: RequestId::next(),
        };
        self.forward(node, &parts, &connection, body).await
    }

    pub fn into_post(self) -> PostToNode {
        Box::new(move |node, path| {
            let this = self.clone();
            Box::pin(async move {
                let Ok(request) = Request::post(path).body(Body::empty()) else { return false };
                this.send(node, request).await.is_ok_and(|response| response.status().is_success())
            })
        })
    }

    /// Sends an empty `POST` to `node` in the background. It may get lost.
    pub fn notify(&self, node: NodeId, path: &'static str) {
        let mut request = Request::new(Body::empty());
        (*request.method_mut(), *request.uri_mut()) = (axum::http::Method::POST, Uri::from_static(path));
        let this = self.clone();
        self.tasks.spawn(async move {
            drop(tokio::time::timeout(CONNECT_TIMEOUT, this.send(node, request)).await)
        });
    }
}

/// Removes the headers of [`HOP_BY_HOP`] and those that `Connection` names.
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let options = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let named: Vec<HeaderName> =
        options.flat_map(|value| value.split(',')).filter_map(|name| name.trim().parse().ok()).collect();
    for name in HOP_BY_HOP.iter().chain(&named) {
        headers.remove(name);
    }
}

fn forwarded_request(parts: &Parts, connection: &RequestContext, body: Body) -> Request {
    let mut request = Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.version_mut() = Version::HTTP_11;
    let target = parts.uri.path_and_query().map_or("/", |target| target.as_str());
    // The text was part of a URI, so parsing cannot fail.
    *request.uri_mut() = target.parse().unwrap_or_default();
    let mut headers = parts.headers.clone();
    remove_hop_by_hop(&mut headers);
    // The host in the request target takes precedence over the Host header. The forwarded target has only a path, so
    // its host moves to the header.
    if let Some(authority) = parts.uri.authority()
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        headers.insert(header::HOST, host);
    }
    let scheme = if connection.tls { "https" } else { "http" };
    if let Ok(client) = HeaderValue::from_str(&format!("{scheme} {}", connection.remote)) {
        headers.insert(CLIENT_HEADER, client);
    }
    if let Ok(id) = HeaderValue::from_str(&connection.request_id.to_string()) {
        headers.insert(ID_HEADER, id);
    }
    *request.headers_mut() = headers;
    request
}

/// Requests that other nodes have forwarded to this one, and that are running.
pub struct ForwardedRequests(TaskTracker);

impl ForwardedRequests {
    /// Starts to answer them with `router`.
    pub fn serve(peers: &Peers, router: Router) -> Self {
        let running = TaskTracker::new();
        // A closed tracker still takes futures, and can be awaited.
        running.close();
        let tracker = running.clone();
        peers.serve_streams(Protocol::ForwardedRequest, move |_, stream| {
            tracker.track_future(serve_stream(router.clone(), stream))
        });
        Self(running)
    }

    /// Waits until none is running. Only this node can complete its uploads, so it also waits for their next request.
    #[boxed]
    pub async fn drain(&self) {
        while !self.0.is_empty() {
            self.0.wait().await;
            tokio::time::sleep(NEXT_REQUEST_DELAY).await;
        }
    }
}

async fn serve_stream(router: Router, stream: ByteStream) {
    let service = service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
        let mut router = router.clone();
        async move {
            let mut request: Request = request.map(Body::new);
            let Some(connection) = parse_client(request.headers()) else {
                return Ok::<_, Infallible>(StatusCode::BAD_REQUEST.into_response());
            };
            request.headers_mut().remove(CLIENT_HEADER);
            request.extensions_mut().insert(connection);
            router.call(request).await
        }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(%error, "forwarded request ended early");
    }
}

/// Reads the client's connection from the header of the other node, which is trusted.
fn parse_client(headers: &HeaderMap) -> Option<RequestContext> {
    let (scheme, remote) = headers.get(CLIENT_HEADER)?.to_str().ok()?.split_once(' ')?;
    let remote: SocketAddr = remote.parse().ok()?;
    let request_id = RequestId::parse(headers.get(ID_HEADER)?.to_str().ok()?)?;
    Some(RequestContext { remote, tls: scheme == "https", frames: None, request_id })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use member::address_book::address_book;
    use member::node_key::derive_node_id;
    use peer::{Limits, PeerAddress, Settings};
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Sends a request to a node that closes its first `broken` streams without a response. Returns whether it was
    /// answered, and how often it arrived.
    async fn send_over_broken_streams(method: &str, body: &'static str, broken: usize) -> (bool, usize) {
        let book = address_book(derive_node_id(&[1; 32]).unwrap());
        let [sender, receiver] = [[1; 32], [2; 32]].map(|seed| {
            let listen = (Ipv4Addr::LOCALHOST, 0).into();
            let settings = Settings { seed, listen, enable_discovery: false, limits: Limits::default() };
            Peers::start(settings, book.keys.clone()).unwrap()
        });
        book.address_writer.set_members([&sender, &receiver].map(|peers| {
            PeerAddress::new(peers.key(), vec![peers.local_address().to_string().parse().unwrap()]).unwrap()
        }));
        let arrivals = Arc::new(AtomicUsize::new(0));
        let counter = arrivals.clone();
        receiver.serve_streams(Protocol::ForwardedRequest, move |_, mut stream| {
            let is_broken = counter.fetch_add(1, Ordering::SeqCst) < broken;
            async move {
                match is_broken {
                    true => drop(stream.read_u8().await),
                    false => serve_stream(Router::new(), stream).await,
                }
            }
        });
        let node = derive_node_id(receiver.key().as_bytes()).unwrap();
        // Connects first, because a busy machine may need longer than the forwarder waits.
        receiver.serve_streams(Protocol::Blob, |_, _| async {});
        let address = book.address_book.address(node).unwrap();
        sender.open(&address, Protocol::Blob, Duration::from_secs(30)).await.unwrap();

        let forwarder = RequestForwarder::new(sender, book.address_book, TaskTracker::new());
        let request = Request::builder().method(method).body(Body::from(body)).unwrap();
        (forwarder.send(node, request).await.is_ok(), arrivals.load(Ordering::SeqCst))
    }

    #[tokio::test]
    async fn a_read_is_repeated_once_if_its_connection_breaks() {
        assert_eq!(send_over_broken_streams("GET", "", 0).await, (true, 1));
        assert_eq!(send_over_broken_streams("GET", "", 1).await, (true, 2));
        assert_eq!(send_over_broken_streams("HEAD", "", 1).await, (true, 2));
        assert_eq!(send_over_broken_streams("GET", "", 2).await, (false, 2));
    }

    #[tokio::test]
    async fn a_change_or_a_body_is_never_sent_twice() {
        for (method, body) in [("POST", ""), ("DELETE", ""), ("PATCH", "chunk"), ("GET", "text")] {
            assert_eq!(send_over_broken_streams(method, body, 1).await, (false, 1), "{method}");
        }
    }

    #[test]
    fn headers_of_the_connection_are_not_forwarded() {
        let request = axum::http::Request::builder()
            .uri("/v2/")
            .header("Connection", "close, X-One")
            .header("Connection", " x-two ,, no name")
            .header("X-One", "1")
            .header("X-Two", "2")
            .header("X-Three", "3")
            .header("Keep-Alive", "timeout=5")
            .header("Proxy-Connection", "keep-alive");
        let (parts, body) = request.body(Body::empty()).expect("a request").into_parts();
        let connection = RequestContext {
            remote: (Ipv4Addr::LOCALHOST, 7).into(),
            tls: true,
            frames: None,
            request_id: RequestId::next(),
        };
        let forwarded = forwarded_request(&parts, &connection, body);
        let mut names: Vec<&str> = forwarded.headers().keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(names, ["shoal-client", "shoal-request-id", "x-three"]);
        let received = parse_client(forwarded.headers()).expect("a client");
        assert_eq!(received.request_id.to_string(), connection.request_id.to_string());
    }
}
