//! Exports a registry's images, as they are pushed, to a registry outside the cluster. If a person starts the run, it
//! sends all images.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use cluster_core::plan::replication::{Step, TagSelection, steps};
use cluster_core::record::{Change, EventRecord, Job};
use futures::StreamExt as _;
use proto::admin::integration::DeadLetter;
use proto::identity::RegistryId;
use proto::integration::ImageFilter;
use proto::settings::DocumentId;

use super::error::JobError;
use super::progress::{JobProgress, JobResult};
use super::replication::PendingEvents;
use node_core::registry::dead_letter;
use node_core::registry::event_payload::{EventDetail, from_event_info, to_event_info};
use node_core::registry::export::Exporter;
use node_core::registry::tagged_images::{TaggedImage, images};
use node_core::registry::{Registry, RegistryError};
use node_core::telemetry::log::{error_chain, now_ms};

const MAX_CONCURRENT_IMAGES: usize = 4;

/// Exports the images that the registry's next events name. Ends when there are no more events for a while.
pub(super) async fn run(
    registry: &Registry,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let job = Job::Export(registry_id.clone(), name.clone());
    if is_requested {
        return export_all(registry, (registry_id, name), &job, progress).await;
    }
    let mut events = PendingEvents::new(&registry.metadata, job.clone())?;
    while let Some(batch) = events.next(progress).await? {
        let Some(exporter) = Exporter::find(registry, registry_id, name).await? else { break };
        let exports = steps(batch.iter().map(|(_, event)| event)).into_iter().map(|step| {
            let exporter = &exporter;
            async move {
                let result = exporter.execute(&step).await;
                (step, result)
            }
        });
        let mut exports =
            futures::stream::iter(exports.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_IMAGES);
        while let Some((step, result)) = exports.next().await {
            match result {
                Ok(()) => {}
                Err(error) if error.is_final() => {
                    let reason = error_chain(&error);
                    tracing::warn!(%job, ?step, reason, "image not exported completely");
                    if let Some((number, event)) = batch.iter().find(|(_, event)| belongs_to(&step, event)) {
                        let event = to_event_info(*number, event.clone(), EventDetail::Actor);
                        let letter = DeadLetter { event, reason, at_ms: now_ms() };
                        dead_letter::store(&registry.metadata, &job, &letter).await?;
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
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

/// Sends all images that the export selects. An image that the destination already has costs only a request.
async fn export_all(
    registry: &Registry,
    (registry_id, name): (&RegistryId, &DocumentId),
    job: &Job,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let Some(exporter) = Exporter::find(registry, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such export"));
    };
    let images = selected_images(registry, registry_id, &exporter.export.selection).await?;
    progress.total.store(images.len() as u64, Relaxed);
    let still_refused = retry_refused(registry, &exporter, job).await?;
    let exports = images.into_iter().map(|TaggedImage { repository, digest, .. }| {
        let exporter = &exporter;
        async move {
            let step = Step::Copy { repository: repository.clone(), digest, tags: TagSelection::All };
            let result = exporter.execute(&step).await;
            let change = Change::ImagePushed(digest);
            let (time_ms, actor, address, replicated_from) = (now_ms(), String::new(), None, None);
            (EventRecord { time_ms, repository, change, actor, address, replicated_from }, result)
        }
    });
    let mut exports =
        futures::stream::iter(exports.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_IMAGES);
    let (mut refused, mut last_refusal) = (0, String::new());
    // Dead letters are stored by the number of their event. These images have no event, so their numbers begin at the
    // time in milliseconds, far above all event numbers.
    let first_id = now_ms();
    while let Some((event, result)) = exports.next().await {
        match result {
            Ok(()) => {
                progress.done.fetch_add(1, Relaxed);
            }
            Err(error) if error.is_final() => {
                refused += 1;
                let reason = error_chain(&error);
                last_refusal = format!(", the last one because {reason}");
                let event = to_event_info(first_id + refused, event, EventDetail::Actor);
                if !still_refused.contains(&(event.repository.clone(), event.digest.clone())) {
                    let letter = DeadLetter { event, reason, at_ms: now_ms() };
                    dead_letter::store(&registry.metadata, job, &letter).await?;
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    let done = progress.done.load(Relaxed);
    Ok(JobResult::complete(format!("{done} images exported, {refused} refused or incomplete{last_refusal}")))
}

/// Returns the images in the repositories that the filter of an integration selects.
pub(super) async fn selected_images(
    registry: &Registry,
    registry_id: &RegistryId,
    filter: &ImageFilter,
) -> Result<Vec<TaggedImage>, JobError> {
    let (reader, registry_id, filter) =
        (registry.metadata.read().await?, registry_id.clone(), filter.clone());
    let list = move || images(&reader, &registry_id, |name| filter.matches_repository(name));
    Ok(tokio::task::spawn_blocking(list).await.map_err(|_| RegistryError::Unexpected)??)
}

/// Tries again to send images that were refused before. Returns the repositories and digests of those that are refused
/// again.
async fn retry_refused(
    registry: &Registry,
    exporter: &Exporter<'_>,
    job: &Job,
) -> Result<BTreeSet<(String, Option<String>)>, JobError> {
    let letters = dead_letter::list(&registry.metadata.read_local()?, job)?;
    let mut refused = BTreeSet::new();
    for (id, letter) in letters {
        let mut is_exported = true;
        for mut step in steps(from_event_info(&letter.event).iter()) {
            if let Step::Copy { tags, .. } = &mut step {
                *tags = TagSelection::All;
            }
            match exporter.execute(&step).await {
                Err(error) if error.is_final() => is_exported = false,
                result => result?,
            }
        }
        if is_exported {
            dead_letter::remove(&registry.metadata, job, &id).await?;
        } else {
            refused.insert((letter.event.repository, letter.event.digest));
        }
    }
    Ok(refused)
}
