//! Gets a delta from another node, and stores the leaves that it rebuilds. A failure here only ends the
//! delta: the session then requests the missing leaves.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use proto::identity::NodeId;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::error::SinkError;
use super::fetch::{FetchManager, FetchState};
use super::interface::{Connect, PieceCheck, Sink};
use super::origins::Origin;
use super::request_task::RequestEvent;
use crate::exchange::codec::{self, DeltaMessage, DeltaRequest};
use crate::exchange::delta::{DeltaFailure, DeltaPlan, DeltaSegment};
use crate::exchange::piece_layout::LEAF_SIZE;
use crate::exchange::session::{FetchEvent, HolderCandidate, MIN_PROGRESS, PeerLocality};

/// A sender that sends no message, or less than [`MIN_PROGRESS`] bytes, in this time is given up. Longer than for
/// leaves, because the alternative is the whole blob over the same link.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that all senders together may spend without a segment: this much, and a second for each [`SLOWEST_DIFF`] bytes.
const BASE_TIMEOUT: Duration = Duration::from_secs(60);
const SLOWEST_DIFF: u64 = 1 << 20;
/// Time after the last segment during which the senders are asked again, and the pause between two rounds. It covers
/// the restart of a sender, and ends before the fetch starves.
const RETRY_TIME: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether the budget allows the transfer.
const BUDGET_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct DeltaTask<C: Connect, S: Sink> {
    state: Arc<FetchState<S>>,
    manager: Arc<FetchManager<C, S>>,
    events: mpsc::Sender<RequestEvent>,
    plan: DeltaPlan,
    /// Byte of the blob up to which no segment is needed any more.
    offset: u64,
    /// Rebuilt bytes before `offset` that are not a whole leaf yet.
    partial_leaf: BytesMut,
    wait_left: Duration,
    /// Time of the last segment.
    received_at: Option<Instant>,
}

/// Why the response of one sender is not read on.
enum Interruption {
    /// Another sender may help.
    Unavailable,
    Neighbour(HolderCandidate),
    /// No sender can help.
    Failed(DeltaFailure),
    Sink(SinkError),
}

impl<C: Connect, S: Sink> DeltaTask<C, S> {
    pub(super) fn new(
        (state, manager): (Arc<FetchState<S>>, Arc<FetchManager<C, S>>),
        events: mpsc::Sender<RequestEvent>,
        plan: DeltaPlan,
    ) -> Self {
        let first_missing = (0..state.layout.leaves()).take_while(|leaf| state.has(*leaf)).count() as u64;
        let wait_left = BASE_TIMEOUT + Duration::from_secs(state.blob.size / SLOWEST_DIFF);
        Self {
            state,
            manager,
            events,
            plan,
            offset: first_missing * LEAF_SIZE,
            partial_leaf: BytesMut::new(),
            wait_left,
            received_at: None,
        }
    }

    /// `neighbour` has the whole blob, and is asked before the senders of the plan.
    pub(super) async fn run(mut self, neighbour: Option<HolderCandidate>) {
        let result = loop {
            match (self.ask_senders(neighbour).await, self.received_at) {
                (Ok(()), _) => break Ok(()),
                (Err(Interruption::Failed(failure)), _) => break Err(failure),
                (Err(Interruption::Sink(error)), _) => return drop(self.events.send(Err(error)).await),
                (Err(_), None) => break Err(DeltaFailure::Unavailable),
                (Err(_), Some(at)) if at.elapsed() >= RETRY_TIME => break Err(DeltaFailure::Broken),
                (Err(_), Some(_)) => sleep(RETRY_INTERVAL).await,
            }
        };
        self.plan.rebuilder.end(result);
        self.report(FetchEvent::DeltaEnded).await;
    }

    /// Asks each sender in turn, until one has sent the rest of the delta.
    async fn ask_senders(&mut self, neighbour: Option<HolderCandidate>) -> Result<(), Interruption> {
        let planned = self.plan.senders.iter().map(|node| (*node, self.received_at.is_some()));
        let mut senders: VecDeque<_> =
            neighbour.map(|node| (node, true)).into_iter().chain(planned).collect();
        while let Some((sender, is_direct)) = senders.pop_front() {
            match self.receive(sender, is_direct).await {
                Err(Interruption::Unavailable) => {}
                Err(Interruption::Neighbour(neighbour)) => {
                    senders.push_front((sender, true));
                    senders.push_front((neighbour, true));
                }
                result => return result,
            }
        }
        Err(Interruption::Unavailable)
    }

    async fn receive(&mut self, sender: HolderCandidate, is_direct: bool) -> Result<(), Interruption> {
        self.wait_for_budget(sender.locality).await?;
        let mut stream =
            self.manager.connect.open(sender.node).await.map_err(|_| Interruption::Unavailable)?;
        let request = DeltaRequest {
            blob: self.state.blob,
            bases: self.plan.bases.clone(),
            offset: self.offset,
            is_direct,
        };
        self.in_time(sender.node, codec::write_delta_request(&mut stream, &request)).await?;
        loop {
            let asked = Instant::now();
            let message = self.in_time(sender.node, codec::read_delta_message(&mut stream)).await?;
            self.wait_left = self.wait_left.saturating_sub(asked.elapsed());
            self.report(FetchEvent::DeltaProgress).await;
            match message {
                DeltaMessage::Waiting if self.wait_left.is_zero() => {
                    return Err(Interruption::Failed(DeltaFailure::Broken));
                }
                DeltaMessage::Waiting => {}
                DeltaMessage::End => return Ok(()),
                DeltaMessage::Neighbour(node) if !is_direct => {
                    let locality = self.manager.connect.locality(node);
                    return Err(Interruption::Neighbour(HolderCandidate { node, locality, ..sender }));
                }
                DeltaMessage::Neighbour(_) | DeltaMessage::Unavailable => {
                    return Err(Interruption::Unavailable);
                }
                DeltaMessage::Segment { base, length } => {
                    self.wait_for_budget(sender.locality).await?;
                    let bytes = self.read_segment(&mut stream, length, sender).await?;
                    self.apply(sender, DeltaSegment { base, bytes }).await?;
                }
            }
        }
    }

    /// Waits while the rest of the budget is reserved for clients: one may still ask for this blob. Otherwise the fetch
    /// starves, as one without a delta does.
    async fn wait_for_budget(&self, locality: PeerLocality) -> Result<(), Interruption> {
        loop {
            let is_awaited = self.state.is_awaited();
            match self.manager.bandwidth.may_request_from(locality, is_awaited) {
                true => return Ok(()),
                false if is_awaited => return Err(Interruption::Unavailable),
                false => sleep(BUDGET_POLL_INTERVAL).await,
            }
        }
    }

    async fn read_segment(
        &self,
        stream: &mut C::Stream,
        length: usize,
        sender: HolderCandidate,
    ) -> Result<Bytes, Interruption> {
        let locality = sender.locality;
        let _slot = self.manager.bandwidth.acquire_slot(locality).await;
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let start = bytes.len();
            bytes.resize(length.min(start + MIN_PROGRESS as usize), 0);
            let count = self.in_time(sender.node, stream.read_exact(&mut bytes[start..])).await? as u64;
            self.manager.count_received(locality, self.manager.connect.is_behind_uplink(sender.node), count);
            self.manager.bandwidth.received[locality as usize].take(count).await;
            self.report(FetchEvent::DeltaProgress).await;
        }
        Ok(bytes.into())
    }

    async fn apply(&mut self, sender: HolderCandidate, segment: DeltaSegment) -> Result<(), Interruption> {
        let (base, length) = (segment.base, segment.bytes.len() as u64);
        let rebuilt = self.plan.rebuilder.rebuild(segment).await;
        let (range, bytes) = rebuilt.map_err(|error| Interruption::Failed(DeltaFailure::Unusable(error)))?;
        if range.end <= self.offset || range.end > self.state.blob.size {
            return Err(Interruption::Failed(DeltaFailure::Wrong));
        }
        if range.start != self.offset {
            self.partial_leaf.clear();
        }
        self.partial_leaf.extend_from_slice(&bytes);
        (self.offset, self.received_at) = (range.end, Some(Instant::now()));
        let delta = Some((base, bytes.len() as u64));
        let origin = Origin { holder: sender.node, locality: sender.locality, bytes: length, delta };
        self.manager.origins.add_origin(self.state.blob.digest, origin);
        drop(bytes);
        self.store_whole_leaves().await
    }

    async fn store_whole_leaves(&mut self) -> Result<(), Interruption> {
        let mut arrived = self.state.arrived.subscribe();
        // The session fetches the piece list, or fails.
        while !self.state.sink.has_list() && arrived.changed().await.is_ok() {}
        let start = self.offset - self.partial_leaf.len() as u64;
        let before_leaf = (start.next_multiple_of(LEAF_SIZE) - start) as usize;
        self.partial_leaf.advance(before_leaf.min(self.partial_leaf.len()));
        for leaf in start.div_ceil(LEAF_SIZE)..self.state.layout.leaves() {
            let length = self.state.layout.bytes(&(leaf..leaf + 1)) as usize;
            if self.partial_leaf.len() < length {
                break;
            }
            let bytes = self.partial_leaf.split_to(length).freeze();
            match self
                .state
                .store_leaf(leaf, bytes, &self.manager.leaf_slots)
                .await
                .map_err(Interruption::Sink)?
            {
                PieceCheck::Correct => self.report(FetchEvent::LeafRebuilt(leaf)).await,
                PieceCheck::Wrong => return Err(Interruption::Failed(DeltaFailure::Wrong)),
            }
        }
        Ok(())
    }

    /// Waits for `transfer` as long as bytes arrive from the sender. They may be those of other streams.
    async fn in_time<T, E>(
        &self,
        sender: NodeId,
        transfer: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Interruption> {
        let mut transfer = std::pin::pin!(transfer);
        loop {
            let before = self.manager.connect.link(sender);
            if let Ok(result) = timeout(SILENCE_TIMEOUT + 3 * before.extra_time, &mut transfer).await {
                return result.map_err(|_| Interruption::Unavailable);
            }
            if self.manager.connect.link(sender).received_bytes < before.received_bytes + MIN_PROGRESS {
                return Err(Interruption::Unavailable);
            }
            self.report(FetchEvent::DeltaProgress).await;
        }
    }

    async fn report(&self, event: FetchEvent) {
        // Sending fails only if the fetch has ended.
        _ = self.events.send(Ok(event)).await;
    }
}
