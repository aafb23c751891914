//! Finds the gate that applies to a repository. The crate `gates` applies it.

use std::cell::Cell;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use cluster_core::state::patterns::PatternRule;
use proto::gate::GatePattern;
use proto::settings::{matches_wildcards, specificity};

use crate::Store;
use crate::cache_rule::cache_rule_of;
use crate::error::Result;

/// Returns the gate that applies to a repository.
pub fn gate_of(store: &Store, repository: &RepositoryId) -> Result<Option<(GatePattern, DocumentRecord)>> {
    let gate = gate_rule(&store.metadata.read_local()?, repository)?;
    let parsed = gate.map(|gate| gate.pattern.as_str().parse().map(|pattern| (pattern, gate.record)));
    Ok(parsed.transpose()?)
}

/// Returns the gate with the closest pattern. If a cache has the repository under two names, the gates of both count.
pub fn gate_rule(reader: &StateReader, repository: &RepositoryId) -> Result<Option<PatternRule>> {
    let has_others = Cell::new(false);
    let matches = |pattern: &str| {
        let is_match = matches_wildcards(pattern, repository.name.as_str());
        has_others.set(has_others.get() || !is_match);
        is_match
    };
    let mut gates =
        state::patterns::in_registry(reader, &repository.registry, RegistryDocument::Gate, matches)?;
    // Most pulls need not read a cache's rule.
    if has_others.get()
        && let Some(name) = cache_rule_of(reader, repository)?.and_then(|upstream| upstream.other_name)
    {
        let other = RepositoryId { registry: repository.registry.clone(), name };
        gates.splice(..0, state::patterns::matching(reader, &other, RegistryDocument::Gate)?);
    }
    Ok(gates.into_iter().max_by_key(|gate| specificity(gate.pattern.as_str())))
}

/// Whether a gate applies to the repository, in any mode.
pub fn has_gate(store: &Store, repository: &RepositoryId) -> Result<bool> {
    Ok(gate_of(store, repository)?.is_some())
}
