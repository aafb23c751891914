//! Dead letters: events that a webhook or another registry did not take, and cached images that a replication could not
//! complete. They are kept so that an operator can inspect and resend them.

use cluster::{Metadata, StateReader};
use cluster_core::command::repository::{DocumentCondition, PutRegistryDocument};
use cluster_core::command::{Command, JobChange, JobCommand, RepositoryCommand};
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use proto::admin::event::EventInfo;
use proto::admin::integration::DeadLetter;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use store::{RegistryError, RegistryResult as Result};

use crate::job_run::clock::due_ms;

const DOCUMENT_KIND: RegistryDocument = RegistryDocument::DeadLetter;
/// Maximum number of events kept per job. The oldest are deleted.
pub(crate) const MAX_LETTERS: usize = 1000;
/// Limits of the time until a failed image is tried again. Between them it equals the age of the change, so it doubles.
const MIN_RETRY_DELAY_MS: u64 = 10 * 1000;
const MAX_RETRY_DELAY_MS: u64 = 10 * 60 * 1000;

/// Returns the registry that stores a job's dead letters, and the prefix of their ids.
fn location(job: &Job) -> Option<(&RegistryId, String)> {
    let document = job.document()?;
    if let Job::Replication(from, to) = job {
        return Some((from, format!("{}/{to}/", job.kind())));
    }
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

/// Returns the jobs whose names begin with `prefix` and that have dead letters, with these letters.
pub(crate) fn of_jobs(reader: &StateReader, prefix: &str) -> Result<Vec<(Job, Vec<DeadLetter>)>> {
    let mut jobs = Vec::new();
    for job in state::job::jobs_with_prefix(reader, prefix, None, usize::MAX)?.items {
        let letters = list(reader, &job)?;
        if !letters.is_empty() {
            jobs.push((job, letters.into_iter().map(|(_, letter)| letter).collect()));
        }
    }
    Ok(jobs)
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

/// Returns when a change that has failed at `at_ms` is tried again.
pub(crate) fn retry_ms(event: &EventInfo, at_ms: u64) -> u64 {
    at_ms + at_ms.saturating_sub(event.time_ms).clamp(MIN_RETRY_DELAY_MS, MAX_RETRY_DELAY_MS)
}

/// All letters of a job are tried together, so that younger ones do not arrive before older ones.
pub(crate) fn is_retry_due<'a>(letters: impl Iterator<Item = &'a DeadLetter>, now_ms: u64) -> bool {
    let retries = letters.filter_map(|letter| Some(due_ms(letter.at_ms, letter.retry_ms?, now_ms)));
    retries.max().is_some_and(|retry_ms| retry_ms <= now_ms)
}

/// Returns the commands that wake idle exports and replications whose failed images are due.
pub(crate) fn due_retries(reader: &StateReader, now_ms: u64) -> Result<Vec<JobCommand>> {
    let mut commands = Vec::new();
    for (job, letters) in of_jobs(reader, "export/")?.into_iter().chain(of_jobs(reader, "replication/")?) {
        let is_idle = state::job::job(reader, &job)?
            .is_some_and(|record| record.run.is_none() && record.due_ms.is_none());
        if is_idle && is_retry_due(letters.iter(), now_ms) {
            commands.push(JobCommand { job, change: JobChange::Wake });
        }
    }
    Ok(commands)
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
