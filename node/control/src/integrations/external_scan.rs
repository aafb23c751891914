//! Submits the images that are pushed to a registry to an external scanner. If a person starts the run, it scans all
//! images again.

use super::scanner;
use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use futures::StreamExt as _;
use proto::admin::integration::DeadLetter;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use super::export::selected_images;
use super::scanner::{Adapter, AdapterError};
use crate::dead_letter;
use crate::event_payload::{EventDetail, to_event_info};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::{JobContext, PendingEvents};
use node_core::registry::tagged_images::TaggedImage;
use node_core::telemetry::log::{error_chain, now_ms};

/// Images scanned in parallel by one scanner.
const MAX_CONCURRENT_IMAGES: usize = 4;

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn run(
    context: &JobContext,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    if is_requested {
        return scan_all(context, (registry_id, name), progress).await;
    }
    let (registry, job) = (&context.registry, Job::Scanner(registry_id.clone(), name.clone()));
    let mut events = PendingEvents::new(&registry.metadata, job.clone())?;
    while let Some(batch) = events.next(progress).await? {
        let Some(adapter) = Adapter::find(registry, registry_id, name).await? else { break };
        let external_scan = &ExternalScan { context, adapter, name };
        let scans = batch.into_iter().filter_map(|(number, event)| {
            let Change::ImagePushed(digest) = event.change else { return None };
            Some(async move {
                let result = external_scan.scan_image(&event.repository, &digest).await;
                external_scan.store_final_failure(&event, number, result).await
            })
        });
        let mut scans =
            futures::stream::iter(scans.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_IMAGES);
        while let Some(result) = scans.next().await {
            result?;
        }
    }
    Ok(events.finished())
}

/// Scans all selected images, including those that were refused before.
async fn scan_all(
    context: &JobContext,
    (registry_id, name): (&RegistryId, &DocumentId),
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let registry = &context.registry;
    let Some(adapter) = Adapter::find(registry, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such scanner"));
    };
    let images = selected_images(registry, registry_id, &adapter.scanner.selection).await?;
    progress.total.store(images.len() as u64, Relaxed);
    let external_scan = &ExternalScan { context, adapter, name };
    let scans = images.into_iter().map(|TaggedImage { repository, digest, .. }| async move {
        let result = external_scan.scan_image(&repository, &digest).await;
        result.map_err(|error| (format!("{repository}@{digest}"), error))
    });
    let mut scans = futures::stream::iter(scans.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_IMAGES);
    let (mut failed, mut last_failure) = (0, String::new());
    while let Some(result) = scans.next().await {
        // The person who started the run sees the failures, and can start it again.
        if let Err((image, error)) = result {
            let reason = error_chain(&error);
            tracing::warn!(image, scanner = %name, reason, "image not scanned");
            failed += 1;
            last_failure = format!(", the last one because {reason}");
        }
        progress.done.fetch_add(1, Relaxed);
    }
    let done = progress.done.load(Relaxed);
    Ok(JobResult::complete(format!("{done} images processed, {failed} not scanned{last_failure}")))
}

struct ExternalScan<'a> {
    context: &'a JobContext,
    adapter: Adapter,
    name: &'a DocumentId,
}

impl ExternalScan<'_> {
    /// Scans one image if the scanner's settings select it.
    async fn scan_image(&self, repository: &RepositoryId, digest: &Digest) -> Result<(), JobError> {
        let registry = &self.context.registry;
        let media_type = {
            let reader = registry.metadata.read_local()?;
            let tags = state::tag::tags_of_manifest(&reader, repository, digest)?;
            let selection = &self.adapter.scanner.selection;
            let is_named = tags.iter().any(|tag| selection.matches_tag(tag))
                || tags.is_empty() && !selection.requires_tags();
            let manifest = state::manifest::manifest(&reader, repository, digest)?;
            // The images of an index are scanned one by one.
            let manifest =
                manifest.filter(|manifest| manifest.subject.is_none() && manifest.children.is_empty());
            let is_selected = selection.matches_repository(&repository.name) && is_named;
            manifest.filter(|_| is_selected).map(|manifest| manifest.media_type)
        };
        let Some(media_type) = media_type else { return Ok(()) };
        if registry.is_document(repository, digest).await? {
            return Ok(());
        }
        let index = registry.metadata.applied_index();
        let token = self.context.authenticator.tokens.issue_scan(repository, index)?;
        let report = self.adapter.scan((repository, digest, &media_type), &token).await?;
        scanner::attach_report(registry, repository, digest, self.name, report).await?;
        tracing::info!(%repository, %digest, scanner = %self.name, "image scanned by another scanner");
        Ok(())
    }

    /// Stores a final failure as a dead letter, because it would hold up all other events.
    async fn store_final_failure(
        &self,
        event: &EventRecord,
        number: u64,
        result: Result<(), JobError>,
    ) -> Result<(), JobError> {
        let Err(JobError::Integration(error)) = &result else { return result };
        let Some(error) = error.downcast_ref().filter(|error| AdapterError::concerns_only_image(error))
        else {
            return result;
        };
        let job = Job::Scanner(event.repository.registry.clone(), self.name.clone());
        let reason = error_chain(error);
        tracing::warn!(%job, event = number, reason, "image not scanned");
        let dead_letter = DeadLetter {
            event: to_event_info(number, event.clone(), EventDetail::Actor),
            reason,
            at_ms: now_ms(),
            retry_ms: None,
        };
        Ok(dead_letter::store(&self.context.registry.metadata, &job, &dead_letter).await?)
    }
}
