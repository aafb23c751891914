//! Gates at pulls: the responses for manifests and layers of images that do not meet the repository's gate.

use axum::response::Response;
use cluster_core::key::RepositoryId;
use proto::digest::Digest;

use super::error::{Code, OciError, OciResult};
use super::reply;
use super::request::OciRequest;
use crate::auth::AuthMethod;
use crate::auth::actor::AccessError;
use crate::images::ImageError;
use crate::registry::gate::GateDecision;

/// Warns of an image that is served although it does not pass, in a header that clients print (RFC 9111 §5.5).
pub(super) fn warn(response: &mut Response, decision: &GateDecision) {
    // The text can contain names of packages, which the pusher chooses.
    reply::warn(response, decision.to_string().replace(['"', '\\'], "'"));
}

/// Converts an error of [`crate::images::admit`].
pub(super) fn not_admitted(error: ImageError) -> OciError {
    match error {
        ImageError::Gate(decision) => refusal(&decision),
        ImageError::Registry(error) => error.into(),
        ImageError::Access(AccessError::Read(error)) => error.into(),
        _ => OciError::unavailable("the gate cannot be checked: try again"),
    }
}

/// Refuses a blob that only refused images contain. Third-party scanners can read all, because gates depend on their
/// findings.
pub(super) async fn blob(
    request: &OciRequest<'_>,
    repository: &RepositoryId,
    digest: &Digest,
) -> OciResult<()> {
    if request.identity.auth_method == AuthMethod::Scanner {
        return Ok(());
    }
    let registry = &request.state.registry;
    let Some(decision) = registry.check_blob(repository, digest).await? else { return Ok(()) };
    registry.gates.record_violation(repository, digest, &decision, false);
    Err(refusal(&decision))
}

fn refusal(decision: &GateDecision) -> OciError {
    OciError::new(Code::Denied, decision.to_string())
}
