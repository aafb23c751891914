//! Requests to a registry mirror: containerd names the original registry in the parameter `ns`.

use super::error::{Code, OciError, OciResult};
use super::operation::Operation;
use super::request::OciRequest;
use crate::registry::upstream::MirrorTarget;

/// Returns `operation` with the repository's name in this registry. After 404, containerd asks the original registry.
pub(super) fn resolve_mirror(request: &OciRequest<'_>, operation: Operation) -> OciResult<Operation> {
    let query = request.query();
    let upstream = query.get("ns").filter(|_| request.parts.method.is_safe()).zip(operation.repository());
    let Some((host, name)) = upstream else { return Ok(operation) };
    let message = match request.state.registry.mirror_target(&request.registry_id, host, name)? {
        MirrorTarget::Repository(name) => return Ok(operation.with_repository(name)),
        MirrorTarget::Excluded => {
            "the cache of the registry in `ns` excludes this repository: see `shoal cache list`"
        }
        MirrorTarget::UnknownHost => {
            "the registry in `ns` has no cache here, and is not this cluster: see `shoal cache add` and \
             `shoal host-name set`"
        }
    };
    Err(OciError::new(Code::NameUnknown, message))
}
