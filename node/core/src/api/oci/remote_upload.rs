//! Lets another node take an upload when this node's disk is full or nearly full.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::uri::Uri;
use axum::http::{Method, header};
use axum::response::Response;
use blobs::Upload;
use bytes::Bytes;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::name::RepositoryName;
use store::upload_nodes::upload_nodes;

use super::error::{OciError, OciResult};
use super::request::OciRequest;
use crate::api::upload_target;

/// Upload session at another node.
pub(super) struct RemoteUpload {
    node: NodeId,
    /// Response of that node to the request that began the session.
    started: Response,
}

impl RemoteUpload {
    /// Begins a session at another node if this node's disk is nearly full. `length` is the size of the request's body,
    /// in bytes.
    pub(super) async fn start(
        request: &OciRequest<'_>,
        name: &RepositoryName,
        algorithm: Algorithm,
        length: Option<u64>,
    ) -> OciResult<Option<Self>> {
        let target = format!("/v2/{name}/blobs/uploads/?digest-algorithm={}", algorithm.name());
        let mut parts = with_target(request.parts, Method::POST, &target)?;
        // The body of the client's request follows later, if it has one.
        for field in [header::CONTENT_LENGTH, header::CONTENT_TYPE, header::CONTENT_RANGE, header::EXPECT] {
            parts.headers.remove(field);
        }
        let (store, forwarder) = (request.state.images.store(), request.state.forwarder.as_ref());
        let (connection, body, size) = (request.connection, Bytes::new(), length.unwrap_or(0));
        let started =
            upload_target::start_elsewhere(store, forwarder, &parts, connection, body, size).await?;
        Ok(started.map(|(node, started)| Self { node, started }))
    }

    /// Returns the response to a client that sends the blob later.
    pub(super) fn into_response(self) -> Response {
        self.started
    }

    /// Sends the body of the client's request as the whole blob.
    pub(super) async fn finish(self, request: &OciRequest<'_>, digest: &Digest, body: Body) -> OciResult {
        let location = self.started.headers().get(header::LOCATION).and_then(|path| path.to_str().ok());
        let (Some(location), Some(forwarder)) = (location, &request.state.forwarder) else {
            return Err(unusable_target());
        };
        let parts = with_target(request.parts, Method::PUT, &format!("{location}?digest={digest}"))?;
        Ok(forwarder.forward(self.node, &parts, request.connection, body).await?)
    }
}

/// Returns the error of an upload that does not fit on this node's disk. If there are other nodes, cancels the upload,
/// so that the client begins a new one, which another node takes.
pub(super) fn out_of_space(request: &OciRequest<'_>, upload: &Upload) -> OciError {
    if upload_nodes(request.state.images.store()).is_empty() {
        return OciError::out_of_space();
    }
    upload.cancel();
    OciError::unavailable("the disk of this node is full: push the blob again")
}

/// Returns a copy of `parts` with another method, path and query.
fn with_target(parts: &Parts, method: Method, target: &str) -> OciResult<Parts> {
    let mut uri = parts.uri.clone().into_parts();
    uri.path_and_query = Some(target.parse().map_err(|_| unusable_target())?);
    let mut parts = parts.clone();
    parts.uri = Uri::from_parts(uri).map_err(|_| unusable_target())?;
    parts.method = method;
    Ok(parts)
}

fn unusable_target() -> OciError {
    OciError::unavailable("the upload could not begin at another node: push the blob again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_target_keeps_the_host() {
        for (before, after) in [
            ("/v2/app/blobs/uploads/?digest=x", "/v2/app/blobs/uploads/1?digest=y"),
            ("https://host:5000/v2/?a", "https://host:5000/v2/app/blobs/uploads/1?digest=y"),
        ] {
            let (parts, ()) = axum::http::Request::post(before).body(()).expect("a request").into_parts();
            let parts = with_target(&parts, Method::PUT, "/v2/app/blobs/uploads/1?digest=y");
            let parts = parts.expect("a valid target");
            assert_eq!((parts.method, parts.uri.to_string()), (Method::PUT, after.to_owned()));
        }
    }
}
