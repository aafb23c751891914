//! Remembers the cached images that a replication could not complete, for example in an outage upstream. They are
//! tried again by themselves, and hold up no other image.

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use proto::admin::integration::DeadLetter;
use proto::digest::{Algorithm, Digest};
use store::{RegistryResult as Result, Store};

use crate::dead_letter;
use crate::events::payload::{EventDetail, from_event_info, to_event_info};

/// Stores why an image has to be tried again. Without a reason, forgets it.
pub(super) async fn record(
    store: &Store,
    job: &Job,
    repository: &RepositoryId,
    digest: Digest,
    reason: Option<String>,
) -> Result<()> {
    // Letters are stored by the number of their event. An image has one letter, however many events name it.
    let hash = Digest::of(Algorithm::Sha256, format!("{repository}@{digest}").as_bytes());
    let number = hash.hash().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    let earlier = dead_letter::list(&store.metadata().read_local()?, job)?
        .into_iter()
        .find(|(_, letter)| letter.event.id == number);
    let at_ms = store.clock().now_ms();
    let (event, reason) = match (earlier, reason) {
        (None, None) => return Ok(()),
        (Some((id, _)), None) => return dead_letter::remove(store.metadata(), job, &id).await,
        (Some((_, letter)), Some(reason)) => (letter.event, reason),
        (None, Some(reason)) => {
            let (repository, change) = (repository.clone(), Change::ImagePushed(digest));
            let event = EventRecord {
                time_ms: at_ms,
                repository,
                change,
                actor: String::new(),
                address: None,
                replicated_from: None,
                cause: None,
                source: None,
            };
            (to_event_info(number, event, EventDetail::Change), reason)
        }
    };
    let retry_ms = Some(dead_letter::retry_ms(&event, at_ms));
    dead_letter::store(store.metadata(), job, &DeadLetter { event, reason, at_ms, retry_ms }).await
}

/// Returns the images to try again now, the oldest first.
pub(super) fn due(store: &Store, job: &Job, is_requested: bool) -> Result<Vec<(RepositoryId, Digest)>> {
    let mut letters: Vec<DeadLetter> = dead_letter::list(&store.metadata().read_local()?, job)?
        .into_iter()
        .map(|(_, letter)| letter)
        .collect();
    if !is_requested && !dead_letter::is_retry_due(letters.iter(), store.clock().now_ms()) {
        return Ok(Vec::new());
    }
    letters.sort_by_key(|letter| letter.event.time_ms);
    let image = |letter: DeadLetter| match from_event_info(&letter.event)? {
        EventRecord { repository, change: Change::ImagePushed(digest), .. } => Some((repository, digest)),
        _ => None,
    };
    Ok(letters.into_iter().filter_map(image).collect())
}
