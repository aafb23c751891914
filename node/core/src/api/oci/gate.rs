//! Gates at pulls: refuses the manifests and layers of images that do not meet the repository's gate.
//!
//! Third-party scanners can pull every image, because gates depend on their findings.
//!
//! Two kinds of manifest requests are allowed although the gate refuses the image. Clients that push check whether
//! their tag exists (`HEAD`, with a token for pushes), and clients that add a signature read the manifest that they
//! sign. Neither can read a layer, so nobody can run the image.

use axum::response::Response;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use proto::digest::Digest;
use proto::name::RepositoryName;

use super::error::{Code, OciError, OciResult};
use super::reply;
use super::request::OciRequest;
use crate::auth::authorizer::AccessResult;
use crate::auth::{AuthMethod, Identity};
use crate::registry::gate::GateDecision;

/// Warning about an image that is served although it does not pass its gate.
pub(super) struct GateWarning(Option<String>);

impl GateWarning {
    /// Adds the warning as a header that clients print (RFC 9111 §5.5).
    pub(super) fn add_to(self, mut response: Response) -> Response {
        if let Some(text) = self.0 {
            // The text can contain names of packages, which the pusher chooses.
            reply::warn(&mut response, text.replace(['"', '\\'], "'"));
        }
        response
    }
}

/// Refuses a manifest that does not meet the repository's gate. Starts a scan if the image has none.
pub(super) async fn manifest(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: &Digest,
) -> OciResult<GateWarning> {
    if request.identity.auth_method == AuthMethod::Scanner {
        return Ok(GateWarning(None));
    }
    let (registry, repository) = (&request.state.registry, request.repository(name));
    let Some(decision) = registry.check_image(&repository, digest).await? else {
        return Ok(GateWarning(None));
    };
    Box::pin(registry.scan_for_gate(&repository, &decision)).await;
    if decision.reasons.is_empty() {
        registry.remember_passed_blobs(&repository, digest, &decision)?;
        return Ok(GateWarning(None));
    }
    let is_served = decision.is_allowed()
        || request.is_head()
            && request.identity.grants.is_some()
            && may_push(request, &request.identity, name)?
        || decision.lacks_signatures() && may_sign(request, name)?;
    registry.gates.record_violation(&repository, digest, &decision, is_served);
    if is_served { Ok(GateWarning(Some(decision.to_string()))) } else { Err(refusal(&decision)) }
}

/// Refuses a blob that only refused images contain.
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

fn may_push(request: &OciRequest<'_>, identity: &Identity, name: &RepositoryName) -> OciResult<bool> {
    Ok(request.check_identity(identity, Action::PutManifest, Some(name))? == AccessResult::Allowed)
}

/// Whether the caller may push with another token. Clients that sign images read them with a token for pulls only.
fn may_sign(request: &OciRequest<'_>, name: &RepositoryName) -> OciResult<bool> {
    may_push(request, &Identity { grants: None, ..request.identity.clone() }, name)
}
