//! The running requests: processes their events and results, and drops holders that fail.

use std::ops::Range;
use std::time::Duration;

use proto::identity::NodeId;

use super::holder::TARGET_REQUEST_TIME;
use super::leaf_map::KnownLeaves;
use super::{
    DropReason, FetchAction, FetchRequestId, MAX_NAMED_NODES, MIN_PROGRESS, PeerLocality, RequestOutcome,
    Session,
};
use crate::exchange::codec::{HolderStatus, PieceRequest};

/// Pause before a holder without the piece list or the whole blob is asked for it again.
const MISSING_RETRY_DELAY: Duration = Duration::from_millis(250);

/// Pause after a holder refused leaves because it prefers to send others.
const REFUSAL_RETRY_DELAY: Duration = Duration::from_millis(10);

/// A running request to a holder.
pub(super) struct FetchRequest {
    pub(super) holder: NodeId,
    pub(super) part: PieceRequest,
    /// Leaves that have not arrived yet.
    pub(super) rest: Range<u64>,
    pub(super) started: Duration,
    answered_at: Option<Duration>,
    /// Time of the last progress, and the bytes received since. Progress means at least [`MIN_PROGRESS`] bytes.
    pub(super) progress_at: Duration,
    bytes: u64,
    /// Bytes have arrived and are being stored.
    pub(super) is_storing: bool,
}

impl Session {
    pub(super) fn start_request(&mut self, holder: NodeId, part: PieceRequest) {
        let rest = match &part {
            PieceRequest::Leaves(leaves) => leaves.clone(),
            PieceRequest::Whole => 0..self.map.layout.leaves(),
            PieceRequest::List | PieceRequest::Status => 0..0,
        };
        rest.clone().for_each(|leaf| self.map.add_request(leaf));
        if let Some(holder) = self.holders.get_mut(&holder) {
            *holder.running_requests(&part) += 1;
        }
        let id = self.next_request;
        self.next_request += 1;
        let request = FetchRequest {
            holder,
            part: part.clone(),
            rest,
            started: self.now,
            answered_at: None,
            progress_at: self.now,
            bytes: 0,
            is_storing: false,
        };
        self.requests.insert(id, request);
        self.actions.push(FetchAction::Request { id, holder, part });
    }

    pub(super) fn on_header(&mut self, id: FetchRequestId, mut status: HolderStatus) -> bool {
        let Some(request) = self.requests.get_mut(&id) else { return false };
        request.progress_at = self.now;
        request.answered_at = Some(self.now);
        let (node, waited) = (request.holder, self.now.saturating_sub(request.started));
        for requester in std::mem::take(&mut status.requesters) {
            let known = self.holders.get(&requester).map(|holder| &holder.known);
            let is_fetching = requester != self.node && known != Some(&KnownLeaves::All);
            if is_fetching && self.other_fetchers.len() < MAX_NAMED_NODES {
                self.other_fetchers.insert(requester);
            }
            let is_new = known.is_none() && !self.searched_nodes.contains(&requester);
            if is_new && self.named_nodes.len() + self.searched_nodes.len() < MAX_NAMED_NODES {
                self.named_nodes.insert(requester);
            }
        }
        let Some(holder) = self.holders.get_mut(&node).filter(|holder| holder.is_active()) else {
            return false;
        };
        let is_useful = status.leaves.as_ref().is_none_or(|leaves| leaves.exceeds(self.map.stored()));
        holder.round_trip = Some(holder.round_trip.map_or(waited, |shortest| shortest.min(waited)));
        let before = holder.on_status(status, is_useful, self.now);
        self.map.update_holder(holder.locality, &before, &holder.known);
        if holder.known == KnownLeaves::All {
            self.other_fetchers.remove(&node);
        }
        before != holder.known
    }

    pub(super) fn on_list_stored(&mut self, id: FetchRequestId) -> bool {
        self.has_list = true;
        self.progress_at = self.now;
        if let Some(request) = self.requests.get_mut(&id) {
            request.is_storing = false;
            request.progress_at = self.now;
        }
        true
    }

    pub(super) fn on_slot_wait(&mut self, id: FetchRequestId) -> bool {
        if let Some(request) = self.requests.get_mut(&id) {
            request.progress_at = self.now;
            self.progress_at = self.now;
        }
        false
    }

    pub(super) fn on_progress(&mut self, id: FetchRequestId, bytes: u64) -> bool {
        if let Some(request) = self.requests.get_mut(&id) {
            request.bytes += bytes;
            if request.bytes >= MIN_PROGRESS {
                request.bytes = 0;
                request.progress_at = self.now;
                self.progress_at = self.now;
            }
        }
        false
    }

    pub(super) fn on_piece_received(&mut self, id: FetchRequestId) -> bool {
        if let Some(request) = self.requests.get_mut(&id) {
            request.is_storing = true;
        }
        false
    }

    /// `id` is `None` for a leaf that was rebuilt from a delta.
    pub(super) fn on_leaf_stored(&mut self, id: Option<FetchRequestId>, leaf: u64) -> bool {
        let has_duplicates = self.map.count_requests(leaf) > u8::from(id.is_some());
        self.map.store(leaf);
        self.progress_at = self.now;
        self.leaf_interval = (self.leaf_interval * 7 + self.now.saturating_sub(self.leaf_at)) / 8;
        self.leaf_at = self.now;
        if let Some(request) = id.and_then(|id| self.requests.get_mut(&id)) {
            request.is_storing = false;
            request.progress_at = self.now;
            request.bytes = 0;
            if let Some(holder) = self.holders.get_mut(&request.holder) {
                holder.on_leaf(self.map.layout.bytes(&(leaf..leaf + 1)), self.now);
            }
            if request.rest.contains(&leaf) {
                (request.rest.start..leaf + 1).for_each(|leaf| self.map.remove_request(leaf));
                request.rest.start = leaf + 1;
            }
        }
        if has_duplicates {
            let useless = self.requests.iter().filter(|(other, request)| {
                Some(**other) != id
                    && !request.rest.is_empty()
                    && request.rest.clone().all(|leaf| self.map.has(leaf))
            });
            self.cancel(useless.map(|(id, _)| *id).collect());
        }
        has_duplicates
    }

    fn cancel(&mut self, ids: Vec<FetchRequestId>) {
        for id in ids {
            self.remove(id);
            self.actions.push(FetchAction::CancelRequest(id));
        }
    }

    pub(super) fn on_request_ended(&mut self, id: FetchRequestId, outcome: RequestOutcome) -> bool {
        let Some(request) = self.remove(id) else { return false };
        let Some(holder) = self.holders.get_mut(&request.holder).filter(|holder| holder.is_active()) else {
            return true;
        };
        match outcome {
            RequestOutcome::Complete => {
                holder.has_copy = true;
                if let PieceRequest::Leaves(leaves) = &request.part {
                    // The time before the header is no reason to request less: it contains the round trip and the wait
                    // for a slot.
                    let answered_at = request.answered_at.unwrap_or(request.started);
                    let took = self.now.saturating_sub(answered_at);
                    let waited = answered_at.saturating_sub(request.started);
                    holder.on_completed(leaves.end - leaves.start, waited, took, &self.map.layout);
                    if holder.locality == PeerLocality::OtherRegion {
                        self.region_share.completed(leaves.end - leaves.start, took, TARGET_REQUEST_TIME);
                    }
                }
            }
            RequestOutcome::AlreadySent => {
                holder.paused_until = self.now + REFUSAL_RETRY_DELAY;
                holder.on_refusal(self.now);
            }
            RequestOutcome::Busy(after) => holder.on_busy(after, self.now),
            RequestOutcome::Missing => match request.part {
                // The holder had reported these leaves.
                PieceRequest::Leaves(leaves) if leaves.clone().any(|leaf| holder.has(leaf)) => {
                    if holder.on_failure(self.now) {
                        self.drop_holder(request.holder, DropReason::Broken);
                    }
                }
                PieceRequest::Leaves(_) => {}
                PieceRequest::Status => holder.has_copy = false,
                PieceRequest::List | PieceRequest::Whole => {
                    holder.list_missing_until = self.now + MISSING_RETRY_DELAY
                }
            },
            RequestOutcome::Broken => {
                if holder.on_failure(self.now) {
                    self.drop_holder(request.holder, DropReason::Broken);
                }
            }
            RequestOutcome::Wrong => self.drop_holder(request.holder, DropReason::Wrong),
            RequestOutcome::Refused => self.drop_holder(request.holder, DropReason::Refused),
        }
        true
    }

    pub(super) fn drop_holder(&mut self, node: NodeId, reason: DropReason) {
        let Some(holder) = self.holders.get_mut(&node).filter(|holder| holder.is_active()) else { return };
        holder.mark_dropped(reason, self.now);
        self.map.update_holder(holder.locality, &holder.known, &KnownLeaves::Nothing);
        self.last_drop_reason = Some(reason);
        let running = self.requests.iter().filter(|(_, request)| request.holder == node);
        self.cancel(running.map(|(id, _)| *id).collect());
        self.actions.push(FetchAction::DropHolder(node, reason));
    }

    fn remove(&mut self, id: FetchRequestId) -> Option<FetchRequest> {
        let request = self.requests.remove(&id)?;
        request.rest.clone().for_each(|leaf| self.map.remove_request(leaf));
        if let Some(holder) = self.holders.get_mut(&request.holder) {
            *holder.running_requests(&request.part) -= 1;
        }
        Some(request)
    }
}
