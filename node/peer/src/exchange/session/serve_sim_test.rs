//! Serving side of the simulated nodes: the decisions of `serve`, and how leaves share the links.

use std::ops::Range;
use std::time::Duration;

use super::sim_test::{Behaviour, Event, LATENCY, Micros, Sim, id};
use super::*;
use crate::exchange::codec::{HolderStatus, MAX_REQUESTERS};
use crate::exchange::serve::{BUSY_RESPONSES, was_already_sent};

/// Additional latency between regions.
const WIDE_LATENCY: Micros = 40_000;
/// Capacity of the queue of a link between regions, as the time to send it.
const WIDE_QUEUE: Micros = 50_000;
/// Leaves in flight to one node, as its TCP buffers allow, before its senders serve other nodes.
const BUFFER: u64 = 4;
pub(super) const ANSWERS: usize = 16;
const SLOT_TIMEOUT: Micros = 500_000;
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Bytes of a request, and of a header without its sets and node ids.
const REQUEST: u64 = 110;
const HEADER: u64 = 20;

/// A response that is not completely sent: first the piece list, then leaves.
#[derive(Clone, Debug)]
pub(super) struct RunningResponse {
    to: usize,
    id: FetchRequestId,
    list: bool,
    leaves: Range<u64>,
    began: Micros,
}

/// Part of a response that is sent at once. The responses of a node alternate after each part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponsePart {
    List,
    Leaf(u64),
}

impl Sim {
    pub(super) fn on_request(&mut self, from: usize, to: usize, request: FetchRequestId, part: PieceRequest) {
        let messages = &mut self.nodes[from].messages;
        messages.bytes += REQUEST;
        match part {
            PieceRequest::Status => messages.status_requests += 1,
            _ => messages.requests += 1,
        }
        match self.nodes[to].behaviour {
            Behaviour::Silent => return,
            Behaviour::CutOff(_) if self.is_cut_off(to) => {
                return self.end_request(from, request, RequestOutcome::Broken);
            }
            Behaviour::UnreachableFrom(at) if at <= self.now => {
                return self.end_request(from, request, RequestOutcome::Broken);
            }
            Behaviour::UnreachableUntil(at) if self.now < at => {
                return self.end_request(from, request, RequestOutcome::Broken);
            }
            Behaviour::Busy => {
                return self.end_request(from, request, RequestOutcome::Busy(BUSY_RETRY_DELAY));
            }
            _ => {}
        }
        let status = self.status(to);
        self.record_requester(to, from);
        if self.now < self.nodes[to].starts_at {
            self.send_header(from, request, status);
            return self.end_request(from, request, RequestOutcome::Missing);
        }
        let has = |leaf| status.leaves.as_ref().is_none_or(|leaves| leaves.has(leaf));
        let leaves = match &part {
            PieceRequest::List | PieceRequest::Status => 0..0,
            PieceRequest::Whole => 0..self.layout.leaves(),
            PieceRequest::Leaves(leaves) => {
                leaves.start..leaves.clone().find(|leaf| !has(*leaf)).unwrap_or(leaves.end)
            }
        };
        let is_missing = match &part {
            PieceRequest::Leaves(_) => leaves.is_empty(),
            PieceRequest::Whole => !leaves.clone().all(has),
            PieceRequest::List => self.nodes[to].session.as_ref().is_some_and(|session| !session.has_list),
            PieceRequest::Status => false,
        };
        if is_missing || self.nodes[to].behaviour == Behaviour::NeverSends && !leaves.is_empty() {
            self.send_header(from, request, status);
            return self.end_request(from, request, RequestOutcome::Missing);
        }
        let list = matches!(part, PieceRequest::List | PieceRequest::Whole);
        if leaves.is_empty() && !list {
            self.send_header(from, request, status);
            return self.end_request(from, request, RequestOutcome::Complete);
        }
        let is_free = self.nodes[to].running_responses < self.nodes[to].pace.max_responses();
        if self.nodes[to].running_responses >= BUSY_RESPONSES && was_already_sent(&status, &part, id(from)) {
            self.send_header(from, request, status);
            return self.end_request(from, request, RequestOutcome::AlreadySent);
        }
        if !is_free && self.nodes[to].waiting.len() >= self.nodes[to].pace.max_waiting() && !list {
            return self.end_request(from, request, RequestOutcome::Busy(BUSY_RETRY_DELAY));
        }
        leaves.clone().for_each(|leaf| _ = self.nodes[to].sent_leaves.insert(leaf));
        let response = RunningResponse { to: from, id: request, list, leaves, began: self.now };
        if is_free {
            self.begin(to, response);
        } else {
            self.nodes[to].waiting.push_back(response);
            self.plan(SLOT_TIMEOUT, Event::TurnOver { server: to, to: from, id: request });
        }
    }

    fn status(&self, node: usize) -> HolderStatus {
        let server = &self.nodes[node];
        let leaves = server.session.as_ref().map(Session::stored);
        HolderStatus {
            leaves: leaves.filter(|leaves| !leaves.is_full()).cloned(),
            sent: server.sent_leaves.clone(),
            requesters: server.requesters.iter().copied().collect(),
        }
    }

    fn record_requester(&mut self, server: usize, requester: usize) {
        let requesters = &mut self.nodes[server].requesters;
        requesters.retain(|known| *known != id(requester));
        requesters.push_back(id(requester));
        if requesters.len() > MAX_REQUESTERS {
            requesters.pop_front();
        }
    }

    fn send_header(&mut self, to: usize, request: FetchRequestId, status: HolderStatus) {
        let sets = 1 + u64::from(status.leaves.is_some());
        let names = status.requesters.len() as u64 * 10;
        self.nodes[to].messages.bytes += HEADER + sets * status.sent.blob_leaves().div_ceil(8) + names;
        self.plan(LATENCY, Event::Tell { to, event: FetchEvent::HeaderReceived(request, status) });
    }

    fn end_request(&mut self, to: usize, request: FetchRequestId, end: RequestOutcome) {
        self.nodes[to].messages.refused +=
            u64::from(matches!(end, RequestOutcome::Busy(_) | RequestOutcome::AlreadySent));
        self.plan(LATENCY, Event::Tell { to, event: FetchEvent::RequestEnded(request, end) });
    }

    /// Refuses a request as busy after it has waited too long.
    pub(super) fn on_slot_timeout(&mut self, server: usize, to: usize, request: FetchRequestId) {
        let node = &mut self.nodes[server];
        let found = node.waiting.iter().position(|response| (response.to, response.id) == (to, request));
        if let Some(response) = found.and_then(|at| node.waiting.remove(at)) {
            response.leaves.for_each(|leaf| node.sent_leaves.remove(leaf));
            self.end_request(to, request, RequestOutcome::Busy(BUSY_RETRY_DELAY));
        }
    }

    fn begin(&mut self, server: usize, mut response: RunningResponse) {
        response.began = self.now;
        let status = self.status(server);
        self.send_header(response.to, response.id, status);
        let node = &mut self.nodes[server];
        response.leaves.clone().for_each(|leaf| _ = node.sent_leaves.insert(leaf));
        node.responding.push_back(response);
        node.running_responses += 1;
        if !node.is_sending {
            self.send_next(server);
        }
    }

    /// Frees the slot of a response that ended, and starts the next one.
    fn start_next_response(&mut self, server: usize) {
        let node = &mut self.nodes[server];
        node.running_responses -= 1;
        if node.running_responses < node.pace.max_responses()
            && let Some(next) = node.waiting.pop_front()
        {
            self.begin(server, next);
        }
    }

    /// Processes the confirmation that a response has arrived completely.
    pub(super) fn on_acknowledgement(&mut self, server: usize, began: Micros) {
        let (node, now) = (&mut self.nodes[server], self.now);
        node.pace.record_response(Duration::from_micros(now - began), node.running_responses);
        self.start_next_response(server);
    }

    /// Sends one part of the next response on the free uplink.
    pub(super) fn send_next(&mut self, server: usize) {
        // Responses that start during this function are only queued.
        self.nodes[server].is_sending = true;
        let behaviour = self.nodes[server].behaviour;
        self.drop_stopped(server);
        let free_at = self.select_response(server);
        if let Some(free_at) = free_at.filter(|at| *at > self.now) {
            return self.plan(free_at - self.now, Event::SendNext(server));
        }
        while let Some(mut response) = self.nodes[server].responding.pop_front() {
            let (to, request, began) = (response.to, response.id, response.began);
            let goes_on = match behaviour {
                Behaviour::UnreachableFrom(at) if at <= self.now => {
                    self.end_request(to, request, RequestOutcome::Broken);
                    false
                }
                Behaviour::StallsAfter(after) => self.nodes[server].sent < after,
                Behaviour::CutOff(_) => !self.is_cut_off(server),
                Behaviour::Trickle => {
                    for second in 1..4 {
                        let event = FetchEvent::Progress(request, 1000);
                        self.plan(second * 1_000_000, Event::Tell { to, event });
                    }
                    false
                }
                _ => true,
            };
            if !goes_on {
                self.nodes[server].running_responses -= 1;
                continue;
            }
            let part =
                if response.list { ResponsePart::List } else { ResponsePart::Leaf(response.leaves.start) };
            response.leaves.start += u64::from(!response.list);
            response.list = false;
            let last = response.leaves.is_empty();
            if !last {
                self.nodes[server].responding.push_back(response);
            }
            return self.send(server, (to, request), part, last.then_some(began));
        }
        self.nodes[server].is_sending = false;
    }

    fn send(
        &mut self,
        server: usize,
        (to, request): (usize, FetchRequestId),
        part: ResponsePart,
        last: Option<Micros>,
    ) {
        let bytes = match part {
            ResponsePart::List => self.layout.list_bytes(),
            ResponsePart::Leaf(leaf) => self.layout.bytes(&(leaf..leaf + 1)),
        };
        let node = &mut self.nodes[server];
        node.sent += u64::from(part != ResponsePart::List);
        let is_wrong =
            matches!(node.behaviour, Behaviour::WrongEvery(every) if node.sent.is_multiple_of(every));
        let wrong = is_wrong && part != ResponsePart::List;
        let up = bytes * 1_000_000 / node.rate;
        let sent_at = self.cross(server, to, self.now + up + LATENCY, bytes);
        let receiver = &mut self.nodes[to];
        let down = bytes * 1_000_000 / receiver.rate;
        // Bytes that a slow sender has not sent yet do not block the receiver's link.
        receiver.down_free = receiver.down_free.max(self.now) + down;
        let arrives = receiver.down_free.max(sent_at) - self.now;
        self.plan(up, Event::SendNext(server));
        self.plan(arrives, Event::Arrive { to, id: request, part, wrong, last: last.is_some() });
        if let Some(began) = last {
            self.plan(arrives + LATENCY, Event::Receipt { server, began });
        }
    }

    /// Removes responses whose streams were closed, and starts waiting ones.
    fn drop_stopped(&mut self, server: usize) {
        let nodes = &self.nodes;
        let is_over = |response: &RunningResponse| !nodes[response.to].running.contains_key(&response.id);
        if !nodes[server].responding.iter().any(is_over) {
            return;
        }
        let mut answering = std::mem::take(&mut self.nodes[server].responding);
        let before = answering.len();
        answering.retain(|response| self.nodes[response.to].running.contains_key(&response.id));
        let ended = before - answering.len();
        self.nodes[server].responding = answering;
        (0..ended).for_each(|_| self.start_next_response(server));
    }

    /// Moves a response with a free path to the front. Returns the time when the path of the first one is free.
    fn select_response(&mut self, server: usize) -> Option<Micros> {
        let free_at = |response: &RunningResponse| {
            let (from, to) = (&self.nodes[server], &self.nodes[response.to]);
            let buffer = BUFFER * crate::exchange::LEAF_SIZE * 1_000_000 / to.rate;
            let near = to.down_free.saturating_sub(buffer);
            if from.region == to.region {
                near
            } else {
                let out = self.links_out.get(from.region).map_or(0, |(_, free, _)| *free);
                near.max(self.links_in[to.region].1.max(out).saturating_sub(WIDE_QUEUE))
            }
        };
        let ways = self.nodes[server].responding.iter().map(free_at).enumerate();
        let mut first = None;
        for (at, free) in ways {
            if first.is_none_or(|(_, earliest)| free < earliest) {
                first = Some((at, free));
            }
            if free <= self.now {
                break;
            }
        }
        let (at, free) = first?;
        self.nodes[server].responding.rotate_left(at);
        Some(free)
    }

    /// Returns when bytes that `server` sends at `sent_at` arrive in the region of `to`.
    fn cross(&mut self, server: usize, to: usize, sent_at: Micros, bytes: u64) -> Micros {
        let region = self.nodes[to].region;
        if self.nodes[server].region == region {
            return sent_at;
        }
        let now = self.now;
        let carry = |(rate, free, crossed): &mut (u64, Micros, u64), sent_at: Micros| {
            *crossed += bytes;
            *free = (*free).max(now) + bytes * 1_000_000 / *rate;
            sent_at.max(*free)
        };
        let from = self.nodes[server].region;
        let left_at = self.links_out.get_mut(from).map_or(sent_at, |link| carry(link, sent_at));
        carry(&mut self.links_in[region], left_at) + WIDE_LATENCY
    }
}
