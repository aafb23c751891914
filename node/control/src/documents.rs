//! Reads and changes the documents of registries, in which gates, credentials and other settings are stored.

use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};
use cluster_core::command::repository::{
    DocumentCondition, PutRegistryDocument, RepositoryCommand, RepositoryRefusal,
};
use cluster_core::command::{Command, Response};
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state::document;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

impl Control {
    pub(crate) async fn documents(
        &self,
        registry: &RegistryId,
        kind: RegistryDocument,
    ) -> Result<Vec<(DocumentId, DocumentRecord)>> {
        let reader = self.metadata.read().await?;
        Ok(document::documents(&reader, registry, kind, None, usize::MAX)?.items)
    }

    pub(crate) async fn document(
        &self,
        registry: &RegistryId,
        kind: RegistryDocument,
        id: &DocumentId,
    ) -> Result<Option<DocumentRecord>> {
        Ok(document::document(&self.metadata.read().await?, registry, kind, id)?)
    }

    /// Stores a document. `name` is its noun in error messages, such as `gate`.
    pub(crate) async fn put_document(&self, document: PutRegistryDocument, name: &str) -> Result<()> {
        let command = RepositoryCommand::PutRegistryDocument(document);
        match self.propose(Command::Repository(Box::new(command))).await? {
            Response::DocumentStored { .. } => Ok(()),
            Response::RepositoryRefused(RepositoryRefusal::DocumentTooLong) => {
                Err(Error::Invalid(format!("the {name} is too long: remove what it no longer needs")))
            }
            Response::RepositoryRefused(_) => {
                Err(Error::Conflict(format!("another request has changed the {name} meanwhile: try again")))
            }
            _ => Err(UNEXPECTED_RESPONSE),
        }
    }

    /// Deletes a document. Returns whether it existed.
    pub(crate) async fn delete_document(
        &self,
        registry: &RegistryId,
        kind: RegistryDocument,
        id: DocumentId,
    ) -> Result<bool> {
        let command = RepositoryCommand::DeleteRegistryDocument { registry: registry.clone(), kind, id };
        match self.propose(Command::Repository(Box::new(command))).await? {
            Response::Deleted => Ok(true),
            Response::RepositoryRefused(RepositoryRefusal::DocumentNotFound) => Ok(false),
            _ => Err(UNEXPECTED_RESPONSE),
        }
    }
}

/// Condition that the document was not changed since `previous` was read.
pub(crate) fn if_unchanged(previous: Option<&DocumentRecord>) -> DocumentCondition {
    previous.map_or(DocumentCondition::Create, |previous| DocumentCondition::Replace(previous.changed_index))
}
