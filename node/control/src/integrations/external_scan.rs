//! Submits the images that are pushed to a registry to an external scanner. If a person starts the run, it scans all
//! images again.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Job};
use cluster_core::state;
use futures::StreamExt as _;
use gates::scan::{can_run, images_of};
use proto::admin::event::EventInfo;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::role::Role;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::stored_manifest::stored_manifest;
use store::tagged_images::TaggedImage;

use super::scanner;
use super::scanner::{Adapter, AdapterError};
use super::selection::selected_images;
use crate::dead_letter::{DeadLetters, image_of};
use crate::events::payload::{EventDetail, to_event_info};
use crate::job_run::error::JobError;
use crate::job_run::events::PendingEvents;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::replication::JobContext;

/// Images scanned in parallel by one scanner.
const MAX_CONCURRENT_IMAGES: usize = 4;

/// Processes the events of a registry until there are no more for a while.
pub(crate) async fn run(
    context: &JobContext,
    (registry_id, name): (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let (store, job) = (context.images.store(), &Job::Scanner(registry_id.clone(), name.clone()));
    let Some(adapter) = Adapter::find(store, registry_id, name).await? else {
        return Ok(JobResult::complete("there is no such scanner"));
    };
    let mut run = ExternalScan { context, adapter, name, letters: DeadLetters { store, job } };
    let due = run.letters.due(is_requested)?;
    let mut items =
        Vec::from_iter(due.iter().filter_map(|letter| Some((letter.event.clone(), image_of(letter)?))));
    if is_requested {
        run.adapter.pacer().resume();
        let retried: BTreeSet<_> = items.iter().map(|(_, image)| image.clone()).collect();
        for TaggedImage { repository, digest, .. } in
            selected_images(store, registry_id, &run.adapter.scanner.selection).await?
        {
            let (event, image) = (run.letters.image_event(&repository, digest), (repository, digest));
            items.extend((!retried.contains(&image)).then_some((event, image)));
        }
        progress.total.store(items.len() as u64, Relaxed);
        let failures = run.scan_all(items, &progress.done).await?;
        let last =
            failures.last().map(|reason| format!(", the last one because {reason}")).unwrap_or_default();
        let (done, failed) = (progress.done.load(Relaxed), failures.len());
        return Ok(JobResult::complete(format!("{done} images processed, {failed} not scanned{last}")));
    }
    run.scan_all(items, &AtomicU64::default()).await?;
    let mut events = PendingEvents::new(store.metadata(), job, progress)?;
    while let Some(batch) = events.next().await? {
        let Some(adapter) = Adapter::find(store, registry_id, name).await? else { break };
        run.adapter = adapter;
        let item = |(number, event): (u64, EventRecord)| {
            let Change::ImagePushed(digest) = event.change else { return None };
            let image = (event.repository.clone(), digest);
            Some((to_event_info(number, event, EventDetail::Actor), image))
        };
        run.scan_all(batch.into_iter().filter_map(item).collect(), &AtomicU64::default()).await?;
    }
    Ok(events.finished())
}

/// An image, after the event that names it in a dead letter.
type Item = (EventInfo, (RepositoryId, Digest));

struct ExternalScan<'a> {
    context: &'a JobContext,
    adapter: Adapter,
    name: &'a DocumentId,
    letters: DeadLetters<'a>,
}

impl ExternalScan<'_> {
    /// Returns why images were set aside.
    async fn scan_all(&self, items: Vec<Item>, done: &AtomicU64) -> Result<Vec<String>, JobError> {
        let scans = Vec::from_iter(items.into_iter().map(|item| self.scan_item(item)));
        let (mut scans, mut failures) =
            (futures::stream::iter(scans).buffer_unordered(MAX_CONCURRENT_IMAGES), Vec::new());
        while let Some(failure) = scans.next().await {
            failures.extend(failure?);
            done.fetch_add(1, Relaxed);
        }
        Ok(failures)
    }

    /// Scans an image. If only this one fails, sets it aside and returns the reason.
    async fn scan_item(&self, (event, (repository, digest)): Item) -> Result<Option<String>, JobError> {
        let setback = match self.scan_selected(&repository, &digest).await {
            Ok(()) => None,
            Err(JobError::Integration(error)) => match error.downcast_ref().and_then(AdapterError::retry) {
                Some(retry) => Some((retry, error_chain(&*error))),
                None => return Err(JobError::Integration(error)),
            },
            Err(error) => return Err(error),
        };
        self.letters.settle(event, setback.clone()).await?;
        Ok(setback.map(|(_, reason)| reason))
    }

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
        let Some(stored) = stored_manifest(store, repository, digest)? else { return Ok(()) };
        if can_run(self.context.images.gates(), repository, &stored.parse()?).await? == Some(false) {
            return Ok(());
        }
        let index = store.metadata().applied_index();
        let token = self.context.authenticator.tokens.issue_scan(repository, index)?;
        let report = self.adapter.scan((repository, digest, media_type), &token).await?;
        scanner::attach_report(store, repository, digest, self.name, report).await?;
        tracing::info!(%repository, %digest, scanner = %self.name, "image scanned by another scanner");
        Ok(())
    }
}
