//! Fetches from other nodes: passes events to the session and executes its decisions.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::identity::NodeId;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};

use super::delta_task::DeltaTask;
use super::error::FetchError;
use super::fetch::{FetchManager, FetchState};
use super::interface::{Connect, Sink};
use super::request_task::{RequestEvent, RequestTask};
use crate::exchange::codec::PieceRequest;
use crate::exchange::random::mix;
use crate::exchange::session::{
    DropReason, FetchAction, FetchEvent, FetchFailure, FetchRequestId, HolderCandidate, Session,
};

/// Time between two [`FetchEvent::Tick`] events.
const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of queued events. Requests wait when the queue is full.
const EVENT_QUEUE_SIZE: usize = 256;

/// When a fetch from other nodes gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUp {
    /// When no holder is left, or nothing has arrived for half a minute.
    WhenStarved,
    /// Also as soon as no holder has the whole blob.
    WithoutWholeCopy,
}

/// Fetches the missing leaves from other nodes. Dropping the future stops that; the sink keeps its leaves.
pub(super) async fn receive<C: Connect, S: Sink>(
    state: &Arc<FetchState<S>>,
    manager: &Arc<FetchManager<C, S>>,
    give_up: GiveUp,
) -> Result<(), FetchError> {
    let seed =
        state.blob.digest.hash().iter().fold(manager.node.get(), |seed, byte| mix(seed ^ u64::from(*byte)));
    Run::new(state, Arc::clone(manager), seed).until_done(give_up).await
}

struct Run<'a, C: Connect, S: Sink> {
    state: &'a Arc<FetchState<S>>,
    manager: Arc<FetchManager<C, S>>,
    session: Session,
    started: Instant,
    /// Tasks of the running requests. Dropping the set cancels them.
    request_tasks: JoinSet<()>,
    running: HashMap<FetchRequestId, AbortHandle>,
    searches: JoinSet<Vec<HolderCandidate>>,
    /// Set until the session has decided on it.
    delta: Option<DeltaTask<C, S>>,
    events: mpsc::Sender<RequestEvent>,
    received_events: mpsc::Receiver<RequestEvent>,
}

impl<'a, C: Connect, S: Sink> Run<'a, C, S> {
    fn new(state: &'a Arc<FetchState<S>>, manager: Arc<FetchManager<C, S>>, seed: u64) -> Self {
        let (events, received_events) = mpsc::channel(EVENT_QUEUE_SIZE);
        // The sink may have more leaves by now, from writes of an earlier fetch. But readers wait for each leaf that is
        // not in `stored`, so it must be requested.
        let stored = state.stored.lock().clone();
        let session =
            Session::new(&state.blob.digest, state.layout, stored, state.sink.has_list(), manager.node, seed);
        Self {
            state,
            manager,
            session,
            started: Instant::now(),
            request_tasks: JoinSet::new(),
            running: HashMap::new(),
            searches: JoinSet::new(),
            delta: None,
            events,
            received_events,
        }
    }

    async fn until_done(mut self, give_up: GiveUp) -> Result<(), FetchError> {
        self.plan_delta().await;
        self.measure_links();
        let mut tick = tokio::time::interval(TICK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let event = tokio::select! {
                Some(event) = self.received_events.recv() => self.on_request_event(event?),
                Some(holders) = self.searches.join_next() => {
                    FetchEvent::HoldersFound(holders.unwrap_or_default())
                }
                Some(_) = self.request_tasks.join_next() => continue,
                () = self.state.readers_moved.notified() => {
                    FetchEvent::ReadersMoved(self.state.readers.lock().needed().clone())
                }
                _ = tick.tick() => {
                    self.measure_links();
                    FetchEvent::Tick
                }
            };
            let actions = self.session.handle(self.started.elapsed(), event);
            if give_up == GiveUp::WithoutWholeCopy && self.session.lacks_complete_holder() {
                return Err(FetchFailure::NoHolder { last: None }.into());
            }
            for action in actions {
                match action {
                    FetchAction::Done => return Ok(()),
                    FetchAction::Failed(failure) => return Err(failure.into()),
                    FetchAction::Request { id, holder, part } => self.start_request(id, holder, part),
                    FetchAction::CancelRequest(id) => {
                        self.running.remove(&id).inspect(AbortHandle::abort);
                    }
                    FetchAction::DropHolder(holder, reason) => self.drop_holder(holder, reason),
                    FetchAction::FindHolders(named_nodes) => self.start_search(named_nodes),
                    FetchAction::StartDelta(neighbour) => {
                        self.delta.take().map(|task| self.request_tasks.spawn(task.run(neighbour)));
                    }
                    FetchAction::DropDelta => self.delta = None,
                }
            }
        }
    }

    fn measure_links(&mut self) {
        let connect = &self.manager.connect;
        self.session.measure_links(self.started.elapsed(), |node| {
            (connect.link(node), connect.is_behind_uplink(node))
        });
        // The choice outlasts a loss of contact.
        self.session.slow_uplink =
            connect.uplink_node().or(self.session.slow_uplink).filter(|_| self.manager.uplink.is_slow());
        self.state.is_under_way.store(self.session.is_under_way(), Ordering::Relaxed);
        if self.session.is_progressing(self.started.elapsed()) {
            *self.state.active_at.lock() = Instant::now();
        }
    }

    async fn plan_delta(&mut self) {
        let is_resumed = self.state.has(0);
        let Some(plan) = self.manager.connect.plan_delta(&self.state.blob, is_resumed).await else { return };
        let Some(sender) = plan.senders.first() else { return };
        self.session.expect_delta(plan.far, sender.locality);
        let fetch = (Arc::clone(self.state), Arc::clone(&self.manager));
        self.delta = Some(DeltaTask::new(fetch, self.events.clone(), plan));
        self.started = Instant::now();
    }

    fn on_request_event(&mut self, event: FetchEvent) -> FetchEvent {
        if let FetchEvent::RequestEnded(id, _) = &event {
            self.running.remove(id);
        }
        event
    }

    fn start_request(&mut self, id: FetchRequestId, holder: NodeId, part: PieceRequest) {
        let task = RequestTask {
            state: Arc::clone(self.state),
            manager: Arc::clone(&self.manager),
            events: self.events.clone(),
            id,
            holder,
            locality: self.session.locality(holder),
        };
        self.running.insert(id, self.request_tasks.spawn(task.run(part)));
    }

    fn start_search(&mut self, named_nodes: Vec<NodeId>) {
        let (manager, blob) = (Arc::clone(&self.manager), self.state.blob);
        self.searches.spawn(async move {
            let mut candidates = manager.connect.find_holders(&blob, named_nodes).await;
            candidates.retain(|candidate| !manager.quarantine.contains(candidate.node, Instant::now()));
            candidates
        });
    }

    fn drop_holder(&mut self, holder: NodeId, reason: DropReason) {
        self.manager.streams.close(holder);
        if !self.manager.bandwidth.may_request_from(self.session.locality(holder), self.state.is_awaited()) {
            // The request was not sent, because this node may not use the link now. The holder is not to blame.
            return;
        }
        if reason == DropReason::Wrong && self.manager.quarantine.record_wrong_piece(holder, Instant::now()) {
            tracing::warn!(node.id = %holder, "quarantined a node that repeatedly sent wrong pieces");
        }
        self.manager.connect.holder_dropped(&self.state.blob, holder, reason);
    }
}
