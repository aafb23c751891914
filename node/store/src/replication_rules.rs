//! Reads the replication rules of a registry.

use cluster::StateReader;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::identity::RegistryId;
use proto::replication::ReplicationRules;
use proto::settings::DocumentId;

use crate::error::Result;

/// Returns the current replication rules of a registry, or empty ones if it has none.
pub fn rules(reader: &StateReader, registry: &RegistryId) -> Result<ReplicationRules> {
    let (kind, id) = (RegistryDocument::Replication, DocumentId::singleton());
    match state::document::document(reader, registry, kind, &id)? {
        Some(document) => Ok(ReplicationRules::read(&document.text)?),
        None => Ok(ReplicationRules::default()),
    }
}
