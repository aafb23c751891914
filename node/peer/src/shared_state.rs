//! State that the parts of this crate share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto::identity::PeerKey;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::link::{self, Link, MAX_BACKLOG_TIME};
use crate::members::Members;
use crate::metrics::Metrics;
use crate::protocol::{ConnectionClass, Protocol};
use crate::settings::Limits;
use crate::stream_limits::StreamLimits;

pub(crate) struct SharedState {
    pub(crate) key: PeerKey,
    /// See [`crate::Peers::presume_edge`].
    pub(crate) is_presumed_edge: AtomicBool,
    pub(crate) members: watch::Receiver<Members>,
    pub(crate) limits: Limits,
    pub(crate) stream_limits: StreamLimits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: TaskTracker,
    /// First step of a shutdown: no new calls or streams are accepted.
    pub(crate) closing: CancellationToken,
    /// Second step of a shutdown: everything is cancelled.
    pub(crate) stopped: CancellationToken,
    /// Cancelled when one of the event loops ends.
    pub(crate) loop_ended: CancellationToken,
}

impl SharedState {
    pub(crate) fn link(&self, peer: PeerKey) -> Arc<Link> {
        let members = self.members.borrow().clone();
        self.stream_limits.of(peer, &members).link.clone()
    }

    pub(crate) fn is_edge(&self) -> bool {
        self.is_presumed_edge.load(Ordering::Relaxed) || self.members.borrow().is_edge(&self.key)
    }

    /// Whether this node or the peer is an edge.
    pub(crate) fn is_edge_link(&self, peer: PeerKey) -> bool {
        self.is_edge() || self.members.borrow().is_edge(&peer)
    }

    /// Whether packets to an edge, or from this edge, may wait behind blobs. All peers of an edge can share one line.
    pub(crate) fn is_congested(&self, peer: PeerKey) -> bool {
        if self.is_edge() {
            self.stream_limits.has_busy_link()
        } else {
            self.is_edge_link(peer) && self.link(peer).is_busy()
        }
    }

    /// See [`crate::LinkState::extra_time`].
    pub(crate) fn extra_time(&self, peer: PeerKey) -> Duration {
        if !self.is_edge_link(peer) {
            return Duration::ZERO;
        }
        let round_trip = *self.link(peer).round_trip.lock();
        link::extra_time(round_trip, self.is_congested(peer))
    }

    /// Time limit for the handshake of a connection that this node dials.
    pub(crate) fn dial_timeout(&self, peer: Option<PeerKey>) -> Duration {
        match peer.filter(|peer| self.is_edge_link(*peer)) {
            // The round trip is not known before the first connection.
            Some(peer) => 3 * self.limits.handshake_timeout + self.extra_time(peer),
            None if self.is_edge() => 3 * self.limits.handshake_timeout,
            None => self.limits.handshake_timeout,
        }
    }

    /// Time limit for an incoming handshake. Only its end shows whether the peer is an edge.
    pub(crate) fn accept_timeout(&self) -> Duration {
        self.limits.handshake_timeout * if self.members.borrow().has_edges() { 10 } else { 3 }
    }

    pub(crate) fn stream_idle_timeout(&self, peer: PeerKey, protocol: Protocol) -> Duration {
        let has_backlog = protocol.connection_class() == ConnectionClass::Bulk && self.is_edge_link(peer);
        if has_backlog { MAX_BACKLOG_TIME } else { self.limits.stream_idle_timeout }
    }
}
