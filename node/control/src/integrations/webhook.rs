//! Sends the events of a registry to a webhook, in order within each repository.
//!
//! If the receiver fails at an event, that one is set aside, and the later ones of its repository wait behind it. Once an
//! event is given up, later ones pass it, so only a person sends it again.

pub(super) mod position;
mod selection;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::record::{EventRecord, Job};
use futures::StreamExt as _;
use outgoing::{Fault, ServerError as _};
use parking_lot::Mutex;
use proto::admin::event::EventInfo;
use proto::admin::integration::DeadLetter;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use runtime::wall_clock::now_ms;
use store::Store;

use super::receiver::WebhookReceiver;
use crate::dead_letter::{DeadLetters, Retry, has_longest_delay, is_waiting};
use crate::events::payload::from_event_info;
use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;
use crate::job_run::progress::{JobProgress, JobResult};
use position::Position;
use selection::Selection;

/// Age from which an event that keeps failing is given up.
const MAX_FAILING_AGE_MS: u64 = 30 * 60 * 1000;
const MAX_CONCURRENT_REPOSITORIES: usize = 8;

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn run(
    store: &Store,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let job = &Job::Webhook(registry_id.clone(), name.clone());
    let Some(receiver) = WebhookReceiver::find(store, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such webhook"));
    };
    let mut sender =
        Sender { receiver, letters: DeadLetters { store, job }, held: Mutex::default(), progress };
    sender.send_letters(is_requested).await?;
    let position = Position::read(store.metadata(), registry_id, name)?;
    let mut events = PendingEvents::new(store.metadata(), job, progress)?;
    while let Some(batch) = events.next().await? {
        let Some(receiver) = WebhookReceiver::find(store, registry_id, name).await? else { break };
        sender.receiver = receiver;
        let mut repositories: HashMap<RepositoryId, Vec<(u64, EventRecord)>> = HashMap::new();
        for (number, event) in batch.into_iter().filter(|(number, _)| position.begin(*number)) {
            repositories.entry(event.repository.clone()).or_default().push((number, event));
        }
        let sends =
            Vec::from_iter(repositories.into_values().map(|own| sender.send_events(own, &position, &events)));
        // All go on after a failure: a request that is dropped may have been accepted.
        let results: Vec<_> =
            futures::stream::iter(sends).buffer_unordered(MAX_CONCURRENT_REPOSITORIES).collect().await;
        results.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(events.finished())
}

struct Sender<'a> {
    receiver: WebhookReceiver,
    letters: DeadLetters<'a>,
    /// Repositories with an event for which their later ones wait.
    held: Mutex<HashSet<String>>,
    progress: &'a JobProgress,
}

impl Sender<'_> {
    /// Sends the events that were set aside and are due.
    async fn send_letters(&self, is_requested: bool) -> Result<(), JobError> {
        if is_requested {
            self.receiver.pacer().resume();
        }
        let (mut waiting, due) = (self.letters.all()?, self.letters.due(is_requested)?);
        waiting
            .retain(|letter| is_waiting(letter) && due.iter().all(|other| other.event.id != letter.event.id));
        self.held.lock().extend(waiting.into_iter().map(|letter| letter.event.repository));
        for letter in due {
            let event = &letter.event;
            if from_event_info(event).is_some_and(|record| !self.receiver.selects(&record, &event.kind)) {
                self.letters.settle(letter.event, None).await?;
            } else if !is_waiting(&letter) || !self.held.lock().contains(&event.repository) {
                let _sending = self.progress.unrepeatable.read().await;
                self.send(event.clone(), Some(&letter)).await?;
            }
        }
        Ok(())
    }

    /// Sends the events of one repository.
    async fn send_events(
        &self,
        own: Vec<(u64, EventRecord)>,
        position: &Position<'_>,
        events: &PendingEvents<'_>,
    ) -> Result<(), JobError> {
        let selection = Selection { store: self.letters.store, receiver: &self.receiver };
        for (number, event) in own {
            let Some(event) = selection.message(number, event).await? else {
                position.skip(number);
                continue;
            };
            let _sending = self.progress.unrepeatable.read().await;
            if self.held.lock().contains(&event.repository) {
                self.set_aside(
                    event,
                    Retry::Behind,
                    "an earlier event of the repository has failed".to_owned(),
                )
                .await?;
            } else {
                self.send(event, None).await?;
            }
            position.finish(number, events).await?;
        }
        Ok(())
    }

    /// Sends an event, or sets it aside. `letter` is that of its last attempt.
    async fn send(&self, event: EventInfo, letter: Option<&DeadLetter>) -> Result<(), JobError> {
        let Err(error) = self.receiver.send(&event, now_ms()).await else {
            self.progress.has_advanced.store(true, Relaxed);
            return Ok(self.letters.settle(event, None).await?);
        };
        let is_old = self.letters.store.clock().now_ms().saturating_sub(event.time_ms) >= MAX_FAILING_AGE_MS;
        let is_given_up =
            letter.is_some_and(|letter| !is_waiting(letter) || is_old && has_longest_delay(letter));
        let retry = match error.fault() {
            fault if Retry::after(fault).is_none() => return Err(error.into()),
            Fault::Failed if !is_given_up => Retry::Soon,
            _ => Retry::ByHand,
        };
        self.set_aside(event, retry, error_chain(&error)).await
    }

    /// Without room for a new letter, the run fails instead, and the event stays in the job's queue.
    async fn set_aside(&self, event: EventInfo, retry: Retry, reason: String) -> Result<(), JobError> {
        if self.letters.find(&event)?.is_none() && !self.letters.has_room_for(MAX_CONCURRENT_REPOSITORIES)? {
            return Err(JobError::Integration(
                format!("too many events wait to be sent again: {reason}").into(),
            ));
        }
        self.held.lock().extend((retry == Retry::Soon).then(|| event.repository.clone()));
        Ok(self.letters.settle(event, Some((retry, reason))).await?)
    }
}
