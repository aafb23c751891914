//! Responses for images and layers that cannot be read, or that do not meet the repository's gate.

use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use auth::actor::{AccessError, IMPORT_ACTION};
use axum::http::{StatusCode, header};
use axum::response::Response;
use cluster_core::access::{Permission, Resource};
use gates::gate::GateDecision;
use outgoing::{Fault, RemoteError};
use proto::error_cause::ErrorCause;
use proto::name::RepositoryName;
use upstream::UpstreamError;

use super::error::{Code, OciError};
use super::reply;
use super::request::OciRequest;
use crate::images::{self, ImageError};

/// Warns of an image that is served although it does not pass, in a header that clients print (RFC 9111 §5.5).
pub(super) fn warn(response: &mut Response, decision: &GateDecision) {
    // The text can contain names of packages, which the pusher chooses.
    reply::warn(response, decision.to_string().replace(['"', '\\'], "'"));
}

/// Converts the error of a read. `missing` returns the error for content that does not exist.
pub(super) fn convert(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    error: ImageError,
    missing: fn() -> OciError,
) -> OciError {
    let (store, repository) = (request.state.images.store(), request.repository(name));
    if request.is_head()
        && images::counts_as_missing(store, &request.actor(), &repository, &error).unwrap_or(false)
    {
        return missing();
    }
    match error {
        ImageError::NotFound => missing(),
        ImageError::MayNotFetch => {
            let identity = Identity { grants: None, ..request.identity.clone() };
            let Ok(action) = IMPORT_ACTION.parse() else { return OciError::unavailable("no such action") };
            let permission = Permission::for_operation(action, Resource::Repository(repository));
            request.denied(&identity, &permission, "fetch the image, which is not cached yet")
        }
        ImageError::Gate(decision) => {
            OciError::new(Code::Denied, decision.to_string()).cause(ErrorCause::Gate)
        }
        ImageError::Recalled(recalled) => OciError::recalled(recalled.to_string()),
        ImageError::Upstream { source, .. } => client_error(&source),
        ImageError::CutOff(_) => {
            OciError::unavailable("this site cannot reach the node that fetches the image")
        }
        ImageError::Registry(error) => error.into(),
        ImageError::Access(AccessError::Read(error)) => error.into(),
        ImageError::Access(_) | ImageError::TooMany(_) => {
            OciError::unavailable("the image cannot be read: try again")
        }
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
    if error.fault().is_outage() {
        return response.routine();
    }
    tracing::info!(reason = %runtime::telemetry::log::error_chain(error), "cannot fetch from upstream");
    response
}

fn convert_error(error: &UpstreamError) -> OciError {
    let gateway =
        |message: &'static str| OciError::new(Code::Unavailable, message).status(StatusCode::BAD_GATEWAY);
    if let Some(left) = error.fault().retry_after() {
        return rate_limited(left);
    }
    if let Some(message) = error.refusal() {
        return OciError::new(Code::Denied, message);
    }
    match (error.fault(), error) {
        (Fault::Missing | Fault::Hidden, _) => OciError::new(
            Code::ManifestUnknown,
            "no such manifest in this repository, and the upstream registry lacks it or refuses it: pull it there to see why",
        ),
        (_, UpstreamError::Outbound(_)) => gateway(
            "this registry cannot use its own settings or login for the upstream registry: see `shoal cache test`",
        ),
        (Fault::Forbidden | Fault::LoginRefused, _) => gateway(
            "the upstream registry denied access: check the credential of the pull-through cache rule or import",
        ),
        (Fault::Unusable, _) => gateway("the upstream registry sent content that cannot be stored"),
        (_, UpstreamError::Remote { source: RemoteError::OwnCluster, .. }) => {
            gateway("the source of the import is this registry itself: see `shoal import list`")
        }
        (_, UpstreamError::Remote { source: RemoteError::Refused(_, reason), .. }) => {
            OciError::new(Code::Unavailable, format!("the upstream registry refuses the request{reason}"))
                .status(StatusCode::BAD_GATEWAY)
        }
        (Fault::Failed, _) => gateway("the upstream registry fails at this image"),
        (Fault::Local, _) => OciError::unavailable("the image could not be stored: try again"),
        _ => gateway("the upstream registry does not respond"),
    }
}
