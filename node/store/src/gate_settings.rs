//! Finds the gate that applies to a repository. The crate `gates` applies it.

use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use proto::gate::{Gate, GatePattern, MAX_GATES};

use crate::Store;
use crate::error::Result;

/// Returns the gate that applies to a repository.
pub fn gate_of(store: &Store, repository: &RepositoryId) -> Result<Option<(GatePattern, DocumentRecord)>> {
    let (reader, kind) = (store.metadata.read_local()?, RegistryDocument::Gate);
    let gates = state::document::documents(&reader, &repository.registry, kind, None, MAX_GATES)?.items;
    let parsed =
        gates.into_iter().filter_map(|(id, gate)| Some((id.as_str().parse::<GatePattern>().ok()?, gate)));
    let matching = parsed.filter(|(pattern, _)| pattern.matches(&repository.name));
    Ok(matching.max_by_key(|(pattern, _)| pattern.specificity()))
}

/// Whether a gate applies to the repository, in any mode.
pub fn has_gate(store: &Store, repository: &RepositoryId) -> Result<bool> {
    Ok(gate_of(store, repository)?.is_some())
}

/// Whether the repository's gate asks for signatures, and is from before format level 15 or cannot be read.
pub fn has_old_signature_gate(store: &Store, repository: &RepositoryId) -> Result<bool> {
    let is_old = |gate: Gate| gate.signatures.is_some() && !gate.uses_roles;
    Ok(gate_of(store, repository)?.is_some_and(|(_, gate)| Gate::read(&gate.text).ok().is_none_or(is_old)))
}
