//! Layers of cached images that are missing here: clients get them while they are fetched from upstream.

use axum::body::Body;
use axum::http::header;
use axum::response::Response;
use proto::digest::Digest;
use proto::name::RepositoryName;
use proto::upstream::Upstream;

use super::error::OciResult;
use super::reply;
use super::request::OciRequest;
use super::upstream::{client_error, forward_to_fetcher, may_import, missing_permission};
use crate::registry::upstream::HELD_BACK_SIZE;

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
        return Err(missing_permission(request));
    }
    if let Some(response) = forward_to_fetcher(request, name).await? {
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
    match import.size {
        // Smaller layers are checked completely before any byte is sent. Only `GET` has ranges (RFC 9110 §14.2).
        Some(size) if size > HELD_BACK_SIZE && (head || request.header(header::RANGE)?.is_none()) => {
            let body = if head { Body::empty() } else { Body::from_stream(import.bytes(size)) };
            Ok(Some(response(&digest, Some(size), body)))
        }
        _ => match import.done().await {
            Ok(()) => Ok(None),
            Err(error) if error.is_storage_failure() => pass_on(request, name, &upstream, digest, head).await,
            Err(error) => Err(client_error(&error)),
        },
    }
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
