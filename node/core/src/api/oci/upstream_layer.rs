//! Layers of cached images that are missing here: clients get them while they are fetched from upstream.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, TryStreamExt as _};
use member::authority::edge::CutOff;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::range::{ByteRange, RangeSelection};
use store::pull::find_blob;
use upstream::LayerImport;
use upstream::edge_layer::receive_layer;
use upstream::layer::running_import;

use super::blob_body::selected_ranges;
use super::error::OciResult;
use super::reply;
use super::request::OciRequest;
use super::upstream::{Forwarded, forward_to};
use crate::images::Route;

/// Time for which an edge waits for a layer to be stored, before it gets the layer whole. containerd gives up a
/// response that has not begun after 30 s, and the first bytes of a delta may take 8 s more.
const MAX_WAIT_FOR_DELTA: Duration = Duration::from_secs(18);

/// Lets `node` answer, which fetches the layer. An edge keeps what it gets.
pub(super) async fn forward(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
    node: NodeId,
) -> OciResult<Result<Forwarded, CutOff>> {
    if request.state.images.store().edge().is_some() && !request.is_head() {
        if is_stored_for_delta(request, repository, digest, node).await? {
            return Ok(Ok(Forwarded::Failed(Route::Cached)));
        }
        if let Some(response) = keep_at_edge(request, repository, digest, node).await? {
            return Ok(Ok(Forwarded::Answered(response)));
        }
    }
    let response = forward_to(request, node, request.parts).await;
    Ok(response.map(|response| response.map_or(Forwarded::Failed(Route::Here), Forwarded::Answered)))
}

/// Sends a layer while it arrives. `None`: the requested ranges need the stored layer.
pub(super) fn arriving(
    request: &OciRequest<'_>,
    import: Arc<LayerImport>,
    digest: &Digest,
    size: u64,
) -> OciResult<Option<Response>> {
    Ok(match selected_ranges(request, digest, size)? {
        RangeSelection::Whole if request.is_head() => Some(response(digest, Some(size), Body::empty())),
        RangeSelection::Whole => Some(stream(import, digest, size, None)),
        RangeSelection::Parts(parts) if parts.len() == 1 => {
            Some(stream(import, digest, size, Some(parts[0])))
        }
        _ => None,
    })
}

/// If this edge would get the layer as a delta, waits until the node that fetches it has stored it: a delta needs the
/// whole layer. Returns whether the edge can now fetch it like any other.
async fn is_stored_for_delta(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
    fetcher: NodeId,
) -> OciResult<bool> {
    let upstreams = request.state.images.upstreams();

    if running_import(upstreams, repository, digest).is_some()
        || !upstreams.store().copies().fetches.connect().expects_delta(repository, digest, fetcher).await
    {
        return Ok(false);
    }
    // The last byte comes when the layer is stored.
    let mut parts = request.parts.clone();
    parts.headers.remove(header::IF_RANGE);
    parts.headers.insert(header::RANGE, HeaderValue::from_static("bytes=-1"));
    let last_byte = async {
        let response = forward_to(request, fetcher, &parts).await?;
        if let Some(response) = response.filter(|response| response.status() == StatusCode::PARTIAL_CONTENT) {
            _ = axum::body::to_bytes(response.into_body(), 1).await;
        }
        OciResult::Ok(())
    };
    tokio::time::timeout(MAX_WAIT_FOR_DELTA, last_byte).await.unwrap_or(Ok(()))?;
    Ok(find_blob(upstreams.store(), repository, &digest).await?.is_some())
}

/// Requests the whole layer from the node that fetches it, and keeps it. All clients of this edge share that request.
/// `None`: this edge has no room for it.
async fn keep_at_edge(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: Digest,
    fetcher: NodeId,
) -> OciResult<Option<Response>> {
    let upstreams = request.state.images.upstreams();
    let mut import = running_import(upstreams, repository, digest);
    if import.is_none() {
        let mut parts = request.parts.clone();
        parts.headers.remove(header::RANGE);
        let Some(response) = forward_to(request, fetcher, &parts).await? else { return Ok(None) };
        let length = response.headers().get(header::CONTENT_LENGTH);
        let size = length.and_then(|length| length.to_str().ok()?.parse().ok());
        let Some(size) = size.filter(|_| response.status() == StatusCode::OK) else {
            return Ok(Some(response));
        };
        let bytes = response.into_body().into_data_stream().map_err(std::io::Error::other).boxed();
        import = receive_layer(upstreams, repository, digest, size, bytes).await.unwrap_or(None);
    }
    let Some((size, import)) = import.and_then(|import| Some((import.size?, import))) else {
        return Ok(None);
    };
    // Other requests for ranges get the whole layer (RFC 9110 §14.2).
    let range = match selected_ranges(request, &digest, size)? {
        RangeSelection::Parts(parts) if parts.len() == 1 => Some(parts[0]),
        _ => None,
    };
    Ok(Some(stream(import, &digest, size, range)))
}

/// Sends a layer, or one range of it, while it arrives.
fn stream(import: Arc<LayerImport>, digest: &Digest, size: u64, range: Option<ByteRange>) -> Response {
    let ByteRange { start, end } = range.unwrap_or(ByteRange { start: 0, end: size });
    let mut response = response(digest, Some(end - start), Body::from_stream(import.bytes(start..end)));
    if range.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        reply::append_header(
            &mut response,
            header::CONTENT_RANGE,
            &format!("bytes {start}-{}/{size}", end - 1),
        );
    }
    response
}

pub(super) fn response(digest: &Digest, size: Option<u64>, body: Body) -> Response {
    let mut response = Response::new(body);
    if let Some(size) = size {
        response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
    }
    reply::append_header(&mut response, header::CONTENT_TYPE, reply::BLOB_MEDIA_TYPE);
    reply::set_blob_headers(&mut response, digest);
    response
}
