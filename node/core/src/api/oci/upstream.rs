//! Repositories that cache an upstream registry: before one of their images is served, it is fetched or compared with
//! upstream if necessary.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::Response;
use cluster::ReadError;
use cluster_core::access::{Permission, Resource};
use cluster_core::key::RepositoryId;
use outgoing::{OutgoingError, RemoteError};
use peer::LogThrottle;
use proto::name::{Reference, RepositoryName};
use proto::upstream::Upstream;

use super::error::{Code, OciError, OciResult};
use super::request::OciRequest;
use crate::api::observe::Refusal;
use crate::auth::authorizer::AccessResult;
use crate::registry::upstream::{Pause, PauseReason, RATE_LIMIT_PAUSE, UpstreamError, is_complete};
use crate::registry::{ManifestRefusal, RegistryError};

/// Action that lets a caller fetch images from upstream.
const IMPORT_ACTION: &str = "ecr:BatchImportUpstreamImage";

/// Maximum time for upstream to respond if the image is already here.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits the log lines about cached images that cannot be compared with upstream, for example because a password has
/// expired.
static STALE_LOG: LogThrottle = LogThrottle::new();

/// Result of the comparison with upstream.
pub(super) enum UpstreamCheck {
    /// The image here can be served.
    Current,
    /// The manifest here can be served, but layers may be missing: the caller starts to fetch them.
    Incomplete,
    /// The image here can be served, but upstream does not respond. Contains the time since the last comparison, if it
    /// is known.
    Stale(Option<Duration>),
    /// Response of the node that fetches for this repository.
    Forwarded(Response),
}

/// The copy of the requested content that this node has before it asks upstream.
pub(super) struct CachedContent {
    pub(super) exists: bool,
    pub(super) is_fresh: bool,
    /// Time since the last comparison with upstream, if it is known.
    pub(super) age: Option<Duration>,
}

/// Fetches a manifest from upstream, or compares it, if necessary.
pub(super) async fn check_upstream(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    reference: &Reference,
    upstream: &Upstream,
) -> OciResult<UpstreamCheck> {
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let found = registry.find_manifest(&repository, reference).await?;
    let (age, is_fresh) = match reference {
        Reference::Digest(_) => (None, Some(true)),
        Reference::Tag(_) => registry.upstreams.age(&repository, reference).unzip(),
    };
    let wants_newest = wants_newest(request);
    if wants_newest {
        registry.upstreams.forget_missing(&repository, reference);
    }
    // The content of a digest never changes, so it needs no comparison even if the client wants the newest content.
    let may_use_cached = matches!(reference, Reference::Digest(_)) || !wants_newest;
    let is_fresh = found.is_some() && is_fresh.unwrap_or_default() && may_use_cached;
    // `HEAD` requests need no layers.
    let is_done =
        |digest| Ok::<_, OciError>(request.is_head() || is_complete(registry, &repository, digest)?);
    if is_fresh && found.as_ref().map_or(Ok(false), |found| is_done(&found.digest))? {
        return Ok(UpstreamCheck::Current);
    }
    let cached = CachedContent { exists: found.is_some(), is_fresh, age };
    let refresh = registry.upstreams.refresh(registry, &repository, upstream, reference);
    let check = refresh_content(request, name, cached, refresh).await?;
    if matches!(reference, Reference::Tag(_)) {
        record_forwarded(request, &repository, upstream, reference, &check);
    }
    Ok(check)
}

/// Runs `refresh`, or forwards the request if another node fetches for this repository. If that fails, the cached
/// content can be served.
pub(super) async fn refresh_content(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    cached: CachedContent,
    refresh: impl Future<Output = Result<(), Arc<UpstreamError>>> + Send,
) -> OciResult<UpstreamCheck> {
    let CachedContent { exists, is_fresh, age } = cached;
    if !may_import(request, name)? {
        // A client that pushes its own image below the prefix first checks whether the manifest exists.
        let is_served = exists || request.is_head() && request.may_push(name)?;
        return if is_served { Ok(UpstreamCheck::Current) } else { Err(missing_permission(request)) };
    }
    let serve_cached = || if is_fresh { UpstreamCheck::Current } else { UpstreamCheck::Stale(age) };
    match forward_to_fetcher(request, name).await {
        Ok(None) if is_fresh => return Ok(UpstreamCheck::Incomplete),
        Ok(None) => {}
        Ok(Some(response)) if exists && response.status().is_server_error() => return Ok(serve_cached()),
        Ok(Some(response)) => return Ok(UpstreamCheck::Forwarded(response)),
        Err(_) if exists => return Ok(serve_cached()),
        Err(error) => return Err(error),
    }
    if !exists {
        return match refresh.await {
            Ok(()) => Ok(UpstreamCheck::Incomplete),
            Err(_) if request.is_head() && request.may_push(name)? => Err(OciError::no_such_manifest()),
            Err(error) => Err(client_error(&error)),
        };
    }
    match tokio::time::timeout(REFRESH_TIMEOUT, refresh).await {
        Ok(Ok(())) => return Ok(UpstreamCheck::Incomplete),
        Ok(Err(error)) => log_refresh_error(&request.repository(name), &error),
        Err(_) => {}
    }
    Ok(serve_cached())
}

/// Logs a failed refresh. Outages and missing images are logged elsewhere, with one line for many pulls.
fn log_refresh_error(repository: &RepositoryId, error: &Arc<UpstreamError>) {
    if !error.is_outage() && !error.is_missing() && STALE_LOG.count(tokio::time::Instant::now()).is_some() {
        let reason = crate::telemetry::log::error_chain(error);
        tracing::warn!(%repository, reason, "cannot refresh from upstream: served the cached content");
    }
}

/// Records that another node has compared a tag, or the referrers of a digest, with upstream for this request.
pub(super) fn record_forwarded(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    upstream: &Upstream,
    reference: &Reference,
    check: &UpstreamCheck,
) {
    if let UpstreamCheck::Forwarded(response) = check
        && response.status().is_success()
        && !response.headers().contains_key(header::WARNING)
    {
        request.state.registry.upstreams.record_forwarded(repository, upstream, reference);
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

pub(super) fn may_import(request: &OciRequest<'_>, name: &RepositoryName) -> OciResult<bool> {
    let action = IMPORT_ACTION.parse().map_err(|_| OciError::unavailable("no such action"))?;
    let permission = Permission::for_operation(action, Resource::Repository(request.repository(name)));
    let api = request.state;
    let reader = api.registry.metadata.read_local()?;
    // Without the token's scope: Docker requests only `pull`, which has to include fetching from upstream.
    let identity = crate::auth::Identity { grants: None, ..request.identity.clone() };
    let result = api.authorizer.check(&reader, &identity, request.connection.into(), &permission);
    Ok(result.map_err(ReadError::from)? == AccessResult::Allowed)
}

/// Returns the response of the node that fetches for this repository, if it is another node and can be reached.
pub(super) async fn forward_to_fetcher(
    request: &OciRequest<'_>,
    name: &RepositoryName,
) -> OciResult<Option<Response>> {
    let registry = &request.state.registry;
    let Some(forwarder) = &request.state.forwarder else { return Ok(None) };
    let cut_off = || OciError::unavailable("this site cannot reach the node that fetches the image");
    let Some(node) = registry.fetching_node(&request.repository(name))? else {
        return if registry.edge.is_some() { Err(cut_off()) } else { Ok(None) };
    };
    match forwarder.forward(node, request.parts, request.connection, Body::empty()).await {
        Ok(response) => Ok(Some(response)),
        Err(_) if registry.edge.is_some() => Err(cut_off()),
        Err(error) => {
            let reason = crate::telemetry::log::error_chain(&error);
            tracing::warn!(node.id = %node, %reason, "cannot forward a pull: fetching the image here");
            Ok(None)
        }
    }
}

/// Returns the error for a caller that may only pull what is cached.
pub(super) fn missing_permission(request: &OciRequest<'_>) -> OciError {
    let caller = request.identity.short_name();
    let message = format!(
        "the image is not cached yet, and {caller} may not fetch it: the action {IMPORT_ACTION} is not allowed"
    );
    OciError::new(Code::Denied, message).remedy(Refusal::GRANT)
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
    match error {
        error if error.is_missing() => OciError::no_such_manifest(),
        UpstreamError::Remote { source: RemoteError::RateLimited(after), .. } => {
            rate_limited(after.unwrap_or(RATE_LIMIT_PAUSE))
        }
        UpstreamError::Paused { pause: Pause { left, reason: PauseReason::RateLimit }, .. } => {
            rate_limited(*left)
        }
        UpstreamError::Remote { source: RemoteError::Denied(_), .. }
        | UpstreamError::Paused { pause: Pause { reason: PauseReason::WrongLogin, .. }, .. }
        | UpstreamError::Outbound(_) => gateway(
            "the upstream registry denied access: check the credential of the pull-through cache rule",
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
        UpstreamError::Remote { source: RemoteError::Refused(_), .. } => {
            gateway("the upstream registry refuses the request")
        }
        UpstreamError::Remote { .. } | UpstreamError::Paused { .. } => {
            gateway("the upstream registry does not respond")
        }
        UpstreamError::Registry(_) | UpstreamError::Stopping => {
            OciError::unavailable("the image could not be stored: try again")
        }
    }
}
