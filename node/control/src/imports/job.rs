//! The job of an import. A run is one *pass*: it lists the source, and copies what is missing here.
//!
//! Repositories are done in the order of their names, and the last one is stored. After a failure or a crash, the next
//! run continues there. Only the lists of the repositories in progress are in memory.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster::StateReader;
use cluster_core::command::{JobChange, JobCommand};
use cluster_core::record::{Job, RegistryDocument};
use cluster_core::state;
use cluster_core::state::import::complete_id;
use futures::{StreamExt as _, TryStreamExt as _};
use outgoing::source::SourceImage;
use proto::admin::imports::{Pass, PassCounts, Remark};
use proto::identity::RegistryId;
use proto::import::Import;
use proto::name::{Reference, Tag};
use proto::settings::DocumentId;
use store::RegistryError;
use tokio::sync::{RwLock, Semaphore};
use upstream::{Upstreams, import_settings};

use super::copy::{RepositoryCopy, SeenBlobs};
use super::deletion::follow_deletions;
use super::error::{ImportError, ImportResult};
use super::source::{Failure, Listing, MAX_CONCURRENT_IMAGES, Source, SourceRepository};
use super::status::{CLOSED_LISTS, Progress, Status};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

const MAX_CONCURRENT_REPOSITORIES: usize = 8;
/// Images that are copied at the same time if the rate is limited. With more, each download could seem stalled.
const MAX_LIMITED_IMAGES: usize = 2;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn run(
    upstreams: &Upstreams,
    id: (&RegistryId, &DocumentId),
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let Some((settings, settings_index)) = read_settings(&upstreams.store().metadata().read().await?, id)?
    else {
        return Ok(JobResult::complete("there is no such import"));
    };
    let has_login = settings.credential.is_some();
    let permits = Semaphore::new(if settings.rate == 0 { MAX_CONCURRENT_IMAGES } else { MAX_LIMITED_IMAGES });
    let pass = async {
        let server = upstream::server::source(upstreams, id.0, &settings).await?;
        if is_requested {
            server.remote.pacer().resume();
        }
        let source = &Source::connect(upstreams, id, settings, server).await?;
        let status = Status { metadata: upstreams.store().metadata(), registry: id.0, name: id.1 };
        let manifest_permits =
            Semaphore::new(if source.may_limit_pulls().await { 1 } else { MAX_CONCURRENT_IMAGES });
        let (copying, seen_blobs, listed) = Default::default();
        PassRun {
            source,
            status,
            settings_index,
            progress,
            permits,
            manifest_permits,
            copying,
            seen_blobs,
            listed,
        }
        .run(is_requested)
        .await
    };
    match pass.await {
        Ok(PassCounts { images, stored, blobs, refused, deleted, .. }) => Ok(JobResult::complete(format!(
            "{images} images compared, {stored} manifests and {blobs} blobs stored, {deleted} tags deleted, {refused} refused"
        ))),
        Err(error) if error.is_interruption() => {
            Ok(JobResult { is_complete: false, summary: error.reason(has_login) })
        }
        Err(error) => Err(JobError::Integration(error.reason(has_login).into())),
    }
}

/// Returns the settings of an import, and the log index of their last change.
fn read_settings(
    reader: &StateReader,
    (registry, name): (&RegistryId, &DocumentId),
) -> Result<Option<(Import, u64)>, RegistryError> {
    let Some(record) = state::document::document(reader, registry, RegistryDocument::Import, name)? else {
        return Ok(None);
    };
    Ok(import_settings(&record).map(|settings| (settings, record.changed_index)))
}

/// Returns the commands that wake the idle imports whose next pass is due.
pub(crate) fn due_passes(reader: &StateReader, now_ms: u64) -> Result<Vec<JobCommand>, RegistryError> {
    let mut commands = Vec::new();
    for job in state::job::jobs_with_prefix(reader, "import/", None, usize::MAX)?.items {
        let (Job::Import(registry, name), Some(record)) = (&job, state::job::job(reader, &job)?) else {
            continue;
        };
        let Some((settings, _)) = read_settings(reader, (registry, name))? else { continue };
        let idle = Duration::from_millis(
            now_ms.saturating_sub(record.ended.last().map_or(0, |ended| ended.ended_ms)),
        );
        if record.run.is_none() && record.due_ms.is_none() && idle >= settings.interval() {
            commands.push(JobCommand { job, change: JobChange::Wake });
        }
    }
    Ok(commands)
}

struct PassRun<'a> {
    source: &'a Source<'a>,
    status: Status<'a>,
    settings_index: u64,
    progress: &'a JobProgress,
    /// One for each image that is being copied, in any repository.
    permits: Semaphore,
    /// One for each image whose manifests are being read. Under a limit on pulls there is only one, so that the limit
    /// pays for whole images, and not for a few platforms of many.
    manifest_permits: Semaphore,
    /// Shared by the images that are being copied.
    copying: RwLock<()>,
    seen_blobs: SeenBlobs,
    listed: ListedSoFar,
}

/// Size of the work that this run knows, from which it estimates the whole.
#[derive(Default)]
struct ListedSoFar {
    /// Repositories that this run has to do.
    all_repositories: AtomicU64,
    repositories: AtomicU64,
    images: AtomicU64,
}

impl PassRun<'_> {
    async fn run(&self, is_requested: bool) -> ImportResult<PassCounts> {
        let metadata = self.status.metadata;
        let stored = self.status.progress(&metadata.read_local()?)?;
        // A person who starts a pass wants to see the source as it is now.
        let interrupted =
            stored.pass.filter(|_| !is_requested && stored.settings_index == self.settings_index);
        let mut pass = interrupted.unwrap_or(Pass {
            source: self.source.client.kind(),
            started_ms: metadata.applied_log_time()?,
            ended_ms: None,
            repositories: 0,
            repositories_done: 0,
            after: None,
            counts: PassCounts::default(),
        });
        let (mut names, closed) = self.source.known_repositories().await?;
        let closed = self.store_failures(CLOSED_LISTS, closed).await?;
        self.status.forget_other_failures(&names).await?;
        pass.repositories = names.len() as u64;
        names.retain(|name| Some(name) > pass.after.as_ref());
        pass.repositories_done = pass.repositories - names.len() as u64;
        self.listed.all_repositories.store(names.len() as u64, Relaxed);
        let (mut progress, mut saved) = (
            Progress {
                pass: Some(pass.clone()),
                last_pass: stored.last_pass,
                settings_index: self.settings_index,
            },
            Instant::now(),
        );
        self.status.store_progress(&progress).await?;
        let copy =
            |name: String| async move { Ok::<_, ImportError>((self.copy_repository(&name).await?, name)) };
        let mut copies = futures::stream::iter(names).map(copy).buffered(MAX_CONCURRENT_REPOSITORIES);
        while let Some((counts, name)) = copies.try_next().await? {
            pass.counts += counts;
            (pass.repositories_done, pass.after) = (pass.repositories_done + 1, Some(name));
            if saved.elapsed() >= CHECKPOINT_INTERVAL {
                (progress.pass, saved) = (Some(pass.clone()), Instant::now());
                self.status.store_progress(&progress).await?;
            }
        }
        pass.counts.refused += closed;
        self.source.kept_manifests().remove_all().await?;
        self.status.mark(complete_id(self.status.name)).await?;
        pass.ended_ms = Some(self.source.upstreams.store().clock().now_ms());
        let counts = pass.counts;
        self.status.store_progress(&Progress { pass: None, last_pass: Some(pass), ..progress }).await?;
        Ok(counts)
    }

    /// Copies the source's repository `name`, and stores its failures.
    async fn copy_repository(&self, name: &str) -> ImportResult<PassCounts> {
        self.check_settings()?;
        let (counts, failures) = match self.source.list(name).await {
            Ok((repository, listing)) => self.copy_listed(&repository, listing).await?,
            Err(error) => (
                PassCounts::default(),
                vec![self.failure(self.source.settings.with_prefix(name), error).await?],
            ),
        };
        let refused =
            self.store_failures(name, failures.into_iter().map(|failure| failure.remark).collect()).await?;
        Ok(PassCounts { refused, ..counts })
    }

    /// Returns their number.
    async fn store_failures(&self, name: &str, failures: Vec<Remark>) -> ImportResult<u64> {
        let (import, refused) = (self.status.name, failures.len() as u64);
        if let Some(Remark { item, reason }) = failures.first() {
            tracing::warn!(%import, refused, item, reason, "cannot import all images of a repository: see `shoal import dead`");
        }
        self.status.store_failures(name, failures).await?;
        Ok(refused)
    }

    /// Like [`Source::failure`]. Before a rate limit ends the pass, the images that were begun get their layers.
    async fn failure(&self, item: String, error: ImportError) -> ImportResult<Failure> {
        if error.fault().retry_after().is_some() {
            drop(self.copying.write().await);
        }
        self.source.failure(item, error)
    }

    async fn copy_listed(
        &self,
        repository: &SourceRepository<'_>,
        Listing { images, tags, mut failures }: Listing,
    ) -> ImportResult<(PassCounts, Vec<Failure>)> {
        let (copy, count) =
            (&RepositoryCopy::new(repository, &self.seen_blobs, &self.manifest_permits), images.len() as u64);
        self.estimate_total(count);
        let copies = futures::stream::iter(images).map(|image| async move {
            let failure = self.copy_image(repository, copy, &image).await;
            self.progress.done.fetch_add(1, Relaxed);
            failure
        });
        let copies =
            copies.buffer_unordered(MAX_CONCURRENT_IMAGES).try_filter_map(|failure| async { Ok(failure) });
        failures.append(&mut copies.try_collect().await?);
        for tag in repository.unattached_tags() {
            failures.extend(self.copy_tag(repository, copy, tag).await?);
        }
        failures.append(&mut copy.failures.lock());
        for remark in repository.closed_lists() {
            // A mirror often has a login that may only pull, and its source stays.
            if self.source.settings.is_move() {
                failures.push(Failure::lasting(remark));
            } else {
                let (import, Remark { item, reason }) = (self.status.name, remark);
                tracing::info!(%import, item, reason, "the source of a mirror denies a list: copying its tags");
            }
        }
        let mut counts = PassCounts { images: count, ..*copy.counts.lock() };
        if self.source.settings.deletes
            && let Err(error) = follow_deletions(repository, &tags, &mut counts).await
        {
            failures.push(self.source.failure(repository.id.name.to_string(), error)?);
        }
        if failures.iter().all(|failure| failure.is_lasting) {
            self.status.mark_copied(&repository.records, repository.upstream.repository.as_str()).await?;
        }
        Ok((counts, failures))
    }

    async fn copy_image(
        &self,
        repository: &SourceRepository<'_>,
        copy: &RepositoryCopy<'_>,
        image: &SourceImage,
    ) -> ImportResult<Option<Failure>> {
        let _permit = self.permits.acquire().await;
        self.check_settings()?;
        let copied = {
            let _copying = self.copying.read().await;
            copy.copy(image).await
        };
        if copy.counts.lock().stored > 0 {
            self.progress.has_advanced.store(true, Relaxed);
        }
        match copied {
            Ok(()) => Ok(None),
            Err(error) => self.failure(repository.item(image), error).await.map(Some),
        }
    }

    async fn copy_tag(
        &self,
        repository: &SourceRepository<'_>,
        copy: &RepositoryCopy<'_>,
        tag: Tag,
    ) -> ImportResult<Option<Failure>> {
        match repository.resolve(Reference::Tag(tag.clone())).await {
            Ok(digest) => self.copy_image(repository, copy, &SourceImage::new(digest, vec![tag])).await,
            Err(error) => self.failure(format!("{}:{tag}", repository.id.name), error).await.map(Some),
        }
    }

    /// Assumes that the repositories that are not listed yet are as large as the others.
    fn estimate_total(&self, images: u64) {
        let ListedSoFar { all_repositories, repositories, images: known } = &self.listed;
        let (images, repositories) =
            (known.fetch_add(images, Relaxed) + images, repositories.fetch_add(1, Relaxed) + 1);
        self.progress
            .total
            .store(images.saturating_mul(all_repositories.load(Relaxed)) / repositories, Relaxed);
    }

    fn check_settings(&self) -> ImportResult<()> {
        let Status { metadata, registry, name } = self.status;
        let record =
            state::document::document(&metadata.read_local()?, registry, RegistryDocument::Import, name)?;
        let is_same = record.is_some_and(|record| record.changed_index == self.settings_index);
        if is_same { Ok(()) } else { Err(ImportError::SettingsChanged) }
    }
}
