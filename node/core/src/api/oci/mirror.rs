//! Requests to a registry mirror: containerd names the original registry in the parameter `ns`.

use cluster::ReadError;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::upstream::Upstream;

use super::error::OciResult;
use super::operation::Operation;
use super::request::OciRequest;
use crate::registry::RegistryError;

/// Returns `operation` with the repository's name in this registry. If `ns` names a registry that has a pull-through
/// cache rule, the name gets that rule's prefix. Any other `ns` is taken for a host name of this registry.
pub(super) fn resolve_mirror(request: &OciRequest<'_>, operation: Operation) -> OciResult<Operation> {
    let query = request.query();
    let upstream = query.get("ns").filter(|_| request.parts.method.is_safe()).zip(operation.repository());
    let Some((host, upstream_name)) = upstream else { return Ok(operation) };
    let reader = request.state.registry.metadata.read_local()?;
    let kind = RegistryDocument::PullThroughCacheRule;
    let rules = state::document::documents(&reader, &request.registry_id, kind, None, usize::MAX);
    for (prefix, rule) in rules.map_err(ReadError::from)?.items {
        let name =
            Upstream::local_name(&rule.text, &prefix, host, upstream_name).map_err(RegistryError::Rule)?;
        if let Some(name) = name {
            return Ok(operation.with_repository(name));
        }
    }
    Ok(operation)
}
