//! The leader's task for cool-downs: notes the images of cached tags, asks upstream about tags that wait or are new, and
//! deletes the watches that are no longer needed.

use std::collections::{BinaryHeap, HashMap};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster_core::document::deletion;
use cluster_core::key::RepositoryId;
use cluster_core::node_report::MAX_STUCK_TAGS;
use cluster_core::plan::cool_down::{CHECK_INTERVAL_MS, held_at, is_due, is_stuck};
use cluster_core::state;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use macros::boxed;
use proto::cool_down::TagWatch;
use proto::identity::RegistryId;
use proto::name::{Reference, Tag};
use proto::settings::DocumentId;
use proto::upstream::Upstream;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::cache_rule::is_excluded_from_cache;
use store::{BATCH_SIZE, RegistryResult as Result, Store, propose_all};
use tokio::task::block_in_place;
use upstream::read::check_held_tag;
use upstream::watch::{update_watch, visit_watches};
use upstream::{Upstreams, advice, ignores_upstream, upstream_of};

use super::cached_images::{CacheId, CachedImage, caches};
use super::watches::{cached_image, waiting_tag};
use crate::names::image_name;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two passes over all watches. A release is late by up to this.
const PASS_INTERVAL_MS: u64 = 5 * 60 * 1000;
/// Maximum number of watches in a registry.
const MAX_WATCHES: usize = 100_000;
/// Upstream is no longer asked about a tag that no client has pulled for this time plus twice the cool-down.
const UNUSED_MS: u64 = 30 * 24 * CHECK_INTERVAL_MS;
const MAX_CONCURRENT_CHECKS: usize = 4;

pub struct CoolDownChecks {
    upstreams: Upstreams,
    /// The caches with a cool-down, as they were at the last pass.
    caches: Vec<(CacheId, u64)>,
    pass_ms: u64,
    /// Time of each check of the last hour that failed, or that only repeated a release.
    attempts: HashMap<(RepositoryId, Tag), u64>,
    /// The tags that the last pass has reported.
    stuck: Vec<(RepositoryId, Reference)>,
}

/// Work that the watches of one registry call for.
#[derive(Default)]
struct Pass {
    due: Vec<DueTag>,
    obsolete: Vec<DocumentId>,
    waiting: u64,
    stuck: Vec<(RepositoryId, Reference)>,
}

struct DueTag {
    name: (RepositoryId, Tag),
    upstream: Upstream,
    /// Its image was released before, and has not arrived.
    is_repeat: bool,
}

impl PeriodicTask for CoolDownChecks {
    const NAME: &'static str = "upstream_cool_down";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn on_follower(&mut self) {
        self.pass_ms = 0;
        self.upstreams.watch_metrics().waiting.store(0, Relaxed);
        self.upstreams.watch_metrics().stuck.lock().clear();
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let (metadata, now_ms) =
            (self.upstreams.store().metadata().clone(), self.upstreams.store().clock().now_ms());
        let caches = caches(&metadata.read_local()?, |following| following.cool_down_seconds.is_some())?;
        if caches == self.caches
            && now_ms.abs_diff(self.pass_ms) < PASS_INTERVAL_MS
            && !self.has_stuck_tag_moved()?
        {
            return Ok(());
        }
        for (cache, _) in Vec::from_iter(caches.iter().filter(|cache| !self.caches.contains(cache))) {
            hold_cached_images(self.upstreams.store(), cache).await?;
        }
        self.attempts.retain(|_, at_ms| now_ms.abs_diff(*at_ms) < CHECK_INTERVAL_MS);
        let (registries, mut waiting) = (state::document::registries(&metadata.read_local()?)?, 0);
        let mut stuck = Vec::new();
        for id in registries {
            let pass = block_in_place(|| self.plan(&id, now_ms))?;
            for batch in pass.obsolete.chunks(BATCH_SIZE) {
                let deletions = Vec::from_iter(batch.iter().map(|watch| deletion::<TagWatch>(&id, watch)));
                propose_all(&metadata, deletions.into_iter()).await?;
            }
            waiting += pass.waiting;
            stuck.extend(pass.stuck);
            self.check(pass.due, now_ms).await;
        }
        self.upstreams.watch_metrics().waiting.store(waiting, Relaxed);
        stuck.truncate(MAX_STUCK_TAGS);
        let names = stuck
            .iter()
            .map(|(repository, tag)| (repository.registry.to_string(), image_name(repository, tag)));
        *self.upstreams.watch_metrics().stuck.lock() = names.collect();
        (self.caches, self.pass_ms, self.stuck) = (caches, now_ms, stuck);
        Ok(())
    }
}

impl CoolDownChecks {
    pub fn new(upstreams: Upstreams) -> Self {
        Self { upstreams, caches: Vec::new(), pass_ms: 0, attempts: HashMap::new(), stuck: Vec::new() }
    }

    /// Whether a reported tag has taken an image, so that its problem should end now.
    fn has_stuck_tag_moved(&self) -> Result<bool> {
        for (repository, tag) in &self.stuck {
            let cool_down =
                upstream_of(self.upstreams.store(), repository)?.and_then(|upstream| upstream.cool_down);
            let watch = upstream::watch::watch(self.upstreams.store(), repository, tag)?;
            if !cool_down.is_some_and(|cool_down| {
                watch.hold_of(cool_down).is_some_and(|hold| is_stuck(hold, cool_down))
            }) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Blocks.
    fn plan(&self, id: &RegistryId, now_ms: u64) -> Result<Pass> {
        let (upstreams, reader) = (&self.upstreams, self.upstreams.store().metadata().read_local()?);
        let (mut pass, mut by_idle_time) = (Pass::default(), BinaryHeap::new());
        visit_watches(&reader, id, &mut |document, repository, watch| {
            let (upstream, cached) = (
                upstream_of(upstreams.store(), &repository)?,
                cached_image(&reader, &repository, &watch.reference)?,
            );
            let cool_down = upstream.as_ref().and_then(|upstream| upstream.cool_down);
            let hold = cool_down.and_then(|cool_down| watch.hold_of(cool_down));
            let is_needed = match upstream {
                Some(_) => hold.is_some() || cached.and(watch.missing_since_ms).is_some(),
                None => is_excluded_from_cache(upstreams.store(), &repository)?,
            };
            if !is_needed {
                pass.obsolete.push(document);
                return Ok(());
            }
            let idle_ms = now_ms.saturating_sub(watch.used_ms);
            by_idle_time.push((idle_ms, document));
            let (Some(upstream), Some(cool_down), Some(hold)) = (upstream, cool_down, hold) else {
                return Ok(());
            };
            pass.waiting +=
                u64::from(waiting_tag(upstreams.store(), &repository, &upstream, &watch)?.is_some());
            let Reference::Tag(tag) = &watch.reference else { return Ok(()) };
            if idle_ms >= UNUSED_MS + 2 * cool_down.length_ms
                || ignores_upstream(upstreams.store(), &repository, &upstream, tag)?
            {
                return Ok(());
            }
            pass.stuck
                .extend(is_stuck(hold, cool_down).then(|| (repository.clone(), watch.reference.clone())));
            let (is_due, is_late) =
                (is_due(hold, cool_down, now_ms), cached.is_some() && cached != hold.served);
            let name = (repository, tag.clone());
            if (is_due || is_late) && !self.attempts.contains_key(&name) {
                pass.due.push(DueTag { name, upstream, is_repeat: !is_due });
            }
            Ok(())
        })?;
        let excess = by_idle_time.len().saturating_sub(MAX_WATCHES);
        if excess > 0 {
            tracing::warn!(registry = %id, excess, "cool-down: too many tags; forgetting those that were unused longest");
            pass.obsolete
                .extend(std::iter::from_fn(|| by_idle_time.pop()).take(excess).map(|(_, document)| document));
        }
        Ok(pass)
    }

    async fn check(&mut self, due: Vec<DueTag>, now_ms: u64) {
        let upstreams = &self.upstreams;
        let check = |DueTag { name: (repository, tag), upstream, is_repeat }| async move {
            let checked = check_held_tag(upstreams, &repository, &upstream, &tag).await;
            // The pacer limits the requests of an outage, and logs it.
            let failure =
                checked.err().filter(|error| !error.fault().is_outage() && !error.is_storage_failure());
            if let Some(error) = &failure {
                let reason = advice(error, upstream.credential.is_some());
                tracing::info!(%repository, %tag, reason, "cool-down: cannot compare a tag with upstream");
            }
            (is_repeat || failure.is_some()).then_some(((repository, tag), now_ms))
        };
        let attempts: Vec<_> =
            stream::iter(due).map(check).buffer_unordered(MAX_CONCURRENT_CHECKS).collect().await;
        self.attempts.extend(attempts.into_iter().flatten());
    }
}

/// Notes the image of each cached tag, and each image without a tag. After an eviction they are then fetched again,
/// instead of counting as new. Cancel safe.
pub(super) async fn hold_cached_images(store: &Store, cache: &CacheId) -> Result<()> {
    let mut images = block_in_place(|| cache.images(store))?;
    images.truncate(MAX_WATCHES);
    let note = |CachedImage { repository, digest, tags, last_use_ms }| async move {
        let Some(cool_down) = upstream_of(store, &repository)?.and_then(|upstream| upstream.cool_down) else {
            return Ok(());
        };
        let change = |watch: &mut TagWatch| {
            if watch.hold_of(cool_down).is_none() {
                (watch.hold, watch.used_ms) =
                    (Some(held_at(digest, cool_down, store.clock().now_ms())), last_use_ms);
            }
        };
        let untagged = tags.is_empty().then_some(Reference::Digest(digest));
        for reference in tags.into_iter().map(Reference::Tag).chain(untagged) {
            update_watch(store, &repository, &reference, &change).await?;
            tokio::task::consume_budget().await;
        }
        Ok(())
    };
    stream::iter(images).map(Ok).try_for_each_concurrent(BATCH_SIZE, note).await
}
