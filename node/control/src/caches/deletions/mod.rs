//! The leader's task for caches with `--when-deleted delete`. It asks upstream about each image daily, and again an hour
//! after a 404 or an outage.

mod check;
mod limit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use futures::{StreamExt as _, stream};
use macros::boxed;
use proto::cache_rule::CacheRule;
use proto::cool_down::{TagWatch, WhenDeleted};
use proto::digest::Digest;
use proto::name::Reference;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use store::cache_rule::cache_author;
use store::image_deletion::{ImageDeletion, delete_planned};
use store::removal::remove;
use store::{RegistryResult as Result, Store, keep_settings};
use tokio::task::block_in_place;
use upstream::read::fetch_tag;
use upstream::watch::update_watch;
use upstream::{UpstreamError, Upstreams};

use super::cached_images::{CacheId, CachedImage, caches};
use crate::documents::Mode;
use crate::names::image_name;
use check::{Answer, Answers, CONFIRMATION_MS, ask};
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::record::Cause;
pub(super) use limit::resume;
pub(crate) use limit::stopped_caches;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Time for which a dry run asks upstream. Commands wait 30 s for a response.
const PREVIEW_TIME: Duration = Duration::from_secs(20);
const MAX_CONCURRENT_PREVIEWS: usize = 8;

pub struct UpstreamDeletions {
    upstreams: Upstreams,
    /// By cache, and the log index of its last change.
    progress: BTreeMap<(CacheId, u64), Progress>,
}

/// A new leader starts without it, and so checks all images.
#[derive(Default)]
struct Progress {
    /// Start of the last pass over all images.
    swept_ms: u64,
    /// Start of the last pass of any kind.
    pass_ms: u64,
    /// Images that an outage has kept from being checked.
    unchecked: BTreeSet<(RepositoryId, Digest)>,
    has_stopped: bool,
}

impl PeriodicTask for UpstreamDeletions {
    const NAME: &'static str = "upstream_deletions";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let caches = caches(&self.upstreams.store().metadata().read_local()?, CacheRule::follows_deletions)?;
        self.progress.retain(|cache, _| caches.contains(cache));
        for cache in caches {
            run_pass(&self.upstreams, &cache.0, self.progress.entry(cache.clone()).or_default()).await?;
        }
        Ok(())
    }
}

impl UpstreamDeletions {
    pub fn new(upstreams: Upstreams) -> Self {
        Self { upstreams, progress: BTreeMap::new() }
    }
}

/// Checks the images that are due, if any.
async fn run_pass(upstreams: &Upstreams, cache: &CacheId, progress: &mut Progress) -> Result<()> {
    let has_stopped = limit::read(&upstreams.store().metadata().read_local()?, cache)?.stopped_ms.is_some();
    let now_ms = upstreams.store().clock().now_ms();
    let is_sweep = now_ms.abs_diff(progress.swept_ms) >= DAY_MS;
    let is_follow_up =
        !has_stopped && (progress.has_stopped || now_ms.abs_diff(progress.pass_ms) >= CONFIRMATION_MS / 2);
    if !is_sweep && !is_follow_up {
        return Ok(());
    }
    let (mut unchecked, mut failures, mut is_over_limit) = (BTreeSet::new(), (0_u64, None), false);
    for image in block_in_place(|| cache.images(upstreams.store()))? {
        tokio::task::consume_budget().await;
        let name = (image.repository.clone(), image.digest);
        if !is_sweep
            && !progress.unchecked.contains(&name)
            && !awaits_confirmation(upstreams.store(), &image, now_ms)?
        {
            continue;
        }
        match follow(upstreams, cache, &image).await {
            Ok(is_admitted) => is_over_limit |= !is_admitted,
            Err(error) => {
                unchecked.extend(
                    (error.fault().is_outage() || matches!(error, UpstreamError::Registry(_)))
                        .then_some(name),
                );
                failures = (failures.0 + 1, Some(error));
            }
        }
    }
    if let (images, Some(error)) = failures {
        let (cache, reason) = (&cache.prefix, error_chain(&error));
        tracing::warn!(%cache, images, reason, "cannot tell whether upstream has deleted cached images: they stay");
    }
    // Upstream has the images again.
    if has_stopped && !is_over_limit && unchecked.is_empty() {
        resume(upstreams.store(), cache).await?;
    }
    let swept_ms = if is_sweep { now_ms } else { progress.swept_ms };
    *progress = Progress { swept_ms, pass_ms: now_ms, unchecked, has_stopped: is_over_limit };
    Ok(())
}

/// Whether one more 404 would delete the image or a tag of it.
fn awaits_confirmation(store: &Store, image: &CachedImage, now_ms: u64) -> Result<bool> {
    let untagged = image.tags.is_empty().then_some(Reference::Digest(image.digest));
    for reference in image.tags.iter().cloned().map(Reference::Tag).chain(untagged) {
        if upstream::watch::watch(store, &image.repository, &reference)?
            .missing_since_ms
            .is_some_and(|ms| ms + CONFIRMATION_MS <= now_ms)
        {
            return Ok(plan(store, image)?.is_some());
        }
    }
    Ok(false)
}

/// Checks one image, and deletes what upstream has deleted. False: the daily limit prevents that.
async fn follow(upstreams: &Upstreams, cache: &CacheId, image: &CachedImage) -> Result<bool, UpstreamError> {
    // A pass can take hours, in which the settings may change.
    let upstream = cache.upstream_of(upstreams.store(), &image.repository)?;
    let Some(upstream) = upstream.filter(|upstream| upstream.when_deleted == WhenDeleted::Delete) else {
        return Ok(true);
    };
    let answers = ask(upstreams, &upstream, image, Mode::Store).await?;
    if answers.image != Answer::Same {
        for tag in answers.tags_that_are(Answer::Moved) {
            // The image can go once its tags have moved on. The next day tries again.
            _ = fetch_tag(upstreams, &image.repository, &upstream, &tag).await;
        }
    }
    let deleted = deleted_names(upstreams.store(), image, &answers)?;
    if !deleted.is_empty() {
        if !limit::admit(upstreams.store(), cache).await? {
            return Ok(false);
        }
        delete(upstreams, image, &deleted).await?;
    }
    Ok(true)
}

/// Returns the tags that go, and then the digest if the image goes too.
fn deleted_names(store: &Store, image: &CachedImage, answers: &Answers) -> Result<Vec<Reference>> {
    let tags = answers.tags_that_are(Answer::Deleted).into_iter().map(Reference::Tag);
    let names = tags.chain(answers.delete_image().then_some(Reference::Digest(image.digest)));
    let names = Vec::from_iter(names);
    Ok(if names.is_empty() || plan(store, image)?.is_some() { names } else { Vec::new() })
}

/// Plans the deletion of an image. `None`: there is a reason to keep it, and its tags stay too.
fn plan(
    store: &Store,
    CachedImage { repository, digest, .. }: &CachedImage,
) -> Result<Option<ImageDeletion>> {
    let reader = store.metadata().read_local()?;
    let Some(cache) = keep_settings(&reader, repository)?.cache else { return Ok(None) };
    Ok(ImageDeletion::plan(
        &reader,
        repository,
        &Reference::Digest(*digest),
        Cause::Upstream(cache),
        Removal::Trash,
    )?
    .ok())
}

async fn delete(upstreams: &Upstreams, image: &CachedImage, names: &[Reference]) -> Result<()> {
    let (CachedImage { repository, digest, tags, .. }, mut is_trashed) = (image, false);
    let forget = |watch: &mut TagWatch| {
        // If it returns, it needs two new 404s.
        watch.missing_since_ms = None;
        watch.hold.iter_mut().for_each(|hold| (hold.was_deleted, hold.new_since_ms) = (true, None));
    };
    for name in names {
        update_watch(upstreams.store(), repository, name, &forget).await?;
    }
    // It may have got another tag meanwhile.
    if let Some(Reference::Digest(_)) = names.last()
        && let Some(plan) = plan(upstreams.store(), image)?
            .filter(|plan| plan.removed_tags.iter().all(|tag| tags.contains(tag)))
    {
        is_trashed = delete_planned(upstreams.store(), plan, &cache_author()).await?.is_ok();
    }
    for name in names {
        match name {
            _ if is_trashed => {}
            Reference::Digest(_) => continue,
            Reference::Tag(tag) => {
                let settings = keep_settings(&upstreams.store().metadata().read_local()?, repository)?;
                let Some(cause) = settings.cache.clone().map(Cause::Upstream) else { continue };
                let untag =
                    RemoveImage::of_user(repository.clone(), Some(*digest), Removal::Tags(vec![tag.clone()]));
                if remove(upstreams.store(), RemoveImage { cause, settings, ..untag }, Some(&cache_author()))
                    .await?
                    .is_err()
                {
                    continue;
                }
            }
        }
        upstreams.watch_metrics().deleted.fetch_add(1, Relaxed);
        tracing::info!(%repository, reference = %name, "upstream has deleted this tag or image: deleted it here");
    }
    Ok(())
}

/// Returns a line for each tag and image that would be deleted. Changes nothing.
pub(super) async fn preview(upstreams: &Upstreams, cache: &CacheId) -> Result<Vec<String>> {
    let images = block_in_place(|| cache.images(upstreams.store()))?;
    let count = images.len();
    let check = |image: CachedImage| async move {
        let upstream = cache.upstream_of(upstreams.store(), &image.repository).ok()??;
        let answers = ask(upstreams, &upstream, &image, Mode::DryRun).await.ok()?;
        let line = |name: &Reference| format!("would delete {}", image_name(&image.repository, name));
        Some(Vec::from_iter(deleted_names(upstreams.store(), &image, &answers).ok()?.iter().map(line)))
    };
    let checks = stream::iter(images).map(check).buffer_unordered(MAX_CONCURRENT_PREVIEWS);
    let results: Vec<_> = checks.take_until(tokio::time::sleep(PREVIEW_TIME)).collect().await;
    let answered = results.iter().flatten().count();
    let mut lines = Vec::from_iter(results.into_iter().flatten().flatten());
    lines.sort();
    lines.push(format!("cached images about which upstream has answered: {answered} of {count}"));
    Ok(lines)
}
