//! Carries requests to other members: the trait that the node implements, and a handle to it without a type parameter.
//!
//! This module does not look into the requests. The implementation decides which nodes to trust, and passes each
//! request to the metadata together with its sender.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::BasicNode;
use parking_lot::Mutex;
use proto::identity::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::config::LEARNER_LEASE;
use super::edge_contact::EdgeContact;
use super::followers::Followers;
use super::leader_contact::{LeaderContact, LeaderFault};
use super::peer_clocks::PeerClocks;
use super::rollback::RollbackGuard;

/// Maximum size of a request and of a reply, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Node of the cluster and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// Text of a `proto::identity::PeerAddress`, which this crate does not parse.
    pub address: String,
}

impl Member {
    /// Converts a member of the Raft group. `None`: its number is not a valid node id.
    pub(crate) fn from_raft(node: u64, basic: &BasicNode) -> Option<Self> {
        Some(Self { node: NodeId::new(node)?, address: basic.addr.clone() })
    }
}

/// Kind of request. Each kind may have its own network protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    Raft,
    /// Proposals, read indices and status.
    Metadata,
    /// Requests of edges for new entries. A reply may take many seconds on purpose.
    Follow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The request certainly did not reach the node.
    #[error("the node cannot be reached")]
    Unreachable,
    /// The request may have been carried out.
    #[error("no reply")]
    NoReply,
}

/// Sends requests to other members.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Sends `request` to `to` and returns the reply, within the timeout. The request must be carried out at most
    /// once, since a repeated proposal would be applied twice. Dropping the future is safe, but the request may still
    /// be carried out.
    fn call(
        &self,
        to: &Member,
        service: Service,
        request: Vec<u8>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<u8>, TransportError>> + Send;

    /// Returns the time that the link to this node needs beyond that of a data centre. `call` adds it to its timeout.
    fn extra_time(&self, _to: NodeId) -> Duration {
        Duration::ZERO
    }
}

/// Transport for a group of one. It reaches no other node.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

impl Transport for NoPeers {
    async fn call(&self, _: &Member, _: Service, _: Vec<u8>, _: Duration) -> Result<Vec<u8>, TransportError> {
        Err(TransportError::Unreachable)
    }
}

type Reply<'a> = BoxFuture<'a, Result<Vec<u8>, TransportError>>;

pub(crate) trait DynTransport: Send + Sync {
    fn call<'a>(&'a self, to: &'a Member, service: Service, request: Vec<u8>, timeout: Duration)
    -> Reply<'a>;
    fn extra_time(&self, to: NodeId) -> Duration;
}

impl<T: Transport> DynTransport for T {
    fn call<'a>(
        &'a self,
        to: &'a Member,
        service: Service,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Reply<'a> {
        Box::pin(Transport::call(self, to, service, request, timeout))
    }

    fn extra_time(&self, to: NodeId) -> Duration {
        Transport::extra_time(self, to)
    }
}

/// Handle to any [`Transport`]. Also records what the other nodes reply.
#[derive(Clone)]
pub(crate) struct TransportHandle {
    transport: Arc<dyn DynTransport>,
    pub(crate) followers: Followers,
    pub(super) leader_contact: Arc<Mutex<LeaderContact>>,
    /// Start of the last read that had to wait for heartbeats: see [`super::heartbeat`].
    pub(super) waiting_read: watch::Sender<Option<Instant>>,
    /// Commands wait for their turn to be written: see [`super::replication`].
    pub(crate) has_next_entry: Arc<AtomicBool>,
    pub(crate) clocks: PeerClocks,
    pub(crate) edge_contact: EdgeContact,
    pub(super) rollback_guard: Arc<RollbackGuard>,
}

impl TransportHandle {
    pub(crate) fn new(transport: Arc<dyn DynTransport>, rollback_guard: Arc<RollbackGuard>) -> Self {
        Self {
            transport,
            followers: Followers::default(),
            leader_contact: Arc::default(),
            waiting_read: watch::Sender::default(),
            has_next_entry: Arc::default(),
            clocks: PeerClocks::default(),
            edge_contact: EdgeContact::default(),
            rollback_guard,
        }
    }

    pub(crate) fn extra_time(&self, to: NodeId) -> Duration {
        self.transport.extra_time(to)
    }

    /// Whether another node led or was elected in the last seconds.
    pub(crate) fn was_led_lately(&self) -> bool {
        /// Five times as long as most elections take.
        const RECENT: Duration = Duration::from_secs(5);
        self.last_leader_contact().is_some_and(|time| time.elapsed() <= RECENT)
    }

    /// Whether the node that Raft names as the leader has been silent for longer than the longest lease. A node that led
    /// until a moment ago has recorded no contact yet.
    pub(crate) fn is_leader_silent(&self) -> bool {
        self.last_leader_contact().is_some_and(|time| time.elapsed() > LEARNER_LEASE)
    }

    pub(super) fn leader_fault(&self) -> Option<LeaderFault> {
        self.leader_contact.lock().fault
    }

    fn last_leader_contact(&self) -> Option<Instant> {
        self.leader_contact.lock().heard_at.max(self.edge_contact.followed_at())
    }

    /// Like [`Transport::call`], but enforces the timeout for every implementation.
    pub(crate) async fn call(
        &self,
        to: &Member,
        service: Service,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let call = self.transport.call(to, service, request, timeout);
        tokio::time::timeout(timeout + self.extra_time(to.node), call)
            .await
            .unwrap_or(Err(TransportError::NoReply))
    }
}

impl fmt::Debug for TransportHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransportHandle").finish_non_exhaustive()
    }
}
