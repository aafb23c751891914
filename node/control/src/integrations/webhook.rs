//! Sends the events of a registry to a webhook, in order within each repository. An event waits until the receiver has
//! accepted or finally refused the one before it. If a person starts the run, it first sends the refused events again.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use cluster_core::state::history::{EventScope, event_scope};
use futures::StreamExt as _;
use proto::admin::event::EventInfo;
use proto::admin::integration::DeadLetter;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::integration::EventFormat;
use proto::name::Tag;
use proto::settings::DocumentId;
use runtime::wall_clock::now_ms;
use store::Store;

use super::receiver::{WebhookError, WebhookReceiver};
use crate::dead_letter;
use crate::events::payload::{EventDetail, is_covered_by, to_event_info};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::PendingEvents;

/// Number of runs in which an event may fail before it is set aside as a dead letter, about half an hour in total.
/// Later events wait for it until then.
const MAX_FAILED_RUNS: u32 = 8;
const MAX_CONCURRENT_REPOSITORIES: usize = 8;
/// Events before and after a push or deletion among which its tags are searched.
const MAX_TAG_EVENTS: usize = 100;
/// Time after its push for which an image without a tag may still become a part of an index, or get a tag. Later events
/// wait meanwhile.
const MAX_INDEX_WAIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn run(
    store: &Store,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let job = Job::Webhook(registry_id.clone(), name.clone());
    if let Some(receiver) = WebhookReceiver::find(store, registry_id, name).await?.filter(|_| is_requested) {
        for (id, letter) in dead_letter::list(&store.metadata().read_local()?, &job)? {
            match receiver.send(store, &letter.event, now_ms()).await {
                // A repeated failure must hold up neither the other refused events nor new ones.
                Err(WebhookError::EventRefused(_) | WebhookError::ReceiverFailed(_)) => {}
                Err(error) => return Err(error.into()),
                Ok(()) => dead_letter::remove(store.metadata(), &job, &id).await?,
            }
        }
    }
    let failures = state::job::job(&store.metadata().read_local()?, &job)?.map_or(0, |job| job.failures);
    let gives_up = AtomicBool::new(failures >= MAX_FAILED_RUNS);
    let mut events = PendingEvents::new(store.metadata(), job.clone())?;
    while let Some(batch) = events.next(progress).await? {
        let Some(receiver) = WebhookReceiver::find(store, registry_id, name).await? else { break };
        let sender = EventSender { store, receiver, job: &job, gives_up: &gives_up };
        let mut repositories: HashMap<RepositoryId, Vec<(u64, EventRecord)>> = HashMap::new();
        for (number, event) in batch {
            repositories.entry(event.repository.clone()).or_default().push((number, event));
        }
        let sends: Vec<_> = repositories.into_values().map(|events| sender.send_events(events)).collect();
        let sends = futures::stream::iter(sends).buffer_unordered(MAX_CONCURRENT_REPOSITORIES);
        let results: Vec<_> = sends.collect().await;
        let failures = results.into_iter().filter_map(Result::err);
        if let Some((number, error)) = failures.min_by_key(|(number, _)| *number) {
            // The next run starts with this event, so later ones may be sent twice.
            events.mark_processed(number - 1).await?;
            return Err(error);
        }
    }
    Ok(events.finished())
}

struct EventSender<'a> {
    store: &'a Store,
    receiver: WebhookReceiver,
    job: &'a Job,
    /// Whether the next failing event is set aside.
    gives_up: &'a AtomicBool,
}

impl EventSender<'_> {
    /// Sends the events of one repository. Stops at the first one that has to be sent again, and returns its number
    /// with the error.
    async fn send_events(&self, events: Vec<(u64, EventRecord)>) -> Result<(), (u64, JobError)> {
        for (number, event) in events {
            let mut info = to_event_info(number, event.clone(), EventDetail::Source);
            let with_number = |error: JobError| (number, error);
            if let Change::ImageScanned(digest, _)
            | Change::ImageRecalled(digest, _)
            | Change::RecallRemoved(digest) = &event.change
            {
                info.tags = self.tags(&event.repository, digest).map_err(with_number)?;
            }
            let is_selected = if let Some(push) = self.push_behind(number, &event).map_err(with_number)? {
                info = to_event_info(number, push, EventDetail::Source);
                true
            } else {
                self.receiver.selects(&event, &info.kind)
                    && self.has_selected_tag(number, &event).map_err(with_number)?
                    && !self.is_repeated(number, &event).map_err(with_number)?
                    && !self.is_detail(&event).await.map_err(with_number)?
            };
            if is_selected {
                self.send_event(info).await.map_err(with_number)?;
            }
        }
        Ok(())
    }

    /// If the event gives an image that was pushed by its digest its first tag, and the webhook can learn of that only as
    /// of a push: returns that push, at the time of the event. Helm pushes so.
    fn push_behind(&self, number: u64, event: &EventRecord) -> Result<Option<EventRecord>, JobError> {
        let (Change::TagMoved { to: Some(image), .. }, webhook) = (&event.change, &self.receiver.webhook)
        else {
            return Ok(None);
        };
        if !webhook.selection.requires_tags()
            || webhook.kinds.contains("tag.moved")
            || !self.receiver.selects(event, "image.pushed")
            || webhook.kinds.is_empty()
        {
            return Ok(None);
        }
        let reader = self.store.metadata().read_local()?;
        for (_, earlier) in
            state::history::changes(&reader, &event.repository, None, Some(number), MAX_TAG_EVENTS)?.changes
        {
            let is_same_entry = earlier.time_ms == event.time_ms;
            match &earlier.change {
                Change::ImagePushed(pushed) if pushed == image => {
                    return Ok((!is_same_entry)
                        .then(|| EventRecord { change: earlier.change.clone(), ..event.clone() }));
                }
                // One push can set several tags. The first of them that the webhook selects stands for it.
                Change::TagMoved { tag, to, .. }
                    if *to == Some(*image) && (!is_same_entry || webhook.selection.matches_tag(tag)) =>
                {
                    break;
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Whether a webhook for whole images leaves the event out. Platforms are pushed before their index, and charts before
    /// their tag, so this waits for the index or the tag of an untagged image.
    async fn is_detail(&self, event: &EventRecord) -> Result<bool, JobError> {
        let webhook = &self.receiver.webhook;
        if !webhook.whole_images && webhook.format != EventFormat::Slack {
            return Ok(false);
        }
        let age = Duration::from_millis(self.store.clock().now_ms().saturating_sub(event.time_ms));
        let deadline = Instant::now() + MAX_INDEX_WAIT.saturating_sub(age);
        loop {
            match event_scope(&self.store.metadata().read_local()?, event)? {
                EventScope::UntaggedPush if Instant::now() < deadline => {}
                EventScope::Whole | EventScope::UntaggedPush => return Ok(false),
                EventScope::TaggedPush => {
                    return Ok(webhook.kinds.is_empty() || webhook.kinds.contains("tag.moved"));
                }
                EventScope::Detail => return Ok(true),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn tags(&self, repository: &RepositoryId, digest: &Digest) -> Result<Vec<String>, JobError> {
        let reader = self.store.metadata().read_local()?;
        let tags = state::tag::tags_of_manifest(&reader, repository, digest)?;
        Ok(tags.iter().map(ToString::to_string).collect())
    }

    /// Returns whether the webhook's patterns of tags select the image of an event. The tags of a push or a deletion are
    /// those that changed with it, since the image may have others by now.
    fn has_selected_tag(&self, number: u64, event: &EventRecord) -> Result<bool, JobError> {
        let selection = &self.receiver.webhook.selection;
        if selection.tags.is_empty() && selection.except_tags.is_empty() {
            return Ok(true);
        }
        let reader = self.store.metadata().read_local()?;
        let tags: Vec<Tag> = match &event.change {
            Change::RepositoryCreated
            | Change::RepositoryDeleted
            | Change::TagMoved { .. }
            | Change::TagHeld { .. } => {
                return Ok(true);
            }
            // Its tag has usually moved on by now.
            Change::ImageRecalled(..) | Change::RecallRemoved(_) => return Ok(true),
            Change::ImagePushed(_) | Change::ImageDeleted(_) => {
                let after = number.saturating_sub(MAX_TAG_EVENTS as u64 + 1);
                let nearby = state::event::events(&reader, after, 2 * MAX_TAG_EVENTS + 1, |_| true)?.items;
                let tag = |(_, other): (u64, EventRecord)| match &other.change {
                    Change::TagMoved { tag, .. } if is_covered_by(event, &other) => Some(tag.clone()),
                    _ => None,
                };
                nearby.into_iter().filter_map(tag).collect()
            }
            Change::ImageArchived(digest)
            | Change::ImageRestored(digest)
            | Change::ImagePulled(digest)
            | Change::ImageScanned(digest, _) => {
                state::tag::tags_of_manifest(&reader, &event.repository, digest)?
            }
        };
        Ok(if tags.is_empty() {
            !selection.requires_tags()
        } else {
            tags.iter().any(|tag| selection.matches_tag(tag))
        })
    }

    /// Returns whether the event before or after this one reports the same change for a tag, and is sent too. Only
    /// CloudEvents have both.
    fn is_repeated(&self, number: u64, event: &EventRecord) -> Result<bool, JobError> {
        if self.receiver.webhook.format == EventFormat::CloudEvents {
            return Ok(false);
        }
        let reader = self.store.metadata().read_local()?;
        let neighbours = state::event::events(&reader, number.saturating_sub(2), 3, |_| true)?.items;
        Ok(neighbours.into_iter().any(|(number, other)| {
            is_covered_by(event, &other)
                && self
                    .receiver
                    .selects(&other, &to_event_info(number, other.clone(), EventDetail::Source).kind)
        }))
    }

    async fn send_event(&self, event: EventInfo) -> Result<(), JobError> {
        let result = self.receiver.send(self.store, &event, now_ms()).await;
        // Only one event is set aside in each run. The next one gets its own retries.
        let is_out_of_retries = || self.gives_up.swap(false, Relaxed);
        if let Err(error) = &result
            && (matches!(error, WebhookError::EventRefused(_))
                || matches!(error, WebhookError::ReceiverFailed(_)) && is_out_of_retries())
        {
            tracing::warn!(job = %self.job, event = event.id, reason = %error, "event not delivered to the webhook");
            let letter = DeadLetter {
                event,
                reason: error.to_string(),
                at_ms: self.store.clock().now_ms(),
                retry_ms: None,
            };
            return Ok(dead_letter::store(self.store.metadata(), self.job, &letter).await?);
        }
        Ok(result?)
    }
}
