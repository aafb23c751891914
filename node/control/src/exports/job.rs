//! Exports a registry's images, as they are pushed, to a registry outside the cluster. If a person starts the run, it
//! sends all images.
//!
//! The images of a repository arrive in the order of their pushes, because the target's own retention goes by it. An
//! image that fails becomes a dead letter, and the next ones go on.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::{Step, TagSelection, steps};
use cluster_core::record::{Change, EventRecord, Job};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use proto::admin::event::EventInfo;
use proto::admin::integration::DeadLetter;
use proto::identity::RegistryId;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::Store;
use store::tagged_images::TaggedImage;
use upstream::Upstreams;

use super::exporter::{ExportError, Exporter};
use crate::dead_letter::{DeadLetters, Retry};
use crate::events::payload::{EventDetail, from_event_info, to_event_info};
use crate::integrations::selection::selected_images;
use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::push_order::{PushOrder, PushTicket};

const MAX_CONCURRENT_IMAGES: usize = 4;
/// Age up to which a refused deletion is tried again, and at least once. Registries refuse to delete a platform before
/// its index, and the images of a deleted repository go in any order.
const DELETION_RETRY_MS: u64 = 60 * 1000;
/// Failures after which a retry leaves the rest of a repository for later, because new images wait meanwhile.
const MAX_RETRY_FAILURES: u32 = 5;

struct Task {
    step: Step,
    /// Names the step in a dead letter.
    event: EventInfo,
}

impl Task {
    fn of_letter(letter: DeadLetter) -> Option<Self> {
        let mut step = steps(from_event_info(&letter.event).iter()).pop()?;
        if let Step::Copy { tags, .. } = &mut step {
            *tags = TagSelection::All;
        }
        Some(Self { step, event: letter.event })
    }
}

/// Exports the images that the registry's next events name. Ends when there are no more events for a while.
pub(crate) async fn run(
    upstreams: &Upstreams,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let job = &Job::Export(registry_id.clone(), name.clone());
    let Some(exporter) = Exporter::find(upstreams, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such export"));
    };
    let mut run = ExportRun {
        store: upstreams.store(),
        letters: DeadLetters { store: upstreams.store(), job },
        exporter,
    };
    if is_requested {
        run.exporter.pacer().resume();
        return run.export_all(registry_id, progress).await;
    }
    run.retry_failed().await?;
    let mut events = PendingEvents::new(upstreams.store().metadata(), job, progress)?;
    while let Some(batch) = events.next().await? {
        let Some(exporter) = Exporter::find(upstreams, registry_id, name).await? else { break };
        run.exporter = exporter;
        let task = |step: Step| {
            let (number, event) = batch.iter().find(|(_, event)| belongs_to(&step, event))?;
            Some(Task { step, event: to_event_info(*number, event.clone(), EventDetail::Actor) })
        };
        let tasks = steps(batch.iter().map(|(_, event)| event)).into_iter().filter_map(task).collect();
        run.execute_in_order(tasks, |_| ()).await?;
    }
    Ok(events.finished())
}

/// Returns whether the event leads to this step. Other events may add tags to it.
fn belongs_to(step: &Step, event: &EventRecord) -> bool {
    steps([event]).iter().any(|own| match (own, step) {
        (Step::Copy { repository: own, digest: own_digest, .. }, Step::Copy { repository, digest, .. }) => {
            (own, own_digest) == (repository, digest)
        }
        (own, step) => own == step,
    })
}

struct ExportRun<'a> {
    store: &'a Store,
    letters: DeadLetters<'a>,
    exporter: Exporter<'a>,
}

impl ExportRun<'_> {
    /// Sends all images that the export selects, and tries all dead letters again. An image that the destination
    /// already has costs only some requests.
    async fn export_all(
        &self,
        registry_id: &RegistryId,
        progress: &JobProgress,
    ) -> Result<JobResult, JobError> {
        let images = selected_images(self.store, registry_id, &self.exporter.export.selection).await?;
        let mut failed: Vec<Task> = self.letters.all()?.into_iter().filter_map(Task::of_letter).collect();
        // Dead letters are stored by the number of their event. These images have no event, so their numbers begin at
        // the time in milliseconds, far above all event numbers.
        let first_id =
            failed.iter().map(|task| task.event.id + 1).fold(self.store.clock().now_ms(), u64::max);
        let mut tasks = Vec::new();
        for (id, TaggedImage { repository, digest, .. }) in (first_id..).zip(images) {
            let step = Step::Copy { repository: repository.clone(), digest, tags: TagSelection::All };
            if let Some(place) = failed.iter().position(|task| task.step == step) {
                tasks.push(failed.remove(place));
                continue;
            }
            let event =
                EventRecord::new(self.store.clock().now_ms(), repository, Change::ImagePushed(digest));
            tasks.push(Task { step, event: to_event_info(id, event, EventDetail::Actor) });
        }
        tasks.append(&mut failed);
        progress.total.store(tasks.len() as u64, Relaxed);
        let (mut refused, mut last_refusal) = (0, String::new());
        let count = |failure: Option<String>| match failure {
            None => _ = progress.done.fetch_add(1, Relaxed),
            Some(reason) => {
                (refused, last_refusal) = (refused + 1, format!(", the last one because {reason}"))
            }
        };
        self.execute_in_order(tasks, count).await?;
        let done = progress.done.load(Relaxed);
        let theirs = self.exporter.not_sent_back.load(Relaxed);
        let note =
            (theirs > 0).then(|| format!("; {theirs} left out, because they have come from the target"));
        Ok(JobResult::complete(format!(
            "{} images exported, {refused} refused or incomplete{last_refusal}{}",
            done.saturating_sub(theirs + self.exporter.not_selected.load(Relaxed)),
            note.unwrap_or_default()
        )))
    }

    /// Tries those dead letters again that are due.
    async fn retry_failed(&self) -> Result<(), JobError> {
        let mut failures: BTreeMap<RepositoryId, u32> = BTreeMap::new();
        for task in self.letters.due(false)?.into_iter().filter_map(Task::of_letter) {
            let failures = failures.entry(task.step.repository().clone()).or_default();
            if *failures < MAX_RETRY_FAILURES && self.execute(task, &PushTicket::default()).await?.is_some() {
                *failures += 1;
            }
        }
        Ok(())
    }

    /// Executes several tasks at once, but those of a repository take effect in their order. Calls `on_end` with each
    /// result of [`Self::execute`].
    async fn execute_in_order(
        &self,
        tasks: Vec<Task>,
        mut on_end: impl FnMut(Option<String>),
    ) -> Result<(), JobError> {
        let (mut running, mut order) = (FuturesUnordered::new(), PushOrder::default());
        for task in tasks {
            let ticket = order.next(task.step.repository());
            running.push(async move {
                let failure = self.execute(task, &ticket).await?;
                ticket.end().await;
                Ok::<_, JobError>(failure)
            });
            if running.len() == MAX_CONCURRENT_IMAGES
                && let Some(result) = running.next().await
            {
                on_end(result?);
            }
        }
        while let Some(result) = running.next().await {
            on_end(result?);
        }
        Ok(())
    }

    /// Executes a task in its turn. If it fails, stores it as a dead letter and returns the reason.
    async fn execute(&self, task: Task, ticket: &PushTicket) -> Result<Option<String>, JobError> {
        let Task { step, event } = task;
        let Err(error) = self.exporter.execute(&step, ticket.wait()).await else {
            self.letters.settle(event, None).await?;
            return Ok(None);
        };
        let (is_new, age_ms) =
            (self.letters.find(&event)?.is_none(), self.store.clock().now_ms().saturating_sub(event.time_ms));
        // Without room for the letter the export waits. It would otherwise forget an image, and later seem complete. A
        // recall must never hold up other images.
        let needs_room = |retry| retry == Retry::Soon && is_new && !matches!(error, ExportError::Recalled(_));
        let retry = match error.retry() {
            Some(retry) if !needs_room(retry) || self.letters.has_room_for(MAX_CONCURRENT_IMAGES)? => retry,
            _ => return Err(error.into()),
        };
        let may_wait_for_index =
            matches!(step, Step::Delete { .. }) && (is_new || age_ms < DELETION_RETRY_MS);
        let reason = error_chain(&error);
        self.letters
            .settle(event, Some((if may_wait_for_index { Retry::Soon } else { retry }, reason.clone())))
            .await?;
        Ok(Some(reason))
    }
}
