//! Forwards requests of operators to other nodes, which authenticate and authorize them again.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Uri, header};
use axum::response::Response;
use node_core::forwarder::ForwardError;
use proto::identity::NodeId;
use serde::de::DeserializeOwned;

use super::request::AdminRequest;

/// Maximum time for a node to reply with a document.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of such a document in bytes.
const MAX_REPLY_SIZE: usize = 8 << 20;

/// Sends a request without a body to `node`, with the caller's credentials. `target` is a path with a query; ids in it
/// consist of hexadecimal digits and hyphens.
pub(super) async fn forward(
    admin: &AdminRequest,
    node: NodeId,
    method: Method,
    target: String,
) -> Result<Response, ForwardError> {
    let mut request = Request::new(Body::empty());
    *request.method_mut() = method;
    // Cannot fail, because ids contain no special characters.
    *request.uri_mut() = target.parse::<Uri>().unwrap_or_default();
    *request.headers_mut() = admin.headers.clone();
    request.headers_mut().remove(header::CONTENT_LENGTH);
    let (parts, body) = request.into_parts();
    admin.forwarder.forward(node, &parts, &admin.connection, body).await
}

/// Gets a document from `node`. `None`: the node does not respond, or refuses the request.
pub(super) async fn get_document<T: DeserializeOwned>(
    admin: &AdminRequest,
    node: NodeId,
    target: String,
) -> Option<T> {
    let reply = async {
        let response = forward(admin, node, Method::GET, target).await.ok()?;
        let body = to_bytes(response.into_body(), MAX_REPLY_SIZE).await.ok()?;
        serde_json::from_slice(&body).ok()
    };
    tokio::time::timeout(REPLY_TIMEOUT, reply).await.ok()?
}
