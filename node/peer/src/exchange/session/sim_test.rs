//! A small deterministic network for tests of sessions. Its nodes have links with a rate and a latency, and serve their
//! leaves, some of them badly.
//!
//! The responses of a node share its uplink leaf by leaf, and queue for the receiver's downlink. Leaves to another
//! region wait at the sender while the link into that region is busy. Time is simulated, so a run depends only on its
//! seed. `serve_sim_test` implements the serving side.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use proto::identity::NodeId;

use super::serve_sim_test::{ANSWERS, ResponsePart, RunningResponse};
use super::*;
use crate::exchange::piece_layout::LEAF_SIZE;
use crate::exchange::serve::ResponsePace;

/// Simulated time in microseconds.
pub(super) type Micros = u64;

pub(super) const LATENCY: Micros = 500;
/// Number of meeting points in each region.
const MEETING: usize = 4;
const TICK: Micros = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Honest,
    /// Sends every n-th leaf wrong.
    WrongEvery(u64),
    /// Stops sending after this many leaves.
    StallsAfter(u64),
    /// Never responds.
    Silent,
    /// Is unreachable from this time on.
    UnreachableFrom(Micros),
    /// Loses its link for 2.5 s, periodically with this interval.
    CutOff(Micros),
    /// Is unreachable until this time.
    UnreachableUntil(Micros),
    /// Reports all leaves, but never sends one.
    NeverSends,
    /// Sends 1 KB a second.
    Trickle,
    Busy,
}

pub(super) struct SimNode {
    pub(super) behaviour: Behaviour,
    pub(super) locality: PeerLocality,
    /// Nodes of different regions always count as far away, whatever the field above says.
    pub(super) region: usize,
    /// Start of the node's fetch.
    pub(super) starts_at: Micros,
    /// Rate of the link in bytes a second.
    pub(super) rate: u64,
    pub(super) session: Option<Session>,
    pub(super) result: Option<(Micros, Result<(), FetchFailure>)>,
    pub(super) dropped: BTreeMap<NodeId, DropReason>,
    /// Leaves that arrived although the node already had them.
    pub(super) duplicates: u64,
    pub(super) sent: u64,
    /// Cost of the session's messages.
    pub(super) messages: MessageStats,
    /// Leaves that the node's client still has to read.
    reading: Range<u64>,
    /// When the client last read a leaf, and its longest wait for the next one.
    read_at: Micros,
    pub(super) longest_wait: Micros,
    pub(super) running: BTreeMap<FetchRequestId, (usize, PieceRequest)>,
    pub(super) responding: VecDeque<RunningResponse>,
    pub(super) waiting: VecDeque<RunningResponse>,
    /// Running responses, until they are confirmed.
    pub(super) running_responses: usize,
    pub(super) pace: ResponsePace,
    pub(super) is_sending: bool,
    pub(super) down_free: Micros,
    pub(super) sent_leaves: LeafSet,
    pub(super) requesters: VecDeque<NodeId>,
}

/// Number and size of the messages of a fetch, without its leaves.
#[derive(Clone, Copy, Default)]
pub(super) struct MessageStats {
    /// Status requests.
    pub(super) status_requests: u64,
    /// Requests for leaves and lists, and how many of them a busy holder refused.
    pub(super) requests: u64,
    pub(super) refused: u64,
    /// Bytes of requests and response headers.
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) enum Event {
    Request { from: usize, to: usize, id: FetchRequestId, part: PieceRequest },
    SendNext(usize),
    Receipt { server: usize, began: Micros },
    TurnOver { server: usize, to: usize, id: FetchRequestId },
    Arrive { to: usize, id: FetchRequestId, part: ResponsePart, wrong: bool, last: bool },
    Tell { to: usize, event: FetchEvent },
    Tick(usize),
}

pub(super) struct Sim {
    digest: Digest,
    pub(super) layout: PieceLayout,
    pub(super) now: Micros,
    pub(super) nodes: Vec<SimNode>,
    /// Holders that a search always finds. Others are only found when a holder names them.
    pub(super) tracked: Vec<usize>,
    /// Link into each region: bytes a second, the time when it is free again, and the bytes sent so far.
    pub(super) links_in: Vec<(u64, Micros, u64)>,
    /// Link out of each region, with the same values; empty if unlimited.
    pub(super) links_out: Vec<(u64, Micros, u64)>,
    /// Meeting points of each region.
    meeting: BTreeMap<usize, Vec<NodeId>>,
    /// Number of fetches that have not ended.
    running: usize,
    /// Times of the events, their order of creation, and their positions in `events`.
    queue: BinaryHeap<Reverse<(Micros, u64, usize)>>,
    planned: u64,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
}

pub(super) fn id(index: usize) -> NodeId {
    NodeId::new(index as u64 + 1).expect("not zero")
}

fn index(node: NodeId) -> usize {
    usize::try_from(node.get() - 1).expect("few nodes")
}

impl Sim {
    pub(super) fn new(size: u64) -> Self {
        Self {
            digest: Digest::of(proto::digest::Algorithm::Sha256, &size.to_be_bytes()),
            layout: PieceLayout::of(size),
            now: 0,
            nodes: Vec::new(),
            tracked: Vec::new(),
            links_in: Vec::new(),
            links_out: Vec::new(),
            meeting: BTreeMap::new(),
            running: 0,
            queue: BinaryHeap::new(),
            planned: 0,
            events: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Adds a node that has the blob.
    pub(super) fn add_holder(&mut self, behaviour: Behaviour, locality: PeerLocality, rate: u64) -> usize {
        self.tracked.push(self.nodes.len());
        self.add_node(behaviour, locality, rate, None)
    }

    /// Adds a node that fetches the blob from the current time on.
    pub(super) fn add_fetcher(&mut self, rate: u64, seed: u64) -> usize {
        self.add_fetcher_in(0, 0, rate, seed)
    }

    /// Adds a node of `region` that starts to fetch the blob at `starts_at`.
    pub(super) fn add_fetcher_in(&mut self, region: usize, starts_at: Micros, rate: u64, seed: u64) -> usize {
        let none = LeafSet::none(self.layout.leaves());
        let session = Session::new(&self.digest, self.layout, none, false, id(self.nodes.len()), seed);
        let node = self.add_node(Behaviour::Honest, PeerLocality::Region, rate, Some(session));
        (self.nodes[node].region, self.nodes[node].starts_at) = (region, starts_at);
        let meeting = self.meeting.entry(region).or_default();
        meeting.push(id(node));
        *meeting = meeting_points(&self.digest, meeting, MEETING);
        self.running += 1;
        self.plan(starts_at, Event::Tick(node));
        node
    }

    fn add_node(
        &mut self,
        behaviour: Behaviour,
        locality: PeerLocality,
        rate: u64,
        session: Option<Session>,
    ) -> usize {
        self.nodes.push(SimNode {
            behaviour,
            locality,
            region: 0,
            starts_at: 0,
            rate,
            session,
            result: None,
            dropped: BTreeMap::new(),
            duplicates: 0,
            sent: 0,
            messages: MessageStats::default(),
            reading: 0..0,
            read_at: 0,
            longest_wait: 0,
            running: BTreeMap::new(),
            responding: VecDeque::new(),
            waiting: VecDeque::new(),
            running_responses: 0,
            pace: ResponsePace::new(ANSWERS),
            is_sending: false,
            down_free: 0,
            sent_leaves: LeafSet::none(self.layout.leaves()),
            requesters: VecDeque::new(),
        });
        self.nodes.len() - 1
    }

    /// Runs until all fetches have ended. Panics if one takes more than an hour of simulated time.
    pub(super) fn run(&mut self) {
        while self.running > 0 {
            let Reverse((at, _, place)) = self.queue.pop().expect("a fetch without an end has a next tick");
            self.now = at;
            assert!(at < 3_600_000_000, "a fetch does not end");
            self.free.push(place);
            let event = self.events[place].take().expect("each event happens once");
            self.process(event);
        }
    }

    pub(super) fn plan(&mut self, after: Micros, event: Event) {
        let place = self.free.pop().unwrap_or(self.events.len());
        if place == self.events.len() {
            self.events.push(None);
        }
        self.events[place] = Some(event);
        self.queue.push(Reverse((self.now + after, self.planned, place)));
        self.planned += 1;
    }

    fn process(&mut self, event: Event) {
        match event {
            Event::Tick(node) => {
                if self.nodes[node].result.is_none() {
                    self.plan(TICK, Event::Tick(node));
                    self.handle(node, FetchEvent::Tick);
                }
            }
            Event::Tell { to, event } => self.handle(to, event),
            Event::Request { from, to, id: request, part } => self.on_request(from, to, request, part),
            Event::Receipt { server, began } => self.on_acknowledgement(server, began),
            Event::TurnOver { server, to, id: request } => self.on_slot_timeout(server, to, request),
            Event::SendNext(server) => self.send_next(server),
            Event::Arrive { to, id: request, part, wrong, last } => {
                if !self.nodes[to].running.contains_key(&request) {
                    return;
                }
                if wrong {
                    self.handle(to, FetchEvent::RequestEnded(request, RequestOutcome::Wrong));
                    return;
                }
                self.handle(to, FetchEvent::PieceReceived(request));
                match part {
                    ResponsePart::List => self.handle(to, FetchEvent::ListStored(request)),
                    ResponsePart::Leaf(leaf) => {
                        let node = &mut self.nodes[to];
                        let has = node.session.as_ref().is_some_and(|session| session.stored().has(leaf));
                        node.duplicates += u64::from(has);
                        self.handle(to, FetchEvent::LeafStored(request, leaf));
                        self.advance_reader(to);
                    }
                }
                if last {
                    self.handle(to, FetchEvent::RequestEnded(request, RequestOutcome::Complete));
                }
            }
        }
    }

    /// Adds a reader that waits for these leaves from the start of the node's fetch.
    pub(super) fn add_reader(&mut self, node: usize, leaves: Range<u64>) {
        self.nodes[node].reading = leaves.clone();
        self.plan(
            self.nodes[node].starts_at,
            Event::Tell { to: node, event: FetchEvent::ReadersMoved([(1, leaves)].into()) },
        );
    }

    /// Lets the node's client read the leaves that have arrived.
    fn advance_reader(&mut self, node: usize) {
        let SimNode { session: Some(session), reading, read_at, longest_wait, .. } = &mut self.nodes[node]
        else {
            return;
        };
        let before = reading.start;
        while !reading.is_empty() && session.stored().has(reading.start) {
            reading.start += 1;
        }
        if reading.start > before {
            *longest_wait = (*longest_wait).max(self.now - std::mem::replace(read_at, self.now));
            let readers = Some((1, reading.clone())).filter(|(_, rest)| !rest.is_empty());
            self.handle(node, FetchEvent::ReadersMoved(readers.into_iter().collect()));
        }
    }

    fn handle(&mut self, node: usize, event: FetchEvent) {
        if let FetchEvent::RequestEnded(request, _) = &event {
            self.nodes[node].running.remove(request);
        }
        let now = Duration::from_micros(self.now - self.nodes[node].starts_at.min(self.now));
        let Some(mut session) = self.nodes[node].session.take() else { return };
        let actions = session.handle(now, event);
        for action in actions {
            self.execute(node, &session, action);
        }
        self.nodes[node].session = Some(session);
    }

    fn execute(&mut self, node: usize, session: &Session, action: FetchAction) {
        match action {
            FetchAction::StartDelta(_) | FetchAction::DropDelta => panic!("no delta is expected"),
            FetchAction::Request { id: request, holder, part } => {
                self.check_ask(node, session, holder, &part);
                let to = index(holder);
                self.nodes[node].running.insert(request, (to, part.clone()));
                self.plan(LATENCY, Event::Request { from: node, to, id: request, part });
            }
            FetchAction::CancelRequest(request) => _ = self.nodes[node].running.remove(&request),
            FetchAction::DropHolder(holder, reason) => _ = self.nodes[node].dropped.insert(holder, reason),
            FetchAction::FindHolders(named) => {
                let found = self.find(node, named);
                self.plan(2 * LATENCY, Event::Tell { to: node, event: FetchEvent::HoldersFound(found) });
            }
            FetchAction::Done => {
                assert!(session.stored().is_full(), "done with leaves missing");
                self.nodes[node].result = Some((self.now, Ok(())));
                self.running -= 1;
            }
            FetchAction::Failed(failure) => {
                self.nodes[node].result = Some((self.now, Err(failure)));
                self.running -= 1;
            }
        }
    }

    /// Searches like a real node: the recorded holders, the nodes that were named or that sent requests here, and the
    /// meeting points.
    fn find(&self, node: usize, named: Vec<NodeId>) -> Vec<HolderCandidate> {
        let found = |index: usize, presumed| HolderCandidate {
            node: id(index),
            locality: self.locality_of(node, index),
            expected: presumed,
        };
        let named: BTreeSet<NodeId> =
            named.into_iter().chain(self.nodes[node].requesters.iter().copied()).collect();
        let named = named.into_iter().map(index).filter(|named| *named != node);
        let named = named.map(|named| found(named, ExpectedContent::Unknown));
        let tracked = self.tracked.iter().map(|holder| found(*holder, ExpectedContent::Complete));
        let met = self.meeting.get(&self.nodes[node].region).into_iter().flatten();
        let met = met.filter(|met| **met != id(node)).map(|met| found(index(*met), ExpectedContent::Nothing));
        tracked.chain(named).chain(met).collect()
    }

    pub(super) fn locality_of(&self, node: usize, holder: usize) -> PeerLocality {
        if self.nodes[node].region == self.nodes[holder].region {
            self.nodes[holder].locality
        } else {
            PeerLocality::OtherRegion
        }
    }

    /// Whether the node's link is interrupted now.
    pub(super) fn is_cut_off(&self, node: usize) -> bool {
        const CUT: Micros = 2_500_000;
        matches!(self.nodes[node].behaviour, Behaviour::CutOff(every) if self.now % every > every - CUT)
    }

    /// Checks the rules that every request must follow.
    fn check_ask(&self, node: usize, session: &Session, holder: NodeId, part: &PieceRequest) {
        let fetcher = &self.nodes[node];
        assert_ne!(
            fetcher.dropped.get(&holder),
            Some(&DropReason::Wrong),
            "a holder was used again after a wrong piece"
        );
        let PieceRequest::Leaves(leaves) = part else { return };
        assert!(
            !leaves.is_empty() && leaves.end - leaves.start <= crate::exchange::codec::MAX_REQUEST_LEAVES
        );
        assert!(
            leaves.clone().all(|leaf| !session.stored().has(leaf)),
            "requested a leaf that is already stored"
        );
        let is_flying = |part: &PieceRequest| matches!(part, PieceRequest::Leaves(others) if others.start < leaves.end && leaves.start < others.end);
        if fetcher.running.values().any(|(_, part)| is_flying(part)) {
            let mut missing = LeafSet::all(self.layout.leaves()).without(session.stored());
            for (_, part) in fetcher.running.values() {
                if let PieceRequest::Leaves(leaves) = part {
                    leaves.clone().for_each(|leaf| missing.remove(leaf));
                }
            }
            assert!(missing.is_empty(), "requested a leaf twice while others were not requested");
            assert_ne!(
                self.locality_of(node, index(holder)),
                PeerLocality::OtherRegion,
                "requested a leaf twice from another region"
            );
        }
    }

    pub(super) fn sent_bytes(&self, node: usize) -> u64 {
        self.nodes[node].sent * LEAF_SIZE
    }
}
