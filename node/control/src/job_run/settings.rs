//! The settings of a job are its document, and the credential that this names. A change of either may have removed the
//! cause of a failure.

use cluster::{Metadata, StateReader};
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use futures::future::try_join_all;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use serde_json::Value;
use store::RegistryResult as Result;

/// Returns the time of the last change. 0: the job has no settings.
pub(crate) fn changed_ms(reader: &StateReader, job: &Job) -> Result<u64> {
    let Some(own) = job.document() else { return Ok(0) };
    let Some(record) = state::document::document(reader, own.registry, own.kind, &own.id)? else {
        return Ok(0);
    };
    let Some(id) = credential(&record.text) else { return Ok(record.changed_ms) };
    let login = state::document::document(reader, own.registry, RegistryDocument::Credential, &id)?;
    Ok(record.changed_ms.max(login.map_or(0, |login| login.changed_ms)))
}

/// Ends the pauses after failures of the jobs that use a credential, by storing their documents again as they are.
pub(crate) async fn note_new_login(
    metadata: &Metadata,
    registry: &RegistryId,
    id: &DocumentId,
) -> Result<()> {
    let jobs = state::event_consumer::event_consumers(&metadata.read_local()?, registry)?;
    let documents = metadata.documents(registry);
    let of_user = |text: &str| (credential(text).as_ref() == Some(id)).then(|| text.to_owned());
    let updates: Vec<_> = jobs
        .iter()
        .filter_map(Job::document)
        .map(async |own| documents.update_text(own.kind, &own.id, of_user).await)
        .collect();
    try_join_all(updates).await?;
    Ok(())
}

fn credential(text: &str) -> Option<DocumentId> {
    text.parse::<Value>().ok()?["credential"].as_str()?.parse().ok()
}
