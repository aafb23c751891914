//! Finds the gate that applies to a repository. The crate `gates` applies it.

use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use proto::gate::{Gate, GatePattern};

use crate::Store;
use crate::error::Result;

/// Returns the gate that applies to a repository.
pub fn gate_of(store: &Store, repository: &RepositoryId) -> Result<Option<(GatePattern, DocumentRecord)>> {
    let gate = state::patterns::closest(&store.metadata.read_local()?, repository, RegistryDocument::Gate)?;
    let parsed = gate.map(|gate| gate.pattern.as_str().parse().map(|pattern| (pattern, gate.record)));
    Ok(parsed.transpose()?)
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
