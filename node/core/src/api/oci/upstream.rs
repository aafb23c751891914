//! Forwards requests about a cache to the node that fetches for the repository.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use cluster_core::key::RepositoryId;
use member::authority::edge::CutOff;
use proto::identity::NodeId;
use proto::image_manifests::STORED_ONLY_HEADER;
use proto::name::Reference;
use store::RegistryError;
use upstream::referrers::record_forwarded_referrers;
use upstream::{REFRESH_TIMEOUT, upstream_of};

use super::reply::CONTENT_DIGEST;
use super::request::OciRequest;
use crate::images::{Checked, Forward, ImageError, Route};

/// Time for another node to answer, beyond that for which it waits for upstream.
pub(super) const FORWARD_MARGIN: Duration = Duration::from_secs(3);

pub(super) const NEW_IMAGE_WARNING: &str = "this image is new to the cache, and has not passed its cool-down";

/// A request that another node has forwarded is not forwarded again. The images of a move belong to this registry
/// already, so they count as stored.
pub(super) fn first_route(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
) -> Result<Route, RegistryError> {
    if request.parts.headers.contains_key(STORED_ONLY_HEADER)
        && upstream_of(request.state.images.store(), repository)?
            .is_some_and(|upstream| upstream.import.is_none())
    {
        return Ok(Route::Stored);
    }
    Ok(if request.state.forwarder.is_some() { Route::Anywhere } else { Route::Here })
}

pub(super) enum Forwarded {
    Answered(Response),
    /// The other node has not answered. This one has to, by this route.
    Failed(Route),
}

/// Lets another node answer a request for a manifest, or for a list of referrers without a `reference`.
pub(super) async fn forward(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    reference: Option<&Reference>,
    forward: Forward,
) -> Result<Forwarded, ImageError> {
    let forwarded = forward_to(request, forward.node, request.parts);
    let response = if forward.is_cached {
        match tokio::time::timeout(REFRESH_TIMEOUT + FORWARD_MARGIN, forwarded).await {
            Ok(Ok(response)) if response.as_ref().is_none_or(|response| !has_failed(response.status())) => {
                response
            }
            _ => return Ok(Forwarded::Failed(Route::Cached)),
        }
    } else {
        forwarded.await?
    };
    let Some(response) = response else { return Ok(Forwarded::Failed(Route::Here)) };
    let is_about_age =
        |warning: &HeaderValue| warning.to_str().is_ok_and(|text| text.contains(NEW_IMAGE_WARNING));
    // Without another warning, the other node has compared the content with upstream.
    let upstreams = request.state.images.upstreams();
    let (cache, now_ms) = (upstreams, upstreams.store().clock().now_ms());
    if response.status().is_success()
        && response.headers().get_all(header::WARNING).iter().all(is_about_age)
        && let Some(upstream) = upstream_of(upstreams.store(), repository)?
    {
        let digest =
            response.headers().get(CONTENT_DIGEST).and_then(|digest| digest.to_str().ok()?.parse().ok());
        match (forward.checks, reference, digest) {
            (Checked::Referrers(subject), ..) => {
                record_forwarded_referrers(cache, repository, subject, now_ms)
            }
            (Checked::Content, Some(Reference::Tag(tag)), Some(digest)) => {
                cache.record_forwarded_tag(repository, &upstream, tag, digest, now_ms)
            }
            _ => {}
        }
    }
    Ok(Forwarded::Answered(response))
}

/// The caller was authorized here. If the other node refuses its login, that is a token which only this edge accepts.
fn has_failed(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::UNAUTHORIZED
}

/// Returns the response of `node`. `None`: it cannot be reached, and this node can fetch instead.
pub(super) async fn forward_to(
    request: &OciRequest<'_>,
    node: NodeId,
    parts: &Parts,
) -> Result<Option<Response>, CutOff> {
    let Some(forwarder) = &request.state.forwarder else { return Ok(None) };
    match forwarder.forward(node, parts, request.connection, Body::empty()).await {
        Ok(response) => Ok(Some(response)),
        Err(_) if request.state.images.store().edge().is_some() => Err(CutOff),
        Err(error) => {
            let reason = runtime::telemetry::log::error_chain(&error);
            tracing::warn!(node.id = %node, %reason, "cannot forward a pull: fetching the image here");
            Ok(None)
        }
    }
}

/// Whether the client wants only content that upstream confirms now (RFC 9111 §5.2.1.1, §5.2.1.4).
pub(super) fn wants_newest(request: &OciRequest<'_>) -> bool {
    let directives =
        request.parts.headers.get_all(header::CACHE_CONTROL).iter().filter_map(|value| value.to_str().ok());
    let forbids_cached = |directive: &str| {
        let directive = directive.trim();
        ["no-cache", "max-age=0"].iter().any(|wanted| directive.eq_ignore_ascii_case(wanted))
    };
    directives.flat_map(|value| value.split(',')).any(forbids_cached)
}
