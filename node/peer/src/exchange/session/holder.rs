//! State of one holder in a fetch: its locality, its leaves, its speed, and whether it can be asked now.

use std::time::Duration;

use super::event::{DropReason, ExpectedContent, HolderCandidate, PeerLocality};
use super::leaf_map::KnownLeaves;
use super::link_watch::Liveness;
use super::measured_rate::MeasuredRate;
use super::{FIRST_DROP_TIME, FIRST_RETRY_DELAY, MAX_POLL_INTERVAL, MIN_POLL_INTERVAL, SILENCE_TIMEOUT};
use crate::exchange::codec::{HolderStatus, PieceRequest};
use crate::exchange::piece_layout::{LEAF_SIZE, LeafSet, PieceLayout};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Active,
    /// Dropped. Can be used again from this time on; `None`: never.
    Dropped(Option<Duration>),
}

pub(super) struct Holder {
    pub(super) locality: PeerLocality,
    pub(super) state: State,
    pub(super) known: KnownLeaves,
    /// The holder reported a copy, complete or partial.
    pub(super) has_copy: bool,
    /// The holder was expected to have leaves. False for a node that is only a meeting point.
    is_expected: bool,
    /// Leaves that the holder recently sent to any node.
    pub(super) sent: LeafSet,
    /// Leaves that the holder has and did not send recently.
    pub(super) unsent: LeafSet,
    /// Number of running requests for leaves, and of other requests.
    pub(super) leaf_requests: usize,
    pub(super) other_requests: usize,
    /// Gets no requests before this time.
    pub(super) paused_until: Duration,
    /// Until this time, the holder is only asked for leaves that it sent to nobody. The second value is the length of
    /// the next such period.
    unsent_only: (Duration, Duration),
    /// Not asked for the piece list or the whole blob before this time.
    pub(super) list_missing_until: Duration,
    pub(super) poll_due: Duration,
    poll_every: Duration,
    /// Shortest time from a request to its header.
    pub(super) round_trip: Option<Duration>,
    /// Number of leaves in the next request. A value above one piece permits more parallel requests.
    request_leaves: u64,
    pub(super) rate: MeasuredRate,
    pub(super) liveness: Liveness,
    /// The blob's record names it.
    pub(super) is_recorded: bool,
    /// Another holder is asked in its place, over the same slow uplink.
    pub(super) is_on_standby: bool,
    /// Bytes a second of the last complete request, including its wait for a slot. `u64::MAX` before the first.
    pub(super) speed: u64,
    /// Skipped before this time, unless it reports a new status, because it had no suitable leaves.
    pub(super) nothing_until: Duration,
    failures: u32,
    /// How often the holder was dropped since it last sent a leaf.
    times_dropped: u32,
    has_sent: bool,
}

/// Longest time between two status requests to a node that may start to fetch the same blob. Until that node starts,
/// this node also fetches that node's share of the pieces.
const MEETING_POINT_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Target duration of a request: long enough compared with a round trip, short enough to adapt.
pub(super) const TARGET_REQUEST_TIME: Duration = Duration::from_millis(150);

/// Target duration of a request within a region, where a round trip costs little and other nodes wait for the leaves.
const TARGET_REGION_REQUEST_TIME: Duration = Duration::from_millis(30);

/// Maximum number of parallel requests to one holder. Reached only with a round trip of [`LONG_ROUND_TRIP`] or more.
pub(super) const MAX_PIPELINE: usize = 8;
const LONG_ROUND_TRIP: Duration = Duration::from_millis(20);

/// Shortest and longest period in which a busy holder is only asked for leaves that it sent to nobody.
const FIRST_UNSENT_ONLY_TIME: Duration = Duration::from_millis(40);
const MAX_UNSENT_ONLY_TIME: Duration = Duration::from_millis(320);
/// Shortest pause after a holder reported that it is busy.
const MIN_BUSY_PAUSE: Duration = Duration::from_millis(50);
/// Number of failures in a row after which a holder is dropped.
const MAX_FAILURES: u32 = 3;

impl Holder {
    pub(super) fn new(candidate: &HolderCandidate, layout: &PieceLayout) -> Self {
        let is_complete = candidate.expected == ExpectedContent::Complete;
        let is_remote = candidate.locality == PeerLocality::OtherRegion;
        Self {
            locality: candidate.locality,
            state: State::Active,
            known: if is_complete { KnownLeaves::All } else { KnownLeaves::Nothing },
            has_copy: false,
            is_expected: candidate.expected != ExpectedContent::Nothing,
            sent: LeafSet::none(layout.leaves()),
            unsent: LeafSet::none(layout.leaves()),
            leaf_requests: 0,
            other_requests: 0,
            paused_until: Duration::ZERO,
            unsent_only: (Duration::ZERO, FIRST_UNSENT_ONLY_TIME),
            list_missing_until: Duration::ZERO,
            poll_due: Duration::ZERO,
            poll_every: MIN_POLL_INTERVAL,
            round_trip: None,
            request_leaves: if is_remote { 1 } else { layout.block_leaves() },
            rate: MeasuredRate::default(),
            liveness: Liveness::default(),
            is_recorded: candidate.expected == ExpectedContent::Complete,
            is_on_standby: false,
            speed: u64::MAX,
            nothing_until: Duration::ZERO,
            failures: 0,
            times_dropped: 0,
            has_sent: false,
        }
    }

    /// Number of running requests of the same kind as one for `part`.
    pub(super) fn running_requests(&mut self, part: &PieceRequest) -> &mut usize {
        if matches!(part, PieceRequest::Leaves(_)) {
            &mut self.leaf_requests
        } else {
            &mut self.other_requests
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Whether the node is only known as a meeting point and has not reported a copy.
    pub(super) fn is_meeting_point(&self) -> bool {
        !self.is_expected && !self.has_copy
    }

    /// Whether the holder can get a request now.
    pub(super) fn is_ready(&self, now: Duration) -> bool {
        self.is_active() && self.paused_until <= now && !self.is_on_standby
    }

    /// Returns the leaves that the holder would probably send now; `None`: all.
    pub(super) fn available(&self, now: Duration) -> Option<&LeafSet> {
        match &self.known {
            KnownLeaves::Some(leaves) if self.unsent_only.0 <= now => Some(leaves),
            KnownLeaves::All if self.unsent_only.0 <= now => None,
            // Empty until the holder reports its status.
            _ => Some(&self.unsent),
        }
    }

    /// Records that the busy holder refused leaves that it had already sent. These are requested later, after a longer
    /// time with each refusal. Parallel refusals count once.
    pub(super) fn on_refusal(&mut self, now: Duration) {
        if self.unsent_only.0 <= now {
            self.unsent_only = (now + self.unsent_only.1, (self.unsent_only.1 * 2).min(MAX_UNSENT_ONLY_TIME));
        }
    }

    /// Records that the holder is busy for `after`.
    pub(super) fn on_busy(&mut self, after: Duration, now: Duration) {
        self.paused_until = now + after.clamp(MIN_BUSY_PAUSE, SILENCE_TIMEOUT);
    }

    pub(super) fn has(&self, leaf: u64) -> bool {
        match &self.known {
            KnownLeaves::Nothing => false,
            KnownLeaves::Some(leaves) => leaves.has(leaf),
            KnownLeaves::All => true,
        }
    }

    /// Whether the holder is known to have any leaf, and so the piece list.
    pub(super) fn has_leaves(&self) -> bool {
        match &self.known {
            KnownLeaves::Nothing => false,
            KnownLeaves::Some(leaves) => !leaves.is_empty(),
            KnownLeaves::All => true,
        }
    }

    /// Whether the node has answered that it has no copy.
    pub(super) fn lacks_copy(&self) -> bool {
        !self.has_copy && self.known != KnownLeaves::Nothing && !self.has_leaves()
    }

    /// Returns the number of leaves in the next request.
    pub(super) fn request_leaves(&self, layout: &PieceLayout) -> u64 {
        self.request_leaves.min(layout.piece_leaves())
    }

    /// Returns how many requests may run in parallel. A second request hides the round trip. More are only used if
    /// requests cannot grow, and many only if the round trip is long.
    pub(super) fn pipeline(&self, layout: &PieceLayout) -> usize {
        let max = if self.round_trip.is_some_and(|time| time >= LONG_ROUND_TRIP) { MAX_PIPELINE } else { 4 };
        let grown = usize::try_from(self.request_leaves / layout.piece_leaves()).unwrap_or(max);
        (2 + grown).min(max)
    }

    /// Updates the holder's status. Returns its previously known leaves.
    pub(super) fn on_status(&mut self, status: HolderStatus, useful: bool, now: Duration) -> KnownLeaves {
        self.unsent = match &status.leaves {
            None => LeafSet::all(status.sent.blob_leaves()).without(&status.sent),
            Some(leaves) => leaves.without(&status.sent),
        };
        self.sent = status.sent;
        self.nothing_until = Duration::ZERO;
        let max = if self.is_meeting_point() { MEETING_POINT_POLL_INTERVAL } else { MAX_POLL_INTERVAL };
        self.poll_every = if useful { MIN_POLL_INTERVAL } else { (self.poll_every * 2).min(max) };
        self.poll_due = now + self.poll_every;
        let knows = match status.leaves {
            None => KnownLeaves::All,
            Some(leaves) => KnownLeaves::Some(leaves),
        };
        std::mem::replace(&mut self.known, knows)
    }

    /// Counts `bytes` of a received leaf.
    pub(super) fn on_leaf(&mut self, bytes: u64, now: Duration) {
        (self.failures, self.times_dropped, self.has_sent) = (0, 0, true);
        self.rate.add(bytes, now);
    }

    /// Whether the holder can be replaced by another one.
    pub(super) fn is_replaceable(&self) -> bool {
        let was_tried = self.speed < u64::MAX && self.times_dropped == 0;
        let is_idle = self.is_active() && self.leaf_requests + self.other_requests == 0;
        was_tried && is_idle && matches!(self.known, KnownLeaves::Some(_))
    }

    /// Records a complete request that waited for a slot for `waited` and then took `took`. Adapts the size of the next
    /// request.
    pub(super) fn on_completed(
        &mut self,
        leaves: u64,
        waited: Duration,
        took: Duration,
        layout: &PieceLayout,
    ) {
        let millis = u64::try_from((waited + took).as_millis()).unwrap_or(u64::MAX);
        self.speed = leaves * LEAF_SIZE * 1000 / millis.max(1);
        self.unsent_only = (Duration::ZERO, FIRST_UNSENT_ONLY_TIME);
        let is_remote = self.locality == PeerLocality::OtherRegion;
        let target = if is_remote { TARGET_REQUEST_TIME } else { TARGET_REGION_REQUEST_TIME };
        if took < target && leaves >= self.request_leaves(layout) {
            self.request_leaves = (self.request_leaves * 2).min(layout.piece_leaves() * MAX_PIPELINE as u64);
        } else if took > 4 * target {
            self.request_leaves = (self.request_leaves / 2).max(1);
        }
    }

    /// Counts a failure. Returns true if the holder must be dropped.
    pub(super) fn on_failure(&mut self, now: Duration) -> bool {
        self.failures += 1;
        self.paused_until = now + FIRST_RETRY_DELAY * (1 << self.failures.min(5));
        self.failures >= MAX_FAILURES
    }

    /// Drops the holder, for a time or for ever.
    pub(super) fn mark_dropped(&mut self, reason: DropReason, now: Duration) {
        self.times_dropped += 1;
        let is_hopeless = self.times_dropped >= MAX_FAILURES
            && !self.has_sent
            && !(self.liveness.is_behind_uplink && self.liveness.heard_at.is_some());
        let for_ever = matches!(reason, DropReason::Wrong | DropReason::Refused) || is_hopeless;
        let back = (!for_ever).then(|| now + FIRST_DROP_TIME * (1 << self.times_dropped.min(MAX_FAILURES)));
        self.state = State::Dropped(back);
    }

    /// Whether the holder has the whole blob, is in another region, and is dropped for a time.
    pub(super) fn is_dropped_source(&self) -> bool {
        matches!(self.state, State::Dropped(Some(_)))
            && self.known == KnownLeaves::All
            && self.locality == PeerLocality::OtherRegion
    }

    /// Ends the pause of a dropped holder. The drop no longer counts towards dropping it for ever.
    pub(super) fn forget_last_drop(&mut self) {
        if let State::Dropped(Some(back)) = &mut self.state {
            *back = Duration::ZERO;
            self.times_dropped = self.times_dropped.saturating_sub(1);
        }
    }

    /// Records that a search returned the dropped holder again. Returns true if it may be used again. `is_last`: no
    /// other holder is left, so the pause is skipped. The failure may have been a short network problem or a slow
    /// connection setup.
    pub(super) fn reactivate(&mut self, now: Duration, is_last: bool) -> bool {
        let may_again = |back| back <= now || is_last;
        let back = matches!(self.state, State::Dropped(Some(back)) if may_again(back));
        if back {
            self.state = State::Active;
            self.failures = 0;
            self.request_leaves = 1;
            self.poll_due = now;
            self.unsent_only = (Duration::ZERO, FIRST_UNSENT_ONLY_TIME);
        }
        back
    }
}

#[cfg(test)]
#[path = "holder_test.rs"]
mod tests;
