//! The settings of a job are its document, and the credential that this names. A change of either may have removed the
//! cause of a failure.

use cluster::{Metadata, StateReader};
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand};
use cluster_core::record::{DocumentRecord, Job, RegistryDocument};
use cluster_core::state;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde_json::Value;
use store::{RegistryResult as Result, propose_all};

/// Returns the time of the last change. 0: the job has no settings.
pub(crate) fn changed_ms(reader: &StateReader, job: &Job) -> Result<u64> {
    let Some(own) = job.document() else { return Ok(0) };
    let Some(record) = state::document::document(reader, own.registry, own.kind, &own.id)? else {
        return Ok(0);
    };
    let Some(id) = credential(&record) else { return Ok(record.changed_ms) };
    let login = state::document::document(reader, own.registry, RegistryDocument::Credential, &id)?;
    Ok(record.changed_ms.max(login.map_or(0, |login| login.changed_ms)))
}

/// Ends the pauses after failures of the jobs that use a credential, by storing their documents again as they are.
pub(crate) async fn note_new_login(
    metadata: &Metadata,
    registry: &RegistryId,
    id: &DocumentId,
) -> Result<()> {
    let commands = puts_of_users(&metadata.read_local()?, registry, id)?;
    propose_all(metadata, commands.into_iter()).await?;
    Ok(())
}

fn puts_of_users(reader: &StateReader, registry: &RegistryId, id: &DocumentId) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for job in state::event_consumer::event_consumers(reader, registry)? {
        let Some(own) = job.document() else { continue };
        let record = state::document::document(reader, registry, own.kind, &own.id)?;
        let Some(record) = record.filter(|record| credential(record).as_ref() == Some(id)) else { continue };
        let put = PutRegistryDocument {
            registry: registry.clone(),
            kind: own.kind,
            id: own.id,
            text: record.text,
            condition: DocumentCondition::Replace(record.changed_index),
            // A document with a credential has only this job.
            jobs: vec![job.clone()],
        };
        commands.push(Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put))));
    }
    Ok(commands)
}

fn credential(record: &DocumentRecord) -> Option<DocumentId> {
    record.text.parse::<Value>().ok()?["credential"].as_str()?.parse().ok()
}
