//! Layers of cached images that are missing here: clients get them while they are fetched from upstream.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use futures::{StreamExt as _, TryStreamExt as _};
use proto::digest::Digest;
use proto::name::RepositoryName;
use proto::range::{ByteRange, RangeSelection};
use proto::upstream::Upstream;

use super::blob_body::selected_ranges;
use super::error::OciResult;
use super::reply;
use super::request::OciRequest;
use super::upstream::{client_error, forward_to_fetcher, may_import, missing_permission};
use crate::registry::upstream::{HELD_BACK_SIZE, LayerImport};

/// Time for which an edge waits for a layer to be stored, before it gets the layer whole. containerd gives up a
/// response that has not begun after 30 s, and the first bytes of a delta may take 8 s more.
const MAX_WAIT_FOR_DELTA: Duration = Duration::from_secs(18);

/// Returns a layer that is missing here while it is being fetched. `None`: upstream does not have it, or it is complete
/// now.
pub(super) async fn layer(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
    head: bool,
) -> OciResult<Option<Response>> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(upstream) = registry.upstream_of(&repository)? else { return Ok(None) };
    if !may_import(request, name)? {
        return Err(missing_permission(request, name));
    }
    if registry.edge.is_some() && !head {
        if is_stored_for_delta(request, name, digest).await? {
            return Ok(None);
        }
        if let Some(response) = keep_at_edge(request, name, digest).await? {
            return Ok(Some(response));
        }
    }
    // During a move, each full node fetches for its own clients. A forwarded layer would break off if the other node
    // fails, and unlike a public registry, the source does not count downloads.
    let fetches_here = upstream.import.is_some() && registry.edge.is_none();
    if !fetches_here && let Some(response) = forward_to_fetcher(request, name, request.parts).await? {
        return Ok(Some(response));
    }
    let import = match registry.upstreams.import(registry, &repository, &upstream, digest).await {
        Ok(Some(import)) => import,
        Ok(None) => return Ok(None),
        Err(error) if error.is_missing() => return Ok(None),
        Err(error) if error.is_storage_failure() => {
            return pass_on(request, name, &upstream, digest, head).await;
        }
        Err(error) => return Err(client_error(&error)),
    };
    // Smaller layers are checked completely before any byte is sent.
    if let Some(size) = import.size.filter(|size| *size > HELD_BACK_SIZE) {
        match selected_ranges(request, &digest, size)? {
            RangeSelection::Whole if head => return Ok(Some(response(&digest, Some(size), Body::empty()))),
            RangeSelection::Whole => return Ok(Some(stream(import, &digest, size, None))),
            RangeSelection::Parts(parts) if parts.len() == 1 => {
                return Ok(Some(stream(import, &digest, size, Some(parts[0]))));
            }
            _ => {}
        }
    }
    match import.done().await {
        Ok(()) => Ok(None),
        Err(error) if error.is_storage_failure() => pass_on(request, name, &upstream, digest, head).await,
        Err(error) => Err(client_error(&error)),
    }
}

/// If this edge would get the layer as a delta, waits until the node that fetches it has stored it: a delta needs the
/// whole layer. Returns whether the edge can now fetch it like any other.
async fn is_stored_for_delta(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
) -> OciResult<bool> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(fetcher) = registry.fetching_node(&repository)? else { return Ok(false) };
    if registry.upstreams.running_import(&repository, digest).is_some()
        || !registry.copies.fetches.connect().expects_delta(&repository, digest, fetcher).await
    {
        return Ok(false);
    }
    // The last byte comes when the layer is stored.
    let mut parts = request.parts.clone();
    parts.headers.remove(header::IF_RANGE);
    parts.headers.insert(header::RANGE, HeaderValue::from_static("bytes=-1"));
    let last_byte = async {
        let response = forward_to_fetcher(request, name, &parts).await?;
        if let Some(response) = response.filter(|response| response.status() == StatusCode::PARTIAL_CONTENT) {
            _ = axum::body::to_bytes(response.into_body(), 1).await;
        }
        OciResult::Ok(())
    };
    tokio::time::timeout(MAX_WAIT_FOR_DELTA, last_byte).await.unwrap_or(Ok(()))?;
    Ok(registry.find_blob(&repository, &digest).await?.is_some())
}

/// Requests the whole layer from the node that fetches it, and keeps it. All clients of this edge share that request.
/// `None`: this edge has no room for it.
async fn keep_at_edge(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
) -> OciResult<Option<Response>> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let mut import = registry.upstreams.running_import(&repository, digest);
    if import.is_none() {
        let mut parts = request.parts.clone();
        parts.headers.remove(header::RANGE);
        let Some(response) = forward_to_fetcher(request, name, &parts).await? else { return Ok(None) };
        let length = response.headers().get(header::CONTENT_LENGTH);
        let size = length.and_then(|length| length.to_str().ok()?.parse().ok());
        let Some(size) = size.filter(|_| response.status() == StatusCode::OK) else {
            return Ok(Some(response));
        };
        let bytes = response.into_body().into_data_stream().map_err(std::io::Error::other).boxed();
        import = registry
            .upstreams
            .receive_layer(registry, &repository, (digest, size), bytes)
            .await
            .unwrap_or(None);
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

/// Passes a layer from upstream to the client without storing it, for example because the disk is full.
async fn pass_on(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    upstream: &Upstream,
    digest: Digest,
    head: bool,
) -> OciResult<Option<Response>> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let passed = registry.upstreams.pass_on(registry, &repository, upstream, digest).await;
    let (size, bytes) = passed.map_err(|error| client_error(&error))?;
    let body = if head { Body::empty() } else { Body::from_stream(bytes) };
    Ok(Some(response(&digest, size, body)))
}

fn response(digest: &Digest, size: Option<u64>, body: Body) -> Response {
    let mut response = Response::new(body);
    if let Some(size) = size {
        response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
    }
    reply::append_header(&mut response, header::CONTENT_TYPE, reply::BLOB_MEDIA_TYPE);
    reply::set_blob_headers(&mut response, digest);
    response
}
