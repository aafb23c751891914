//! Repositories that cache an upstream registry: before one of their images is served, it is fetched or compared with
//! upstream if necessary.

use crate::auth::Identity;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::Response;
use cluster::ReadError;
use cluster_core::access::{Permission, Resource};
use outgoing::{OutgoingError, RemoteError};
use proto::name::{Reference, RepositoryName};
use proto::upstream::Upstream;

use super::error::{Code, OciError, OciResult};
use super::reply::CONTENT_DIGEST;
use super::request::OciRequest;
use crate::auth::authorizer::AccessResult;
use crate::registry::upstream::{
    CachedContent, Freshness, Pause, PauseReason, REFRESH_TIMEOUT, ReadOptions, Resolved, UpstreamError,
    UpstreamResult,
};
use crate::registry::{ManifestRefusal, RegistryError};

/// Action that lets a caller fetch images from upstream.
const IMPORT_ACTION: &str = "ecr:BatchImportUpstreamImage";

/// Time for another node to answer, beyond that for which it waits for upstream.
pub(super) const FORWARD_MARGIN: Duration = Duration::from_secs(3);

/// Result of the comparison with upstream.
pub(super) enum UpstreamCheck {
    /// The content here can be served.
    Current,
    /// The manifest with this reference can be served, but layers may be missing: the caller starts to fetch them.
    Incomplete(Reference),
    /// The content here can be served, but upstream does not respond. Contains the time since the last comparison, if it
    /// is known, and the reference to read if it is not the requested one.
    Stale(Option<Duration>, Option<Reference>),
    /// Response of the node that fetches for this repository.
    Forwarded(Response),
}

impl From<Freshness> for UpstreamCheck {
    fn from(freshness: Freshness) -> Self {
        match freshness {
            Freshness::Current => Self::Current,
            Freshness::Stale(age) => Self::Stale(age, None),
        }
    }
}

/// Fetches a manifest from upstream, or compares it, if necessary.
pub(super) async fn check_upstream(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: &Reference,
    upstream: &Upstream,
) -> OciResult<UpstreamCheck> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let options = ReadOptions { wants_newest: wants_newest(request), needs_layers: !request.is_head() };
    let Some(cached) =
        registry.upstreams.cached_manifest(registry, &repository, upstream, reference, options).await?
    else {
        return Ok(UpstreamCheck::Current);
    };
    // A client that pushes its own image below the prefix first checks whether the manifest exists.
    let cached = CachedContent { may_precede_push: request.is_head() && request.may_push(name)?, ..cached };
    if let Some(check) = answer_without_fetch(request, name, cached).await? {
        if let (Reference::Tag(tag), Some(response)) = (reference, confirmed(&check))
            && let Some(digest) = response.headers().get(CONTENT_DIGEST)
            && let Some(digest) = digest.to_str().ok().and_then(|text| text.parse().ok())
        {
            registry.upstreams.record_forwarded_tag(registry, (&repository, tag), upstream, digest)?;
        }
        return Ok(check);
    }
    let resolved = registry.upstreams.resolve(registry, &repository, upstream, reference, cached).await;
    Ok(match resolved.map_err(|error| client_error(&error))? {
        Resolved { reference, freshness: Freshness::Current } => UpstreamCheck::Incomplete(reference),
        Resolved { reference, freshness: Freshness::Stale(age) } => {
            UpstreamCheck::Stale(age, Some(reference))
        }
    })
}

/// Runs `refresh` for the referrers of `subject`, or forwards the request if another node fetches for this repository.
/// If that fails, the cached ones can be served.
pub(super) async fn refresh_referrers(
    request: &OciRequest<'_>,
    (name, subject): (&RepositoryName, &Reference),
    upstream: &Upstream,
    cached: CachedContent,
    refresh: impl Future<Output = UpstreamResult<()>> + Send,
) -> OciResult<UpstreamCheck> {
    let (cache, repository) = (&request.state.registry.upstreams, request.repository(name));
    if let Some(check) = answer_without_fetch(request, name, cached).await? {
        if confirmed(&check).is_some() {
            cache.record_forwarded(&repository, upstream, subject);
        }
        return Ok(check);
    }
    let freshness = cache.revalidate(&repository, upstream, cached, refresh).await;
    Ok(freshness.map_err(|error| client_error(&error))?.into())
}

/// Decides on a request if the caller may not fetch from upstream, or if another node does. `None`: this node fetches.
async fn answer_without_fetch(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    cached: CachedContent,
) -> OciResult<Option<UpstreamCheck>> {
    if !may_import(request, name)? {
        let is_served = cached.exists || cached.may_precede_push;
        return if is_served {
            Ok(Some(UpstreamCheck::Current))
        } else {
            Err(missing_permission(request, name))
        };
    }
    let forwarded = forward_to_fetcher(request, name, request.parts);
    if !cached.exists {
        return Ok(forwarded.await?.map(UpstreamCheck::Forwarded));
    }
    Ok(match tokio::time::timeout(REFRESH_TIMEOUT + FORWARD_MARGIN, forwarded).await {
        Ok(Ok(None)) => None,
        Ok(Ok(Some(response))) if !response.status().is_server_error() => {
            Some(UpstreamCheck::Forwarded(response))
        }
        _ => Some(cached.freshness().into()),
    })
}

/// Returns the response of another node, if that node has compared the content with upstream.
fn confirmed(check: &UpstreamCheck) -> Option<&Response> {
    let UpstreamCheck::Forwarded(response) = check else { return None };
    (response.status().is_success() && !response.headers().contains_key(header::WARNING)).then_some(response)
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

pub(super) fn may_import(request: &OciRequest<'_>, name: &RepositoryName) -> OciResult<bool> {
    // The images of a move belong to this registry already, so the permission to pull them is enough.
    if request
        .state
        .registry
        .upstream_of(&request.repository(name))?
        .is_some_and(|upstream| upstream.import.is_some())
    {
        return Ok(true);
    }
    let ((identity, permission), api) = (import_permission(request, name)?, request.state);
    let reader = api.registry.metadata.read_local()?;
    let result = api.authorizer.check(&reader, &identity, request.connection.into(), &permission);
    Ok(result.map_err(ReadError::from)? == AccessResult::Allowed)
}

/// Returns the caller and the permission that it needs to fetch from upstream.
fn import_permission(request: &OciRequest<'_>, name: &RepositoryName) -> OciResult<(Identity, Permission)> {
    let action = IMPORT_ACTION.parse().map_err(|_| OciError::unavailable("no such action"))?;
    // Without the token's scope: Docker requests only `pull`, which has to include fetching from upstream.
    let identity = Identity { grants: None, ..request.identity.clone() };
    Ok((identity, Permission::for_operation(action, Resource::Repository(request.repository(name)))))
}

/// Returns the response of the node that fetches for this repository, if it is another node and can be reached.
pub(super) async fn forward_to_fetcher(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    parts: &Parts,
) -> OciResult<Option<Response>> {
    let registry = &request.state.registry;
    let Some(forwarder) = &request.state.forwarder else { return Ok(None) };
    let cut_off = || OciError::unavailable("this site cannot reach the node that fetches the image");
    let Some(node) = registry.fetching_node(&request.repository(name))? else {
        return if registry.edge.is_some() { Err(cut_off()) } else { Ok(None) };
    };
    match forwarder.forward(node, parts, request.connection, Body::empty()).await {
        Ok(response) => Ok(Some(response)),
        Err(_) if registry.edge.is_some() => Err(cut_off()),
        Err(error) => {
            let reason = crate::telemetry::log::error_chain(&error);
            tracing::warn!(node.id = %node, %reason, "cannot forward a pull: fetching the image here");
            Ok(None)
        }
    }
}

pub(super) fn missing_permission(request: &OciRequest<'_>, name: &RepositoryName) -> OciError {
    match import_permission(request, name) {
        Ok((identity, permission)) => {
            request.denied(&identity, &permission, "fetch the image, which is not cached yet")
        }
        Err(error) => error,
    }
}

fn rate_limited(left: Duration) -> OciError {
    // Rounded up, so that the client does not retry too early.
    let seconds = left.as_millis().div_ceil(1000).to_string();
    OciError::new(Code::TooManyRequests, "the upstream registry limits this registry's requests")
        .header(header::RETRY_AFTER, &seconds)
}

/// Converts an error of upstream for the client. The host and the reason are only logged.
pub(super) fn client_error(error: &Arc<UpstreamError>) -> OciError {
    let response = convert_error(error);
    // An outage is logged once, not for every request.
    if error.is_outage() {
        return response.routine();
    }
    tracing::info!(reason = %crate::telemetry::log::error_chain(error), "cannot fetch from upstream");
    response
}

fn convert_error(error: &UpstreamError) -> OciError {
    let gateway =
        |message: &'static str| OciError::new(Code::Unavailable, message).status(StatusCode::BAD_GATEWAY);
    if let Some(left) = error.retry_after() {
        return rate_limited(left);
    }
    match error {
        error if error.is_missing() => OciError::no_such_manifest(),
        UpstreamError::Remote { source: RemoteError::Denied(_), .. }
        | UpstreamError::Paused { pause: Pause { reason: PauseReason::WrongLogin, .. }, .. }
        | UpstreamError::Outbound(_) => gateway(
            "the upstream registry denied access: check the credential of the pull-through cache rule or import",
        ),
        UpstreamError::Refused(ManifestRefusal::OverQuota(exceeded)) => {
            OciError::new(Code::Denied, exceeded.to_string())
        }
        UpstreamError::Registry(error @ (RegistryError::OverQuota(_) | RegistryError::LayerTooLarge(_))) => {
            OciError::new(Code::Denied, error.to_string())
        }
        UpstreamError::Remote {
            source: RemoteError::InvalidResponse(_) | RemoteError::Outgoing(OutgoingError::TooLarge(_)),
            ..
        }
        | UpstreamError::Refused(_) => gateway("the upstream registry sent content that cannot be stored"),
        UpstreamError::Remote { source: RemoteError::OwnCluster, .. } => {
            gateway("the source of the import is this registry itself: see `shoal import list`")
        }
        UpstreamError::Remote { source: RemoteError::Refused(_), .. } => {
            gateway("the upstream registry refuses the request")
        }
        UpstreamError::Remote { .. } | UpstreamError::Paused { .. } => {
            gateway("the upstream registry does not respond")
        }
        UpstreamError::Registry(_) | UpstreamError::TooManyTags(_) | UpstreamError::Stopping => {
            OciError::unavailable("the image could not be stored: try again")
        }
    }
}
