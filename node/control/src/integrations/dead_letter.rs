//! Dead letters: events that a webhook or another registry did not take. They are kept so that an operator can
//! inspect and resend them.

use cluster::{Metadata, StateReader};
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, RepositoryCommand};
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use proto::admin::integration::DeadLetter;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use node_core::registry::{RegistryError, RegistryResult as Result};

const DOCUMENT_KIND: RegistryDocument = RegistryDocument::DeadLetter;
/// Maximum number of events kept per job. The oldest are deleted.
pub(crate) const MAX_LETTERS: usize = 1000;

/// Returns the registry that stores a job's dead letters, and the prefix of their ids.
fn location(job: &Job) -> Option<(&RegistryId, String)> {
    let document = job.document()?;
    // Names of integrations contain no slash, so one prefix cannot begin another.
    Some((document.registry, format!("{}/{}/", job.kind(), document.id)))
}

/// Returns the dead letters of a job, in the order of their ids.
pub(crate) fn list(reader: &StateReader, job: &Job) -> Result<Vec<(DocumentId, DeadLetter)>> {
    let Some((registry, prefix)) = location(job) else { return Ok(Vec::new()) };
    let after: DocumentId = prefix.parse().map_err(|_| RegistryError::Unexpected)?;
    let page = state::document::documents(reader, registry, DOCUMENT_KIND, Some(&after), 2 * MAX_LETTERS)?;
    let own = page.items.into_iter().take_while(|(id, _)| id.as_str().starts_with(&prefix));
    own.map(|(id, document)| {
        let letter = serde_json::from_str(&document.text).map_err(|_| RegistryError::Unexpected)?;
        Ok((id, letter))
    })
    .collect()
}

/// Returns the exports of the cluster that have dead letters, with these letters.
pub(crate) fn of_exports(reader: &StateReader) -> Result<Vec<(Job, Vec<DeadLetter>)>> {
    let mut exports = Vec::new();
    for job in state::job::jobs_with_prefix(reader, "export/", None, usize::MAX)?.items {
        let letters = list(reader, &job)?;
        if !letters.is_empty() {
            exports.push((job, letters.into_iter().map(|(_, letter)| letter).collect()));
        }
    }
    Ok(exports)
}

pub(crate) async fn store(metadata: &Metadata, job: &Job, letter: &DeadLetter) -> Result<()> {
    let Some((registry, prefix)) = location(job) else { return Ok(()) };
    let mut letters = list(&metadata.read_local()?, job)?;
    letters.retain(|(_, other)| other.event.id != letter.event.id);
    for id in surplus(letters) {
        remove(metadata, job, &id).await?;
    }
    // Leading zeros keep the ids in the order of the event numbers.
    let id = format!("{prefix}{:020}", letter.event.id).parse().map_err(|_| RegistryError::Unexpected)?;
    let text = serde_json::to_string(letter).map_err(|_| RegistryError::Unexpected)?;
    let (registry, condition, jobs) = (registry.clone(), DocumentCondition::Any, Vec::new());
    let put = PutRegistryDocument { registry, kind: DOCUMENT_KIND, id, text, condition, jobs };
    metadata.propose(Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)))).await?;
    Ok(())
}

/// Returns the letters to delete before another one is stored.
fn surplus(mut letters: Vec<(DocumentId, DeadLetter)>) -> impl Iterator<Item = DocumentId> {
    // Ids are not in the order of time: letters of runs that a person starts have larger ids than those of all events.
    letters.sort_by_key(|(_, letter)| letter.at_ms);
    let count = (letters.len() + 1).saturating_sub(MAX_LETTERS);
    letters.into_iter().take(count).map(|(id, _)| id)
}

pub(crate) async fn remove(metadata: &Metadata, job: &Job, id: &DocumentId) -> Result<()> {
    let Some(document) = job.document() else { return Ok(()) };
    let (registry, kind, id) = (document.registry.clone(), DOCUMENT_KIND, id.clone());
    let delete = RepositoryCommand::DeleteRegistryDocument { registry, kind, id };
    metadata.propose(Command::Repository(Box::new(delete))).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::admin::event::EventInfo;

    use super::*;

    #[test]
    fn the_letter_that_was_stored_first_is_deleted_first() {
        let letter = |(id, at_ms): (u64, u64)| {
            let id: DocumentId = id.to_string().parse().expect("an id");
            (id, DeadLetter { event: EventInfo::default(), reason: String::new(), at_ms, retry_ms: None })
        };
        // After a run by hand in which 999 images were refused, an event was refused.
        let mut letters = vec![letter((7, 2000))];
        letters.extend((1_000_000..).zip(1..1000).map(letter));
        assert_eq!(surplus(letters.clone()).map(|id| id.to_string()).collect::<Vec<_>>(), ["1000000"]);
        letters.pop();
        assert_eq!(surplus(letters).count(), 0);
    }
}
