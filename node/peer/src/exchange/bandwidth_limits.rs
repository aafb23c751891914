//! Bandwidth limits for blob transfers, by the locality of the other node, and whether blobs may be exchanged with
//! other regions.
//!
//! Applies to sent and received bytes. Time windows and monthly budgets are the caller's concern: it sets the limits
//! that apply now.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::link_speed::LinkSpeed;
use super::rate::TokenBucket;
use super::session::{MIN_PROGRESS, PeerLocality};

/// Maximum number of responses with content that are received at the same time from nodes of one locality, for all
/// fetches together. Each needs the memory of two leaves.
const MAX_CONCURRENT_RESPONSES: usize = 96;

/// Rates in bytes a second, for nodes of the same zone, the same region and other regions; `None`: unlimited.
pub type Rates = [Option<NonZeroU64>; 3];

/// Blobs that may be exchanged with other regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum CrossRegionPolicy {
    Closed,
    /// Only blobs that a client waits for. This applies to fetches; this node still sends all blobs, because it does
    /// not know whether a client waits for them.
    Awaited,
    #[default]
    Open,
}

/// Current bandwidth limits of this node.
pub struct BandwidthLimits {
    pub(super) sent: [TokenBucket; 3],
    pub(super) received: [TokenBucket; 3],
    /// Slots for responses that are received at the same time, and how many of them one node may use.
    slots: [Semaphore; 3],
    slots_per_node: [usize; 3],
    wide_area: AtomicU8,
    pub(super) speeds: [Mutex<LinkSpeed>; 3],
}

impl BandwidthLimits {
    /// `min_rates` must be the lowest rates that will ever be set. They determine how many responses can run in
    /// parallel and still make progress.
    pub fn new(min_rates: Rates) -> Arc<Self> {
        Arc::new(Self {
            sent: min_rates.map(TokenBucket::new),
            received: min_rates.map(TokenBucket::new),
            slots: min_rates.map(|rate| Semaphore::new(max_responses(MAX_CONCURRENT_RESPONSES, rate))),
            slots_per_node: min_rates.map(|rate| (max_responses(MAX_CONCURRENT_RESPONSES, rate) / 4).max(2)),
            wide_area: AtomicU8::new(CrossRegionPolicy::Open as u8),
            speeds: Default::default(),
        })
    }

    /// Replaces the limits, in both directions.
    pub fn set(&self, rates: Rates, wide_area: CrossRegionPolicy) {
        for buckets in [&self.sent, &self.received] {
            buckets.iter().zip(rates).for_each(|(bucket, rate)| bucket.set(rate));
        }
        self.wide_area.store(wide_area as u8, Ordering::Relaxed);
    }

    /// Returns how often a transfer from or to nodes of this locality had to wait for its rate.
    pub fn rate_waits(&self, locality: PeerLocality) -> u64 {
        self.sent[locality as usize].waits.get() + self.received[locality as usize].waits.get()
    }

    /// Returns the bytes a second that can be expected from nodes of this locality: the lower of the limit and the
    /// speed of earlier fetches. `None`: there is neither.
    pub fn expected_rate(&self, locality: PeerLocality) -> Option<u64> {
        let limit = self.received[locality as usize].rate().map(NonZeroU64::get);
        limit.into_iter().chain(self.speeds[locality as usize].lock().rate()).min()
    }

    /// Whether blobs may be sent to nodes of this locality. Assumes that a client waits for each blob.
    pub(super) fn may_send_to(&self, locality: PeerLocality) -> bool {
        self.may_request_from(locality, true)
    }

    /// Whether a blob may be requested from nodes of this locality. `is_awaited`: a client waits for it.
    pub(super) fn may_request_from(&self, locality: PeerLocality, is_awaited: bool) -> bool {
        let required = if is_awaited { CrossRegionPolicy::Awaited } else { CrossRegionPolicy::Open };
        locality != PeerLocality::OtherRegion || self.wide_area.load(Ordering::Relaxed) >= required as u8
    }

    /// Returns how many slots one node may use, so that an unreachable node cannot block the others.
    pub(super) fn max_slots_per_node(&self, locality: PeerLocality) -> usize {
        self.slots_per_node[locality as usize]
    }

    /// Waits for a slot, first come, first served. Cancel safe.
    pub(super) async fn acquire_slot(&self, locality: PeerLocality) -> Option<SemaphorePermit<'_>> {
        self.slots[locality as usize].acquire().await.ok()
    }
}

/// Returns how many responses can run in parallel at this rate, at most `max`. Each gets twice [`MIN_PROGRESS`] a
/// second if the rate allows, so that its holder is not dropped as silent.
pub(super) fn max_responses(max: usize, rate: Option<NonZeroU64>) -> usize {
    let supported = rate.map_or(u64::MAX, |rate| rate.get() / (2 * MIN_PROGRESS));
    max.min(usize::try_from(supported).unwrap_or(usize::MAX)).max(1)
}
