//! What an edge knows about the full node that it follows. Requests for entries wait there for many seconds, so Raft's
//! own lease says nothing about the contact.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::time::Instant;

/// Empty at a full node. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct EdgeContact(Arc<Mutex<ContactState>>);

#[derive(Debug, Default)]
struct ContactState {
    /// Node that answered the last request for entries, unless a request has failed since.
    source: Option<NodeId>,
    relays: bool,
    /// The source has failed another request, so the leader is asked next.
    is_doubted: bool,
    confirmed_at: Option<Instant>,
    lost_at: Option<Instant>,
}

impl EdgeContact {
    pub(super) fn record_reply(&self, source: NodeId, relays: bool, confirmed_at: Option<Instant>) {
        let mut state = self.0.lock();
        let confirmed_at = confirmed_at.max(state.confirmed_at);
        *state =
            ContactState { source: Some(source), relays, is_doubted: false, confirmed_at, lost_at: None };
    }

    pub(super) fn record_loss(&self) {
        let mut state = self.0.lock();
        if state.source.take().is_some() {
            state.lost_at = Some(Instant::now());
        }
    }

    /// Records that a read or a command has failed at `node`. The source and the leader then take turns.
    pub(crate) fn record_failed_call(&self, node: NodeId) {
        let mut state = self.0.lock();
        state.is_doubted = state.source == Some(node);
    }

    pub(crate) fn source(&self) -> Option<NodeId> {
        self.0.lock().source
    }

    /// Node to ask in place of the leader.
    pub(crate) fn relay(&self) -> Option<NodeId> {
        let state = self.0.lock();
        state.source.filter(|_| state.relays && !state.is_doubted)
    }

    /// Last time at which the state was current, by the replies of sources.
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        self.0.lock().confirmed_at
    }

    /// Last time at which this edge followed a node.
    pub(super) fn followed_at(&self) -> Option<Instant> {
        let state = self.0.lock();
        state.source.map(|_| Instant::now()).or(state.lost_at)
    }
}
