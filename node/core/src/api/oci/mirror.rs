//! Requests to a registry mirror: containerd names the original registry in the parameter `ns`.
//!
//! After any error, containerd pulls from the original registry and tells no one. So refusals are counted.

use std::sync::Arc;

use auth::authorizer::AccessResult;
use auth::scope::Grant;
use auth::{AuthError, Identity};
use axum::extract::State;
use axum::http::header;
use axum::response::Response;
use cluster_core::access::{Action, Verb};
use peer::LogThrottle;
use proto::error_cause::ErrorCause;
use proto::name::RepositoryName;
use proto::upstream::CACHED_IMAGES_ONLY;
use tokio::time::Instant;
use upstream::mirror::mirror_target;
use upstream::{MirrorTarget, upstream_of};

use super::error::{Code, OciError, OciResult};
use super::operation::Operation;
use super::query::Query;
use super::reply;
use super::request::{OciRequest, OciState};
use crate::images;

/// Parameter of the token endpoint that marks a login for an image of another registry.
pub(super) const TOKEN_PARAMETER: &str = "mirror";
/// Path at which edges report refusals. Only nodes reach it.
pub(super) const REFUSAL_PATH: &str = "/mirror-refusals";

/// Returns `operation` with the repository's name in this registry. After 404, containerd asks the original registry.
/// The second value is another repository that may be meant, if the first does not have the content.
pub(super) fn resolve_mirror(
    request: &mut OciRequest<'_>,
    operation: Operation,
) -> OciResult<(Operation, Option<RepositoryName>)> {
    let query = Query::parse(request.parts.uri.query());
    let upstream = query.get("ns").filter(|_| request.parts.method.is_safe()).zip(operation.repository());
    let Some((host, name)) = upstream else { return Ok((operation, None)) };
    match mirror_target(request.state.images.store(), &request.registry_id, host, name)? {
        MirrorTarget::Cached(name) => {
            request.is_for_other_registry = true;
            Ok((operation.with_repository(name), None))
        }
        MirrorTarget::Ambiguous { name, whole } => {
            request.is_for_other_registry = true;
            Ok((operation.with_repository(name), Some(whole)))
        }
        MirrorTarget::Own => Ok((operation, None)),
        MirrorTarget::Excluded => Err(OciError::new(
            Code::NameUnknown,
            "the cache of the registry in `ns` excludes this repository: see `shoal cache list`",
        )),
        MirrorTarget::UnknownHost => {
            let message = "the registry in `ns` has no cache here, and is not this cluster: see `shoal cache add` and \
                `shoal host-name set`";
            Err(OciError::new(Code::NameUnknown, message).cause(ErrorCause::NoCache))
        }
    }
}

/// Counts `error` if it makes containerd leave the cache for lack of a permission. A request without credentials is
/// only its first attempt.
pub(super) fn note_refusal(request: &OciRequest<'_>, name: Option<&RepositoryName>, error: &OciError) {
    let has_logged_in = request.parts.headers.contains_key(header::AUTHORIZATION);
    let is_not_fetched = || error.is_manifest_unknown() && name.is_some_and(|name| !may_fetch(request, name));
    if request.is_for_other_registry && (error.is_final_denial(has_logged_in) || is_not_fetched()) {
        count_refusal(request);
    }
}

/// Warns in `response` if the caller of a mirror gets only the images that are cached already.
pub(super) fn warn_if_cached_only(request: &OciRequest<'_>, name: &RepositoryName, response: &mut Response) {
    if request.is_for_other_registry && !may_fetch(request, name) {
        reply::warn(response, CACHED_IMAGES_ONLY);
    }
}

/// If the state cannot be read, the request fails for that reason, and is no refusal.
fn may_fetch(request: &OciRequest<'_>, name: &RepositoryName) -> bool {
    let repository = request.repository(name);
    let Ok(Some(upstream)) = upstream_of(request.state.images.store(), &repository) else { return true };
    images::may_fetch(&request.actor(), &repository, &upstream).unwrap_or(true)
}

fn count_refusal(request: &OciRequest<'_>) {
    static LOG: LogThrottle = LogThrottle::new();
    request.state.metrics.mirror_refusals.inc();
    if let Some(times) = LOG.count(Instant::now()) {
        tracing::warn!(
            times,
            "denied a pull as a mirror, so containerd goes to the other registry itself: `shoal edge containerd verify` \
             on that machine tells whether it lacks a login or a permission"
        );
        let OciState { images, forwarder, .. } = request.state;
        if let (Some(_), Some(forwarder), Some(leader)) =
            (&images.store().edge(), forwarder, images.store().metadata().gateway())
        {
            forwarder.notify(leader, REFUSAL_PATH);
        }
    }
}

/// Counts that an edge has denied pulls as a mirror. An edge that listens on loopback has metrics that no one reads.
pub(super) async fn count_refusal_of_edge(State(api): State<Arc<OciState>>) {
    static LOG: LogThrottle = LogThrottle::new();
    api.metrics.mirror_refusals.inc();
    if let Some(times) = LOG.count(Instant::now()) {
        tracing::warn!(times, "an edge denied a pull as a mirror: its log names the image");
    }
}

/// Takes an unknown login at the token endpoint for none, if it is for an image of another registry: clients send their
/// login for that registry to the mirror too.
pub(super) fn ignore_foreign_login(
    request: &OciRequest<'_>,
    parameters: &Query<'_>,
    login: Result<Identity, AuthError>,
) -> Result<Identity, AuthError> {
    use AuthError::{AccessKey, ForeignToken, Invalid, InvalidAtEdge};
    match login {
        Err(error)
            if request.query().get(TOKEN_PARAMETER).is_some()
                || is_for_public_mirror(request, parameters) =>
        {
            if matches!(error, Invalid | InvalidAtEdge | AccessKey | ForeignToken) {
                return Ok(Identity::ANONYMOUS);
            }
            count_refusal(request);
            Err(error)
        }
        login => login,
    }
}

/// docker does not say that it asks a mirror. But it can use only a cache without a prefix that is open to everybody.
fn is_for_public_mirror(request: &OciRequest<'_>, parameters: &Query<'_>) -> bool {
    let store = request.state.images.store();
    let is_mirrored = |name: &RepositoryName| {
        let pull = request.permission(Action::ReadManifest, Some(name)).with_any_tag();
        let is_public = |reader| {
            let access = request.state.authorizer.check(
                &reader,
                &Identity::ANONYMOUS,
                request.connection.into(),
                &pull,
            );
            matches!(access, Ok(AccessResult::Allowed))
        };
        matches!(upstream_of(store, &request.repository(name)), Ok(Some(upstream)) if upstream.repository == *name && upstream.import.is_none())
            && store.metadata().read_local().is_ok_and(is_public)
    };
    let scopes = |allows: &dyn Fn(Verb, Option<&RepositoryName>) -> bool| {
        Grant::intersect(parameters.all("scope"), allows)
    };
    let mirrored = scopes(&|verb, name| verb == Verb::Pull && name.is_some_and(is_mirrored));
    !mirrored.is_empty() && mirrored == scopes(&|_, _| true)
}
