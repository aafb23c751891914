//! Submits the images that are pushed to a registry to an external scanner. If a person starts the run, it scans all
//! images again.

use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use futures::StreamExt as _;
use gates::gate::gate_input::is_document;
use gates::scan::images_of;
use proto::admin::integration::DeadLetter;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::role::Role;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::tagged_images::TaggedImage;

use super::export::selected_images;
use super::scanner;
use super::scanner::{Adapter, AdapterError};
use crate::dead_letter;
use crate::events::payload::{EventDetail, to_event_info};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::{JobContext, PendingEvents};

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
    let (store, job) = (context.images.store(), Job::Scanner(registry_id.clone(), name.clone()));
    let mut events = PendingEvents::new(store.metadata(), job.clone())?;
    while let Some(batch) = events.next(progress).await? {
        let Some(adapter) = Adapter::find(store, registry_id, name).await? else { break };
        let external_scan = &ExternalScan { context, adapter, name };
        let scans = batch.into_iter().filter_map(|(number, event)| {
            let Change::ImagePushed(digest) = event.change else { return None };
            Some(async move {
                let result = external_scan.scan_selected(&event.repository, &digest).await;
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
    let store = context.images.store();
    let Some(adapter) = Adapter::find(store, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such scanner"));
    };
    let images = selected_images(store, registry_id, &adapter.scanner.selection).await?;
    progress.total.store(images.len() as u64, Relaxed);
    let external_scan = &ExternalScan { context, adapter, name };
    let scans = images.into_iter().map(|TaggedImage { repository, digest, .. }| async move {
        let result = external_scan.scan_selected(&repository, &digest).await;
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
    /// Scans an image, or the images of an index, if the scanner's settings select it.
    async fn scan_selected(&self, repository: &RepositoryId, digest: &Digest) -> Result<(), JobError> {
        // One image that the scanner refuses must not keep the others from being scanned.
        let mut result = Ok(());
        for (image, media_type) in self.selected_images(repository, digest)? {
            let scanned = self.scan_image(repository, &image, &media_type).await;
            result = result.and(scanned);
        }
        result
    }

    /// Returns the digests and media types of the images that are scanned because of this manifest.
    fn selected_images(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Vec<(Digest, String)>, JobError> {
        let (reader, selection) =
            (self.context.images.store().metadata().read_local()?, &self.adapter.scanner.selection);
        let is_selected = |digest: &Digest| -> Result<bool, JobError> {
            let tags = state::tag::tags_of_manifest(&reader, repository, digest)?;
            let is_named = tags.iter().any(|tag| selection.matches_tag(tag))
                || tags.is_empty() && !selection.requires_tags();
            Ok(is_named && selection.matches_repository(&repository.name))
        };
        let mut selected = Vec::new();
        if is_selected(digest)? {
            for image in images_of(&reader, repository, digest)?.unwrap_or_default() {
                // An image that is selected by itself was scanned after its own push.
                if image.digest == *digest || !is_selected(&image.digest)? {
                    let manifest = state::manifest::manifest(&reader, repository, &image.digest)?;
                    let is_scanned = matches!(
                        state::image::role(&reader, repository, &image.digest)?,
                        Some(Role::Image | Role::Part)
                    );
                    let manifest = manifest.filter(|_| is_scanned);
                    selected.extend(manifest.map(|manifest| (image.digest, manifest.media_type)));
                }
            }
        }
        Ok(selected)
    }

    async fn scan_image(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        media_type: &str,
    ) -> Result<(), JobError> {
        let store = self.context.images.store();
        if is_document(self.context.images.gates(), repository, digest).await? {
            return Ok(());
        }
        let index = store.metadata().applied_index();
        let token = self.context.authenticator.tokens.issue_scan(repository, index)?;
        let report = self.adapter.scan((repository, digest, media_type), &token).await?;
        scanner::attach_report(store, repository, digest, self.name, report).await?;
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
            at_ms: self.context.images.store().clock().now_ms(),
            retry_ms: None,
        };
        Ok(dead_letter::store(self.context.images.store().metadata(), &job, &dead_letter).await?)
    }
}
