//! Records in which exports and imports keep their work. They are documents without an author, whose ids begin with the
//! name of the export or import and a slash.

use cluster::Metadata;
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use store::{BATCH_SIZE, RegistryError, RegistryResult as Result, propose_all};

pub(crate) fn put(registry: &RegistryId, kind: RegistryDocument, id: DocumentId, text: String) -> Command {
    let (registry, condition, jobs) = (registry.clone(), DocumentCondition::Any, Vec::new());
    let put = PutRegistryDocument { registry, kind, id, text, condition, jobs };
    Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)))
}

pub(crate) fn deletion(registry: &RegistryId, kind: RegistryDocument, id: DocumentId) -> Command {
    Command::Repository(Box::new(RepositoryCommand::DeleteRegistryDocument {
        registry: registry.clone(),
        kind,
        id,
    }))
}

/// Deletes the records of an export or import that was removed.
pub(crate) async fn remove_all(
    metadata: &Metadata,
    registry: &RegistryId,
    kind: RegistryDocument,
    owner: &DocumentId,
) -> Result<()> {
    let prefix = format!("{owner}/");
    let mut after: DocumentId = prefix.parse().map_err(|_| RegistryError::Unexpected)?;
    loop {
        let mut own =
            state::document::documents(&metadata.read_local()?, registry, kind, Some(&after), BATCH_SIZE)?
                .items;
        own.retain(|(id, _)| id.as_str().starts_with(&prefix));
        let Some((last, _)) = own.last() else { return Ok(()) };
        after = last.clone();
        propose_all(metadata, own.into_iter().map(|(id, _)| deletion(registry, kind, id))).await?;
    }
}
