//! Chooses holders for requests: one or two for a piece list or small blob, many for leaves.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::time::Duration;

use proto::identity::NodeId;

use super::holder::Holder;
use super::leaf_map::KnownLeaves;
use super::region::is_first_choice;
use super::request::FetchRequest;
use super::{HEDGE_DELAY, MAX_REQUESTS, PeerLocality, Session};
use crate::exchange::codec::PieceRequest;
use crate::exchange::piece_layout::LeafSet;
use crate::exchange::random::mix;

/// Number of leaves ahead of a reader that are requested before rarer ones, while other nodes fetch the blob too.
const READ_AHEAD_LEAVES: u64 = 8;
/// Replaces [`READ_AHEAD_LEAVES`] while no other node fetches the blob. Larger than what one holder sends at a time, so
/// that the leaves arrive in order.
const SOLE_READ_AHEAD_LEAVES: u64 = 256;

/// While other nodes fetch the blob too, only one in this many running requests may serve readers. Otherwise the first
/// holder would send the start of a blob to every node, instead of sending each leaf once.
const READER_REQUEST_SHARE: usize = 4;

/// Time between two status requests to any holders: while few requests for leaves run, and while enough do. Response
/// headers contain the same status, so a busy fetch needs few status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_UPLINK_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Number of requests for leaves that counts as enough.
pub(super) const ENOUGH_REQUESTS: usize = 8;
/// After a pause, the status requests of at most this much time are sent at once.
const POLL_CREDIT: Duration = Duration::from_millis(50);

/// Maximum number of parallel requests for leaves if every holder is in this region: enough to fill a link, but few
/// enough that the leaves soon arrive and can be passed on. On a slow link the limit is the number of leaves that
/// arrive in [`REQUEST_HORIZON`], but at least [`MIN_REGION_REQUESTS`].
const REGION_REQUESTS: usize = 16;
const MIN_REGION_REQUESTS: usize = 9;
const REQUEST_HORIZON: Duration = Duration::from_secs(1);

/// Maximum number of pieces that are compared to find the rarest.
const MAX_COMPARED_PIECES: usize = 64;

/// When all missing leaves are requested: time without progress after which a request's leaves are requested a second
/// time.
const STALL_TIME: Duration = Duration::from_millis(250);

/// How long a holder without suitable leaves is skipped, unless it reports a new status.
const NOTHING_RETRY_DELAY: Duration = Duration::from_millis(20);

impl Session {
    /// Asks the nearest holder, and a second one if the first takes longer than [`HEDGE_DELAY`].
    pub(super) fn request_hedged(&mut self, part: &PieceRequest) {
        let running = self.requests.values().filter(|request| request.part == *part);
        let due: Vec<_> = running.map(|request| self.hedge_time(request)).collect();
        match due.as_slice() {
            [] => {}
            [first] if *first <= self.now => {}
            _ => return,
        }
        let candidates = self.holders.iter().filter(|(_, holder)| {
            self.may_request(holder)
                && holder.other_requests == 0
                && holder.list_missing_until <= self.now
                && !holder.is_meeting_point()
        });
        let order = self.order;
        let best = candidates.min_by_key(|(node, holder)| {
            (
                // Otherwise neighbours that all wait for the list could ask each other in turn for ever.
                *part == PieceRequest::List && !holder.has_leaves(),
                holder.locality,
                holder.known != KnownLeaves::All,
                holder.list_missing_until,
                mix(order ^ node.get()),
            )
        });
        if let Some(node) = best.map(|(node, _)| *node) {
            self.start_request(node, part.clone());
        }
    }

    /// Over an uplink, a second response would only slow down the first. So there the holder must be silent.
    fn hedge_time(&self, request: &FetchRequest) -> Duration {
        match self
            .holders
            .get(&request.holder)
            .map(|holder| &holder.liveness)
            .filter(|link| link.is_behind_uplink)
        {
            Some(link) => {
                request.progress_at.max(link.heard_at.unwrap_or_default())
                    + self.stall_allowance(link.extra_time)
            }
            None => request.started + HEDGE_DELAY,
        }
    }

    /// Requests the status of holders with incomplete or unknown content: new holders at once, the others in turn.
    pub(super) fn poll(&mut self) {
        let holders_to_poll = self.holders.iter().filter(|(_, holder)| {
            self.may_request(holder)
                && holder.known != KnownLeaves::All
                && holder.poll_due <= self.now
                && holder.leaf_requests + holder.other_requests == 0
        });
        let mut holders_to_poll: Vec<_> = holders_to_poll
            .map(|(node, holder)| (holder.known != KnownLeaves::Nothing, holder.poll_due, *node))
            .collect();
        holders_to_poll.sort_unstable();
        let interval = if self.count_leaf_requests() >= ENOUGH_REQUESTS {
            BUSY_POLL_INTERVAL
        } else {
            // On a slow link, holders have little news before the next leaf arrives.
            (self.leaf_interval / 2).clamp(POLL_INTERVAL, BUSY_POLL_INTERVAL)
        };
        // Status requests must not fill a slow uplink.
        let leaf_time = self.leaf_interval.max(self.now.saturating_sub(self.leaf_at));
        let interval = if self.has_uplink() {
            (leaf_time / 4).clamp(interval, MAX_UPLINK_POLL_INTERVAL)
        } else {
            interval
        };
        for (has_leaves, _, node) in holders_to_poll {
            if has_leaves {
                if self.poll_at > self.now {
                    break;
                }
                self.poll_at = self.poll_at.max(self.now.saturating_sub(POLL_CREDIT)) + interval;
            }
            self.start_request(node, PieceRequest::Status);
        }
    }

    pub(super) fn count_leaf_requests(&self) -> usize {
        self.requests.values().filter(|request| matches!(request.part, PieceRequest::Leaves(_))).count()
    }

    /// Sends requests for leaves while holders and limits permit. Holders with the fewest running requests come first,
    /// then the nearest, then those whose last request was the fastest, because slow ones are busy.
    pub(super) fn fill(&mut self) {
        let layout = self.map.layout;
        let mut running = self.count_leaf_requests();
        let is_over =
            self.map.is_endgame() && !self.requests.values().any(|request| self.is_requested_once(request));
        let is_near = |holder: &Holder| holder.locality != PeerLocality::OtherRegion || !holder.is_active();
        let arriving = REQUEST_HORIZON.as_millis() / self.leaf_interval.as_millis().max(1);
        let max = if self.holders.values().all(is_near) {
            usize::try_from(arriving).unwrap_or(REGION_REQUESTS).clamp(MIN_REGION_REQUESTS, REGION_REQUESTS)
        } else {
            MAX_REQUESTS
        };
        if running >= max || is_over {
            return;
        }
        let order = self.random.next();
        let has_room = |holder: &Holder| {
            self.may_request(holder)
                && !self.is_held_back(holder)
                && holder.leaf_requests < holder.pipeline(&layout)
        };
        let ready =
            self.holders.iter().filter(|(_, holder)| has_room(holder) && holder.nothing_until <= self.now);
        let rank = |node: NodeId, holder: &Holder, requests| {
            Reverse((requests, holder.locality, Reverse(holder.speed), mix(order ^ node.get()), node))
        };
        let mut ready: BinaryHeap<_> =
            ready.map(|(node, holder)| rank(*node, holder, holder.leaf_requests)).collect();
        let mut remote_requests = [false, true].map(|has_all| self.count_remote_requests(has_all));
        while running < max
            && let Some(Reverse((.., node))) = ready.pop()
        {
            let Some(holder) = self.holders.get(&node) else { continue };
            let is_remote = holder.locality == PeerLocality::OtherRegion;
            let has_all = holder.known == KnownLeaves::All;
            let remote_requests = &mut remote_requests[usize::from(has_all)];
            if is_remote && !self.region_share.has_room(*remote_requests, has_all) {
                continue;
            }
            let Some(leaves) = self.pick(node, holder) else {
                if let Some(holder) = self.holders.get_mut(&node) {
                    holder.nothing_until = self.now + NOTHING_RETRY_DELAY;
                }
                continue;
            };
            let requests = holder.leaf_requests + 1;
            if requests < holder.pipeline(&layout) {
                ready.push(rank(node, holder, requests));
            }
            running += 1;
            *remote_requests += usize::from(is_remote);
            self.start_request(node, PieceRequest::Leaves(leaves));
        }
    }

    /// Whether no other request contains the next leaf of this one.
    fn is_requested_once(&self, request: &FetchRequest) -> bool {
        !request.rest.is_empty() && self.map.count_requests(request.rest.start) == 1
    }

    fn pick(&self, node: NodeId, holder: &Holder) -> Option<Range<u64>> {
        if self.map.is_endgame() {
            return self.pick_again(node, holder);
        }
        let (layout, available) = (&self.map.layout, holder.available(self.now));
        let is_available = |leaf| available.is_none_or(|leaves| leaves.has(leaf));
        let fits = |leaf| self.map.is_open(leaf) && is_available(leaf) && self.may_come_from(holder, leaf);
        let first = self.pick_first(node, holder, &fits)?;
        // Leaves that the holder already sent are requested separately from those that it has not sent yet.
        let was_sent = holder.sent.has(first);
        let fits_run = |leaf| fits(leaf) && holder.sent.has(leaf) == was_sent;
        Some(self.map.run(first, holder.request_leaves(layout), fits_run))
    }

    /// Returns the first leaf of a request. Complete holders in other regions divide the pieces between them.
    fn pick_first(&self, node: NodeId, holder: &Holder, fits: &impl Fn(u64) -> bool) -> Option<u64> {
        let layout = &self.map.layout;
        let is_preferred = |holders: &[NodeId], leaf| {
            fits(leaf) && is_first_choice(holders, node, layout.size(), layout.piece_of(leaf))
        };
        let all = self.remote_holders(holder);
        let is_ready = |node: &NodeId| self.holders.get(node).is_some_and(|holder| holder.is_ready(self.now));
        let ready: Vec<NodeId> = all.iter().copied().filter(is_ready).collect();
        let pick_rarest = |holders| self.pick_rarest(holder, &|leaf| is_preferred(holders, leaf));
        // A busy holder probably sends its pieces to the other fetchers. They would leave its region twice, so they are
        // requested elsewhere only if a reader needs them or nothing else is left.
        let spares_busy_holders = !self.other_fetchers.is_empty() && ready.len() < all.len();
        self.pick_for_reader(&|leaf| is_preferred(&ready, leaf))
            .or_else(|| if spares_busy_holders { pick_rarest(&all) } else { None })
            .or_else(|| pick_rarest(&ready))
    }

    /// Among the leaves that `fits` accepts, returns the nearest to any reader's position. So no reader has to wait
    /// until another reader has all its leaves.
    fn pick_for_reader(&self, fits: &impl Fn(u64) -> bool) -> Option<u64> {
        let is_sole = self.other_fetchers.is_empty();
        let max_ahead = if is_sole { SOLE_READ_AHEAD_LEAVES } else { READ_AHEAD_LEAVES };
        let leaf = (0..max_ahead).find_map(|ahead| {
            let mut leaves = self.readers.values().map(|needed| (needed.start + ahead, needed.end));
            leaves.find(|(leaf, end)| leaf < end && fits(*leaf)).map(|(leaf, _)| leaf)
        })?;
        if is_sole {
            return Some(leaf);
        }
        let is_for_reader = |request: &FetchRequest| {
            let leaf = request.rest.start;
            self.readers.values().any(|needed| needed.contains(&leaf) && leaf - needed.start < max_ahead)
        };
        let running = self.requests.values().filter(|request| is_for_reader(request)).count();
        (running <= self.requests.len() / READER_REQUEST_SHARE).then_some(leaf)
    }

    /// Returns a leaf of the rarest piece. If the holder already sent the leaf to another node, that node counts as one
    /// more holder. Prefers whole blocks.
    fn pick_rarest(&self, holder: &Holder, fits: &impl Fn(u64) -> bool) -> Option<u64> {
        let available = holder.available(self.now);
        let in_open_block = self.pick_rarest_of(self.map.layout.block_leaves(), holder, available, fits);
        in_open_block.or_else(|| self.pick_rarest_of(1, holder, available, fits))
    }

    /// Like [`Session::pick_rarest`], among open blocks of `block` leaves.
    fn pick_rarest_of(
        &self,
        block: u64,
        holder: &Holder,
        leaves: Option<&LeafSet>,
        fits: &impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let from = mix(self.order ^ self.next_request);
        let mut rarest: Option<((u64, u64), u64)> = None;
        let mut compared = 0;
        self.map.open_in_pieces(block, (leaves, &holder.unsent), from, |leaf| {
            if !fits(leaf) {
                return true;
            }
            compared += 1;
            let holders = self.map.holders(leaf) + u64::from(!holder.unsent.has(leaf));
            let rank = (holders, mix(self.order ^ self.map.layout.piece_of(leaf)));
            if rarest.is_none_or(|(best, _)| rank < best) {
                rarest = Some((rank, leaf));
            }
            compared < MAX_COMPARED_PIECES
        });
        rarest.map(|(_, leaf)| leaf)
    }

    /// Used when all missing leaves are requested: chooses leaves of a slow request to request them a second time, only
    /// within the region.
    fn pick_again(&self, node: NodeId, holder: &Holder) -> Option<Range<u64>> {
        if holder.locality == PeerLocality::OtherRegion || holder.liveness.is_behind_uplink {
            return None;
        }
        let rate =
            |node: &NodeId| self.holders.get(node).and_then(|holder| holder.rate.get()).unwrap_or_default();
        let fits = |leaf| !self.map.has(leaf) && self.map.count_requests(leaf) == 1 && holder.has(leaf);
        let slow = self.requests.values().filter(|request| {
            request.holder != node
                && !request.rest.is_empty()
                && fits(request.rest.start)
                && (self.now.saturating_sub(request.progress_at) >= STALL_TIME
                    || rate(&request.holder) * 2 < rate(&node))
        });
        let slowest = slow.min_by_key(|request| (rate(&request.holder), request.progress_at))?;
        let run = self.map.run(slowest.rest.start, holder.request_leaves(&self.map.layout), fits);
        Some(run.start..run.end.min(slowest.rest.end))
    }

    fn may_come_from(&self, holder: &Holder, leaf: u64) -> bool {
        if holder.locality != PeerLocality::OtherRegion {
            return true;
        }
        self.is_own_piece(self.map.layout.piece_of(leaf)) && (self.map.near(leaf) == 0 || self.is_impatient)
    }
}
