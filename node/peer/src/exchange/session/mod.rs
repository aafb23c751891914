//! State machine for fetching one blob: takes events and returns actions.
//!
//! Chooses the holders and the leaves to request from them. It has no IO, no clock (the caller passes the time since
//! the start) and no randomness except its seed, so every run can be replayed. The driver reports which leaves the sink
//! accepted.
//!
//! A fetch always ends: every wait has a limit, a holder that sends nothing can fail only a few times, and a fetch that
//! receives nothing for [`STARVATION_TIMEOUT`] fails.

mod choose;
mod delta;
mod event;
mod find;
mod holder;
mod leaf_map;
mod link_watch;
mod liveness;
mod measured_rate;
mod ranking;
mod region;
mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use proto::digest::Digest;
use proto::identity::NodeId;

use super::codec::{PieceRequest, SMALL_BLOB_SIZE};
use super::piece_layout::{LeafSet, PieceLayout};
use super::random::{Random, mix};

use choose::ENOUGH_REQUESTS;
use delta::DeltaWait;
use holder::Holder;
use leaf_map::LeafMap;
use ranking::Ranking;
use region::RegionShare;
use request::FetchRequest;

pub use event::{DropReason, ExpectedContent, FetchFailure, HolderCandidate, PeerLocality};
pub(super) use event::{FetchAction, FetchEvent, RequestOutcome};
pub use ranking::meeting_points;

/// A holder that sends less than [`MIN_PROGRESS`] bytes in this time may be dropped: see [`liveness`].
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const MIN_PROGRESS: u64 = 16 * 1024;

/// A fetch that receives nothing for this long, and three times the extra time of its links, fails.
pub(super) const STARVATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Time after which a second holder is asked for the same piece list or small blob.
const HEDGE_DELAY: Duration = Duration::from_millis(200);

/// How long a node waits for leaves that other nodes of its region should fetch from another region.
const REGION_TIMEOUT: Duration = Duration::from_secs(3);

/// Shortest and longest time between two status requests to a holder that has nothing useful yet.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Base of the pause after a failure of a holder. Doubled for each failure, so the first pause is twice as long.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Base of the time after which a dropped holder may be used again. Doubled for each drop, including the first.
const FIRST_DROP_TIME: Duration = Duration::from_secs(5);

/// Maximum number of parallel requests for leaves. Each needs the memory of about two leaves.
pub(super) const MAX_REQUESTS: usize = 32;

/// Maximum number of node ids from holders that one fetch passes on, and that it remembers as other fetchers.
const MAX_NAMED_NODES: usize = 1024;

/// Identifies a request within a session.
pub(super) type FetchRequestId = u64;

pub(super) struct Session {
    node: NodeId,
    ranking: Ranking,
    region_share: RegionShare,
    /// Node-specific random value that breaks ties between pieces and between holders.
    order: u64,
    random: Random,
    map: LeafMap,
    has_list: bool,
    /// Set until the delta has ended, if one is expected.
    delta: Option<DeltaWait>,
    holders: BTreeMap<NodeId, Holder>,
    requests: BTreeMap<FetchRequestId, FetchRequest>,
    next_request: FetchRequestId,
    readers: BTreeMap<u64, Range<u64>>,
    /// Nodes that requested this blob from a holder and are not known to have all of it.
    other_fetchers: BTreeSet<NodeId>,
    /// Time of the last progress.
    progress_at: Duration,
    /// Largest extra time of the links to the holders.
    extra_time: Duration,
    /// While the uplink is slow: the node that is known to respond over it.
    pub(super) slow_uplink: Option<NodeId>,
    /// Time of the last leaf, and the average time between two leaves.
    leaf_at: Duration,
    leaf_interval: Duration,
    /// Set once nothing arrives for [`REGION_TIMEOUT`]. Any leaf may then be requested from other regions, even outside
    /// this node's share.
    is_impatient: bool,
    is_searching: bool,
    /// A search for holders was started when none was left. The fetch fails if it finds none.
    is_last_search: bool,
    searched_at: Option<Duration>,
    /// Earliest time of the next status request.
    poll_at: Duration,
    /// Node ids that holders named: not yet passed to a search, and already passed.
    named_nodes: BTreeSet<NodeId>,
    searched_nodes: BTreeSet<NodeId>,
    last_drop_reason: Option<DropReason>,
    is_over: bool,
    /// Time of the event that is being processed, and the resulting actions.
    now: Duration,
    actions: Vec<FetchAction>,
}

impl Session {
    /// Starts a fetch by `node` of the leaves that `stored` lacks. `has_list`: the sink has the proven piece list.
    pub(super) fn new(
        digest: &Digest,
        layout: PieceLayout,
        stored: LeafSet,
        has_list: bool,
        node: NodeId,
        seed: u64,
    ) -> Self {
        Self {
            node,
            ranking: Ranking::of(digest),
            region_share: RegionShare::default(),
            order: mix(seed),
            random: Random::new(seed),
            map: LeafMap::new(layout, stored),
            has_list: has_list || !layout.has_list(),
            delta: None,
            holders: BTreeMap::new(),
            requests: BTreeMap::new(),
            next_request: 0,
            readers: BTreeMap::new(),
            other_fetchers: BTreeSet::new(),
            progress_at: Duration::ZERO,
            extra_time: Duration::ZERO,
            slow_uplink: None,
            leaf_at: Duration::ZERO,
            leaf_interval: Duration::ZERO,
            is_impatient: false,
            is_searching: false,
            is_last_search: false,
            searched_at: None,
            poll_at: Duration::ZERO,
            named_nodes: BTreeSet::new(),
            searched_nodes: BTreeSet::new(),
            last_drop_reason: None,
            is_over: false,
            now: Duration::ZERO,
            actions: Vec::new(),
        }
    }

    /// Returns the locality of a holder; another region if it is unknown.
    pub(super) fn locality(&self, holder: NodeId) -> PeerLocality {
        self.holders.get(&holder).map_or(PeerLocality::OtherRegion, |holder| holder.locality)
    }

    #[cfg(test)]
    pub(super) fn stored(&self) -> &LeafSet {
        self.map.stored()
    }

    /// Processes an event that occurred at `now` and returns the resulting actions. Returns no more actions after
    /// [`FetchAction::Done`] or [`FetchAction::Failed`].
    pub(super) fn handle(&mut self, now: Duration, event: FetchEvent) -> Vec<FetchAction> {
        if self.is_over {
            return Vec::new();
        }
        self.now = now;
        let is_thorough = matches!(event, FetchEvent::Tick | FetchEvent::HoldersFound(_));
        // Each `on_…` method returns whether the event may allow new requests.
        let should_decide = match event {
            FetchEvent::HoldersFound(candidates) => self.on_holders_found(candidates),
            FetchEvent::ListStored(id) => self.on_list_stored(id),
            // Only a new reader triggers a decision. If a reader only advances, no holder becomes free, so its new
            // position is used for the next request.
            FetchEvent::ReadersMoved(readers) => {
                let before = std::mem::replace(&mut self.readers, readers);
                self.readers.keys().any(|reader| !before.contains_key(reader))
            }
            FetchEvent::HeaderReceived(id, status) => self.on_header(id, status),
            FetchEvent::WaitedForSlot(id) => self.on_slot_wait(id),
            FetchEvent::Progress(id, bytes) => self.on_progress(id, bytes),
            FetchEvent::PieceReceived(id) => self.on_piece_received(id),
            FetchEvent::LeafStored(id, leaf) => self.on_leaf_stored(Some(id), leaf),
            FetchEvent::LeafRebuilt(leaf) => self.on_leaf_stored(None, leaf),
            FetchEvent::DeltaProgress => {
                self.progress_at = now;
                false
            }
            FetchEvent::DeltaEnded => self.on_delta_ended(),
            FetchEvent::RequestEnded(id, outcome) => self.on_request_ended(id, outcome),
            FetchEvent::Tick => {
                self.drop_silent_holders();
                true
            }
        };
        if self.map.missing() == 0 && self.has_list {
            self.end(FetchAction::Done);
        } else if should_decide {
            self.decide(is_thorough);
        }
        std::mem::take(&mut self.actions)
    }

    /// Chooses the next requests. While enough requests run, it polls, searches and checks timeouts only if
    /// `is_thorough`: after a tick or a search.
    fn decide(&mut self, is_thorough: bool) {
        if !is_thorough && self.has_list && self.requests.len() >= ENOUGH_REQUESTS && !self.is_small() {
            return self.fill();
        }
        self.is_impatient |= self.now.saturating_sub(self.progress_at) >= REGION_TIMEOUT + self.extra_time;
        self.choose_standbys();
        self.decide_on_delta();
        if self.is_small() {
            self.request_hedged(&PieceRequest::Whole);
        } else {
            self.update_share();
            if !self.has_list {
                self.request_hedged(&PieceRequest::List);
            }
            self.poll();
            if self.has_list {
                self.fill();
                self.help_slow_nodes();
            }
        }
        self.find();
        if self.is_last_search && !self.is_searching && self.count_active_holders() == 0 {
            self.end(FetchAction::Failed(FetchFailure::NoHolder { last: self.last_drop_reason }));
        } else if self.now.saturating_sub(self.progress_at) >= STARVATION_TIMEOUT + 3 * self.extra_time {
            self.end(FetchAction::Failed(FetchFailure::Starved));
        }
    }

    /// Cancels all requests, and ends the fetch with this last action.
    fn end(&mut self, result: FetchAction) {
        self.actions.extend(std::mem::take(&mut self.requests).into_keys().map(FetchAction::CancelRequest));
        self.actions.push(result);
        self.is_over = true;
    }

    /// Whether the blob is requested as a whole. After an interruption, only the missing leaves are.
    fn is_small(&self) -> bool {
        self.map.layout.size() < SMALL_BLOB_SIZE
            && self.delta.is_none()
            && (self.map.stored().is_empty()
                || self.requests.values().any(|request| request.part == PieceRequest::Whole))
    }
}

#[cfg(test)]
mod serve_sim_test;
#[cfg(test)]
mod session_test;
#[cfg(test)]
mod sim_test;
#[cfg(test)]
mod swarm_test;
