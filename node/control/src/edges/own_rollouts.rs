//! How far this edge is with the newest images of its prefetch rules.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_core::plan::rollout::fingerprint;
use parking_lot::Mutex;
use peer::exchange::{Connect, Origin};
use proto::admin::edge_report::MAX_ROLLOUTS;
use proto::admin::rollout::{Delay, RolloutCost, RolloutReport};
use proto::digest::Digest;
use store::Store;
use store::prefetch::SelectedImage;

/// The job that prefetches writes this, and the one that reports reads it. Clones share it.
#[derive(Clone, Default)]
pub struct OwnRollouts(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The newest first. `None`: the rules have not been read yet.
    images: Option<Vec<TrackedImage>>,
    unlisted_until_ms: Option<u64>,
    /// Why the last attempt has not brought a blob.
    obstacles: BTreeMap<Digest, Delay>,
    /// The keys are digests of images.
    costs: BTreeMap<Digest, RolloutCost>,
}

struct TrackedImage {
    digest: Digest,
    pushed_ms: u64,
    fingerprint: u64,
    may_fetch: bool,
    /// Sizes by digest.
    missing: BTreeMap<Digest, u64>,
}

impl OwnRollouts {
    /// Takes the selected images, each with whether it may be fetched now, and the sizes of the missing blobs.
    pub(super) fn plan(
        &self,
        store: &Store,
        mut images: Vec<(SelectedImage, bool)>,
        missing: &BTreeMap<Digest, u64>,
    ) {
        // Clients may have pulled some meanwhile.
        let before: BTreeSet<Digest> =
            self.0.lock().images.iter().flatten().flat_map(|image| image.missing.keys().copied()).collect();
        before.iter().filter(|blob| !missing.contains_key(blob)).for_each(|blob| self.arrived(store, blob));

        images.sort_by_key(|(image, may_fetch)| Reverse((image.pushed_ms, *may_fetch)));
        let mut seen = BTreeSet::new();
        let tracked = images.iter().map(|(image, may_fetch)| TrackedImage {
            digest: image.image.digest,
            pushed_ms: image.pushed_ms,
            fingerprint: fingerprint(image.blobs.keys()),
            may_fetch: *may_fetch,
            missing: image.blobs.keys().filter_map(|blob| Some((*blob, *missing.get(blob)?))).collect(),
        });
        let mut tracked = tracked.filter(|image| seen.insert(image.fingerprint));
        let listed: Vec<_> = tracked.by_ref().take(MAX_ROLLOUTS).collect();
        let mut state = self.0.lock();
        state.obstacles.retain(|blob, _| missing.contains_key(blob));
        state.costs.retain(|digest, _| listed.iter().any(|image| image.digest == *digest));
        (state.images, state.unlisted_until_ms) = (Some(listed), tracked.next().map(|image| image.pushed_ms));
    }

    /// Adds the cost of a blob to the images that lacked it.
    pub(super) fn arrived(&self, store: &Store, blob: &Digest) {
        let fetches = &store.copies().fetches;
        let cost_of = |Origin { holder, bytes, delta, .. }| {
            let cluster_bytes = if fetches.connect().is_behind_uplink(holder) { bytes } else { 0 };
            let saved_by_deltas = delta.map_or(0, |(_, rebuilt)| rebuilt.saturating_sub(bytes));
            RolloutCost { peer_bytes: bytes - cluster_bytes, cluster_bytes, saved_by_deltas }
        };
        let cost =
            fetches.origins(blob).into_iter().map(cost_of).fold(RolloutCost::default(), RolloutCost::plus);
        let State { images, costs, .. } = &mut *self.0.lock();
        for image in images.iter_mut().flatten() {
            if image.missing.remove(blob).is_some() {
                costs.entry(image.digest).and_modify(|sum| *sum = sum.plus(cost)).or_insert(cost);
            }
        }
    }

    pub(super) fn failed(&self, blob: Digest, reason: Delay) {
        self.0.lock().obstacles.insert(blob, reason);
    }

    pub(super) fn costs(&self) -> BTreeMap<Digest, RolloutCost> {
        self.0.lock().costs.clone()
    }

    pub(super) fn restore_costs(&self, costs: BTreeMap<Digest, RolloutCost>) {
        self.0.lock().costs = costs;
    }

    /// Returns the newest images, and the push time of the next one. `None`: the rules have not been read yet.
    pub(super) fn report(
        &self,
        store: &Store,
        is_over_budget: bool,
    ) -> Option<(Vec<RolloutReport>, Option<u64>)> {
        let running: BTreeMap<_, _> = store
            .copies()
            .fetches
            .progress(usize::MAX)
            .into_iter()
            .map(|fetch| (fetch.blob.digest, fetch.stored_bytes))
            .collect();
        let (state, received) = (self.0.lock(), |blob: &Digest| running.get(blob).copied().unwrap_or(0));
        let report = |image: &TrackedImage| {
            let delay = |blob: &Digest| match state.obstacles.get(blob) {
                _ if !image.may_fetch => Delay::Window,
                Some(Delay::Disk) if received(blob) == 0 => Delay::Disk,
                _ if is_over_budget => Delay::Budget,
                Some(reason) if received(blob) == 0 => *reason,
                _ => Delay::Fetching,
            };
            RolloutReport {
                fingerprint: image.fingerprint,
                missing_bytes: image
                    .missing
                    .iter()
                    .map(|(blob, size)| size.saturating_sub(received(blob)))
                    .sum(),
                delay: image.missing.keys().map(delay).max(),
                cost: state.costs.get(&image.digest).copied().unwrap_or_default(),
            }
        };
        Some((state.images.as_ref()?.iter().map(report).collect(), state.unlisted_until_ms))
    }
}
