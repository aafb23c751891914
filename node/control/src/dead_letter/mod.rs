//! Dead letters: the items that a job has set aside, so that its others can go on.
//!
//! A job only tells [`DeadLetters::settle`] how an item has ended. The rest is the same for all jobs: the log line, the
//! problem in the status (`overview`), and the time of the next attempt (`schedule`).

mod overview;
mod schedule;

use cluster::StateReader;
use cluster_core::command::Command;
use cluster_core::document;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job, RegistryDocument};
use cluster_core::state;
use proto::admin::event::EventInfo;
use proto::admin::integration::DeadLetter;
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use store::{RegistryError, RegistryResult as Result, Store};

use crate::events::payload::{EventDetail, from_event_info, to_event_info};
use crate::job_run::settings;
pub(crate) use overview::{due_retries, set_aside};
pub(crate) use schedule::{Retry, has_longest_delay, is_waiting};

const KIND: RegistryDocument = RegistryDocument::DeadLetter;
/// Maximum number of failed items that a job keeps. Then it drops the oldest. If the cause may pass, an export or a
/// webhook waits for room instead.
const MAX_LETTERS: usize = 1000;
const SCAN_PREFIX: &str = "scan/";

/// When an item is tried again, and why it has failed.
pub(crate) type Setback = (Retry, String);

/// Where the letters of a job are stored.
struct Location<'a> {
    registry: &'a RegistryId,
    /// Beginning of their ids. Names of integrations contain no slash, so one prefix cannot begin another.
    prefix: String,
}

impl<'a> Location<'a> {
    /// `None`: the job reports its failures in another way. There is no default, so that a new job has to choose.
    fn of(job: &'a Job) -> Option<Self> {
        let (registry, prefix) = match job {
            Job::Export(registry, name) | Job::Webhook(registry, name) | Job::Scanner(registry, name) => {
                (registry, format!("{}/{name}/", job.kind()))
            }
            Job::Replication(from, to) => (from, format!("replication/{to}/")),
            Job::Signing(registry) => (registry, "signing/".to_owned()),
            // These jobs end with their image, so they share their letters.
            Job::Scan(repository, _) => (&repository.registry, SCAN_PREFIX.to_owned()),
            // It gives its letters to the replication.
            Job::Backfill(..) => return None,
            // Each run tries all items, and stores what has failed: `incomplete-import`, `failed-source`.
            Job::Import(..) | Job::Vulndb => return None,
            // The whole run fails, or a lost blob is `damaged-blobs`.
            Job::Collection
            | Job::Lifecycle(_)
            | Job::Matching
            | Job::Backup
            | Job::BucketBackup
            | Job::BucketSweep => {
                return None;
            }
        };
        Some(Self { registry, prefix })
    }

    /// Leading zeros keep the ids in the order of the event numbers.
    fn id(&self, event: &EventInfo) -> Result<DocumentId> {
        format!("{}{:020}", self.prefix, event.id).parse().map_err(|_| RegistryError::Unexpected)
    }

    fn find(&self, reader: &StateReader, event: &EventInfo) -> Result<Option<DeadLetter>> {
        let found = state::document::document(reader, self.registry, KIND, &self.id(event)?)?;
        found.map(|found| parse(&found.text)).transpose()
    }

    /// Returns the letters, those of the oldest events first.
    fn list(&self, reader: &StateReader) -> Result<Vec<DeadLetter>> {
        let after: DocumentId = self.prefix.parse().map_err(|_| RegistryError::Unexpected)?;
        let read = |limit| -> Result<Vec<DeadLetter>> {
            let page = state::document::documents(reader, self.registry, KIND, Some(&after), limit)?;
            let own = page.items.iter().take_while(|(id, _)| id.as_str().starts_with(&self.prefix));
            own.map(|(_, document)| parse(&document.text)).collect()
        };
        // Most jobs have none, and need not read those of the next ones.
        let mut letters = if read(1)?.is_empty() { Vec::new() } else { read(2 * MAX_LETTERS)? };
        letters.sort_by_key(|letter| letter.event.time_ms);
        Ok(letters)
    }

    fn put(&self, letter: &DeadLetter) -> Result<Command> {
        Ok(document::put(self.registry, &self.id(&letter.event)?, letter))
    }

    fn deletion(&self, event: &EventInfo) -> Result<Command> {
        Ok(document::deletion::<DeadLetter>(self.registry, &self.id(event)?))
    }
}

fn parse(text: &str) -> Result<DeadLetter> {
    serde_json::from_str(text).map_err(|_| RegistryError::Unexpected)
}

/// Returns the letters of a job, those of the oldest events first.
pub(crate) fn list(reader: &StateReader, job: &Job) -> Result<Vec<DeadLetter>> {
    Location::of(job).map_or(Ok(Vec::new()), |location| location.list(reader))
}

/// Returns the image of a letter that is about its arrival, or about a new tag of it.
pub(crate) fn image_of(letter: &DeadLetter) -> Option<(RepositoryId, Digest)> {
    let EventRecord { repository, change, .. } = from_event_info(&letter.event)?;
    match change {
        Change::ImagePushed(digest)
        | Change::ImageRestored(digest)
        | Change::TagMoved { to: Some(digest), .. } => Some((repository, digest)),
        _ => None,
    }
}

/// The letters of one job.
#[derive(Clone, Copy)]
pub(crate) struct DeadLetters<'a> {
    pub(crate) store: &'a Store,
    pub(crate) job: &'a Job,
}

impl DeadLetters<'_> {
    pub(crate) fn all(self) -> Result<Vec<DeadLetter>> {
        list(&self.store.metadata().read_local()?, self.job)
    }

    /// Returns the letters to try now: all of them if a person has started the run.
    pub(crate) fn due(self, is_requested: bool) -> Result<Vec<DeadLetter>> {
        if is_requested {
            return self.all();
        }
        let changed_ms = settings::changed_ms(&self.store.metadata().read_local()?, self.job)?;
        Ok(schedule::due(self.all()?, changed_ms, self.store.clock().now_ms()))
    }

    /// Whether `count` more letters fit without dropping a waiting one.
    pub(crate) fn has_room_for(self, count: usize) -> Result<bool> {
        Ok(self.all()?.iter().filter(|letter| is_waiting(letter)).count() + count <= MAX_LETTERS)
    }

    /// Returns the event that stands for an image. So an image has one letter, however many events name it.
    pub(crate) fn image_event(self, repository: &RepositoryId, digest: Digest) -> EventInfo {
        let hash = Digest::of(Algorithm::Sha256, format!("{repository}@{digest}").as_bytes());
        let number = hash.hash().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        let event =
            EventRecord::new(self.store.clock().now_ms(), repository.clone(), Change::ImagePushed(digest));
        to_event_info(number, event, EventDetail::Change)
    }

    pub(crate) fn find(self, event: &EventInfo) -> Result<Option<DeadLetter>> {
        Location::of(self.job)
            .ok_or(RegistryError::Unexpected)?
            .find(&self.store.metadata().read_local()?, event)
    }

    /// Records how an item has ended. `None`: it is done, or no longer wanted.
    pub(crate) async fn settle(self, event: EventInfo, setback: Option<Setback>) -> Result<()> {
        let (location, metadata) =
            (Location::of(self.job).ok_or(RegistryError::Unexpected)?, self.store.metadata());
        let (earlier, job) = (self.find(&event)?, self.job);
        let Some((retry, reason)) = setback else {
            if earlier.is_some() {
                metadata.propose(location.deletion(&event)?).await?;
            }
            return Ok(());
        };
        if earlier.is_none() {
            tracing::warn!(%job, item = item(&event), reason, "a job has set an item aside");
            let letters = self.all()?;
            if let Some(dropped) = schedule::least_needed(&letters).filter(|_| letters.len() >= MAX_LETTERS) {
                let item = item(&dropped.event);
                tracing::warn!(%job, item, "a job has set too many items aside: this one is not tried again");
                metadata.propose(location.deletion(&dropped.event)?).await?;
            }
        }
        let at_ms = self.store.clock().now_ms();
        let retry_ms = retry.time_ms(earlier.as_ref(), at_ms);
        let event = earlier.map_or(event, |earlier| earlier.event);
        metadata.propose(location.put(&DeadLetter { event, reason, at_ms, retry_ms })?).await?;
        Ok(())
    }
}

/// Names what an event is about.
fn item(event: &EventInfo) -> String {
    match (&event.tag, &event.digest) {
        (Some(tag), _) => format!("{}:{tag}", event.repository),
        (None, Some(digest)) => format!("{}@{digest}", event.repository),
        (None, None) => event.repository.clone(),
    }
}
