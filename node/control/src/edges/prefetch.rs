//! Fetches the images that prefetch rules assign to this node, before a client pulls them, and what their
//! gates read. An edge also fetches the latter for the images that it has served.
//!
//! Each node finds its rules in its own state, so no other node has to instruct it, and an edge continues after an
//! interruption. Clients have priority: while a client waits for bytes, the next fetches are delayed by up to
//! `MAX_CLIENT_WAIT`. A prefetched copy belongs to the blob cache, and the job `eviction` does not delete it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::plan::prefetch::applies_to;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use copies::holdings::held_bytes_here;
use futures::future::join_all;
use gates::scan::advisory_store::advisories_digest;
use macros::boxed;
use node_core::images::Images;
use node_core::images::served::{add_prefetched_images, find_served_images, needs_of_served_images};
use peer::exchange::PeerLocality;
use proto::admin::rollout::Delay;
use proto::digest::Digest;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use store::RegistryError;
use store::prefetch::{
    PinnedBlobs, PinnedBlobsCache, PrefetchRule, SelectedImage, add_copies, awaits_layers, rules,
    selected_images,
};

use super::own_rollouts::OwnRollouts;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time between scans of all images, even without a known change.
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(600);
/// Shortest time from one scan's start to the next, as a multiple of the scan's duration.
const IDLE_FACTOR: u32 = 10;
/// Delay before failed fetches are repeated.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Age up to which a cached image that lacks layers causes a scan after [`RETRY_DELAY`].
const MAX_LAYER_WAIT_MS: u64 = 60 * 60 * 1000;
/// Longest time to fetch in one pass, so that changed rules take effect.
const MAX_FETCH_TIME: Duration = Duration::from_secs(30);
/// Blobs fetched in parallel.
const MAX_CONCURRENT_FETCHES: usize = 4;
/// Time between checks whether clients still wait.
const CLIENT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest time to wait for clients, so that permanent load does not stop the prefetching.
const MAX_CLIENT_WAIT: Duration = Duration::from_secs(10);

pub struct Prefetch {
    node: NodeId,
    images: Images,
    pins: PinnedBlobsCache,
    rollouts: OwnRollouts,
    last: Option<LastPass>,
    /// Whether an edge has looked for the images that it served before this start.
    knows_served: bool,
}

/// Input of a scan. As long as it stays the same, so does the result.
#[derive(Default, PartialEq)]
struct PrefetchInput {
    /// Number of the newest event.
    event: u64,
    /// Version of the recalls.
    recalls: u64,
    /// Gates on findings need the current ones.
    advisories: Option<Digest>,
    /// Log index of each gate's last change. Empty on a node that keeps nothing for them.
    gates: Vec<u64>,
    /// Changes when an edge serves another image.
    served: u64,
    /// Changes when a copy is deleted for room or found damaged.
    lost_copies: u64,
    /// While a window is closed: changes when clients have fetched blobs.
    fetched: Option<[u64; 3]>,
    /// Active rules for this node, each with whether it allows fetches now.
    rules: Vec<(PrefetchRule, bool)>,
}

/// Result of the last scan of all images.
struct LastPass {
    /// Input of the scan.
    input: PrefetchInput,
    started: Instant,
    duration: Duration,
    /// Time at which failed fetches are repeated.
    retry_at: Option<Instant>,
}

/// Blobs that this node should have.
struct PendingCopies {
    blobs: BTreeMap<Digest, BlobCopy>,
    /// Blobs that may be fetched now.
    allowed_now: Vec<BlobCopy>,
    /// Whether a cache is still fetching further blobs.
    awaits_layers: bool,
    /// Each with whether it may be fetched now.
    images: Vec<(SelectedImage, bool)>,
}

impl PeriodicTask for Prefetch {
    const NAME: &'static str = "prefetch";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    /// Cancel-safe: the received part of a blob stays.
    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        if self.images.store().edge().is_some() && !self.knows_served {
            find_served_images(&self.images).await?;
            self.knows_served = true;
        }
        let input = self.input()?;
        let is_due = self.last.as_ref().is_none_or(|last| {
            let since = last.started.elapsed();
            let is_retry = last.retry_at.is_some_and(|retry_at| retry_at <= Instant::now());
            (last.input != input || is_retry || since >= MAX_SCAN_INTERVAL)
                && since >= last.duration * IDLE_FACTOR
        });
        if !is_due {
            return Ok(());
        }
        let started = Instant::now();
        let mut pending = self.pending_copies(input.rules.clone()).await?;
        let missing = self.missing_copies(&pending).await?;
        self.rollouts.plan(self.images.store(), std::mem::take(&mut pending.images), &missing);
        let duration = started.elapsed();
        let awaits_layers = pending.awaits_layers;
        let is_complete = self.fetch(pending, missing, started).await? && !awaits_layers;
        let retry_at = (!is_complete).then(|| Instant::now() + RETRY_DELAY);
        self.last = Some(LastPass { input, started, duration, retry_at });
        Ok(())
    }
}

impl Prefetch {
    pub fn new(node: NodeId, images: Images, pins: PinnedBlobsCache, rollouts: OwnRollouts) -> Self {
        Self { node, images, pins, rollouts, last: None, knows_served: false }
    }

    fn input(&self) -> Result<PrefetchInput, RegistryError> {
        let reader = self.images.store().metadata().read_local()?;
        let Some(record) = state::node::node(&reader, self.node)? else {
            return Ok(PrefetchInput::default());
        };
        let now_ms = self.images.store().clock().now_ms();
        let is_own = |rule: &PrefetchRule| {
            rule.prefetch.is_active(now_ms) && applies_to(&rule.images, &rule.prefetch, self.node, &record)
        };
        let rules = rules(&reader)?.into_iter().filter(is_own).map(|rule| {
            let may_fetch = rule.prefetch.may_fetch(now_ms);
            (rule, may_fetch)
        });
        let disk = self.images.store().blobs().metrics();
        let (rules, fetches): (Vec<_>, _) = (rules.collect(), &self.images.store().copies().fetches);
        let is_waiting = rules.iter().any(|(_, may_fetch)| !may_fetch) && fetches.progress(1).is_empty();
        let (served, mut gates) = (self.images.served().version(), Vec::new());
        if served > 0 || !rules.is_empty() {
            for registry in state::document::registries(&reader)? {
                let all =
                    state::document::documents(&reader, &registry, RegistryDocument::Gate, None, usize::MAX)?;
                gates.extend(all.items.into_iter().map(|(_, gate)| gate.changed_index));
            }
        }
        Ok(PrefetchInput {
            gates,
            event: state::event::newest_number(&reader)?,
            recalls: state::document::settings_version(&reader)?,
            advisories: advisories_digest(self.images.store())?,
            served,
            lost_copies: disk.evicted_copies.get() + disk.damaged_copies.get(),
            fetched: is_waiting.then(|| PeerLocality::ALL.map(|locality| fetches.received_bytes(locality))),
            rules,
        })
    }

    async fn pending_copies(&self, rules: Vec<(PrefetchRule, bool)>) -> Result<PendingCopies, RegistryError> {
        let (reader, images) = (self.images.store().metadata().read_local()?, self.images.clone());
        let list = move || {
            let mut blobs = needs_of_served_images(&images)?;
            let (mut allowed_now, mut selected) = (blobs.clone(), Vec::new());
            let (since_ms, mut is_waiting) =
                (images.store().clock().now_ms().saturating_sub(MAX_LAYER_WAIT_MS), false);
            for (rule, may_fetch) in &rules {
                is_waiting = is_waiting || awaits_layers(&reader, &rule.images, since_ms)?;
                if images.store().edge().is_some() {
                    add_prefetched_images(&images, &rule.images)?;
                }
                let mut wanted = BTreeMap::new();
                for image in selected_images(&reader, images.store().recalls(), &rule.images)? {
                    wanted.extend(&image.blobs);
                    let repository = &image.image.repository;
                    let needs = gates::needs(images.store(), repository, &image.image.digest)?;
                    add_copies(&reader, needs.blobs(&reader, repository)?, &mut wanted)?;
                    selected.push((image, *may_fetch));
                }
                if *may_fetch {
                    allowed_now.extend(&wanted);
                }
                blobs.append(&mut wanted);
            }
            let allowed_now = allowed_now.into_values().collect();
            Ok::<_, RegistryError>(PendingCopies {
                blobs,
                allowed_now,
                awaits_layers: is_waiting,
                images: selected,
            })
        };
        tokio::task::spawn_blocking(list).await.map_err(|_| RegistryError::Unexpected)?
    }

    /// Returns the blobs that have no file on this node, with their sizes.
    async fn missing_copies(&self, pending: &PendingCopies) -> Result<BTreeMap<Digest, u64>, RegistryError> {
        let wanted: Vec<_> = pending.blobs.values().map(|copy| (copy.digest, copy.generation)).collect();
        let existing = self.images.store().blobs().existing_copies(&wanted).await?;
        let absent =
            pending.blobs.values().filter(|copy| !existing.contains(&(copy.digest, copy.generation)));
        Ok(absent.map(|copy| (copy.digest, copy.size)).collect())
    }

    /// Fetches missing blobs. Returns false if some of them have to be tried again.
    async fn fetch(
        &self,
        pending: PendingCopies,
        mut missing: BTreeMap<Digest, u64>,
        started: Instant,
    ) -> Result<bool, RegistryError> {
        let sum = |sizes: &mut dyn Iterator<Item = u64>| sizes.fold(0, u64::saturating_add);
        let digests = Arc::new(pending.blobs.keys().copied().collect());
        let bytes = sum(&mut pending.blobs.values().map(|copy| copy.size));
        let mut pinned = PinnedBlobs { digests, bytes, missing_bytes: sum(&mut missing.values().copied()) };
        self.pins.set(pinned.clone());
        let mut remaining: Vec<&BlobCopy> =
            pending.allowed_now.iter().filter(|copy| missing.contains_key(&copy.digest)).collect();
        // Begins with another blob each time, because fetches that fail slowly could use up the whole time.
        let first = usize::try_from(self.images.store().clock().now_ms())
            .unwrap_or_default()
            .checked_rem(remaining.len());
        remaining.rotate_left(first.unwrap_or_default());
        while !remaining.is_empty() && started.elapsed() < MAX_FETCH_TIME {
            self.wait_for_clients().await;
            let batch = self.take_fitting(&mut remaining).await?;
            if batch.is_empty() {
                tracing::warn!(blobs = remaining.len(), "not enough disk space to prefetch more blobs");
                remaining.iter().for_each(|copy| self.rollouts.failed(copy.digest, Delay::Disk));
                break;
            }
            let fetches = batch.iter().map(|copy| self.images.store().copies().fetch(copy, Bytes::new()));
            for (copy, result) in batch.iter().zip(join_all(fetches).await) {
                match result {
                    Ok(()) => {
                        missing.remove(&copy.digest);
                        self.rollouts.arrived(self.images.store(), &copy.digest);
                    }
                    Err(error) => {
                        tracing::warn!(digest = %copy.digest, reason = %error_chain(&error), "cannot prefetch a blob");
                        self.rollouts.failed(copy.digest, Delay::Failure);
                    }
                }
            }
            pinned.missing_bytes = sum(&mut missing.values().copied());
            self.pins.set(pinned.clone());
        }
        Ok(!pending.allowed_now.iter().any(|copy| missing.contains_key(&copy.digest)))
    }

    /// Takes the next few blobs that fit on the disk together and leave the headroom for pushes.
    async fn take_fitting<'a>(
        &self,
        remaining: &mut Vec<&'a BlobCopy>,
    ) -> Result<Vec<&'a BlobCopy>, RegistryError> {
        let space = self.images.store().blobs().volume_space().await?;
        let (mut free, mut batch) = (space.free.saturating_sub(space.headroom()), Vec::new());
        let mut index = 0;
        while index < remaining.len() && batch.len() < MAX_CONCURRENT_FETCHES {
            let copy = remaining[index];
            // The part that was received before already has its space.
            let missing_bytes = copy.size - held_bytes_here(self.images.store().blobs(), copy).await;
            if missing_bytes <= free {
                free -= missing_bytes;
                batch.push(remaining.remove(index));
            } else {
                index += 1;
            }
        }
        Ok(batch)
    }

    /// Waits while clients of this node wait for bytes, up to a limit.
    async fn wait_for_clients(&self) {
        let started = Instant::now();
        while self.images.store().copies().fetches.has_readers() && started.elapsed() < MAX_CLIENT_WAIT {
            tokio::time::sleep(CLIENT_POLL_INTERVAL).await;
        }
    }
}
