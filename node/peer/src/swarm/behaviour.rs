//! Accepts or rejects connections, before and after their handshake.
//!
//! Limits unfinished handshakes. Accepts members and, on control connections, a few keys that are not members. Also
//! runs the discovery of members. The event loop dials and closes connections.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::behaviour::{ConnectionClosed, ListenFailure};
use libp2p::swarm::{ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use super::handler::Handler;
use super::table::{Membership, Table};
use crate::identity::key_of;
use crate::inbound::Inbound;
use crate::log_throttle::LogThrottle;
use crate::mdns_discovery::MdnsDiscovery;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::shared_state::SharedState;

/// Why a connection is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Denied {
    #[error("too many unfinished handshakes")]
    TooManyHandshakes,
    #[error("too many connections")]
    TooManyConnections,
    #[error("not a member")]
    NotMember,
    #[error("the key is not ed25519")]
    InvalidKey,
}

/// Behaviour of a libp2p swarm.
pub(crate) struct Behaviour {
    pub(super) class: ConnectionClass,
    pub(super) table: Arc<Table>,
    pub(super) inbound: Arc<Inbound>,
    pub(super) shared: Arc<SharedState>,
    /// Discovery of members in the network segment, if enabled.
    pub(super) discovery: Option<MdnsDiscovery>,
    /// Incoming connections during their handshake, with their IP address.
    pub(super) pending: HashMap<ConnectionId, Option<IpAddr>>,
    /// One throttle for each variant of [`Denied`].
    pub(super) log_throttles: [LogThrottle; 4],
}

impl Behaviour {
    fn start_handshake(&mut self, id: ConnectionId, from: &Multiaddr) -> Result<(), Denied> {
        let from = multiaddress::socket_address(from).map(|address| address.ip());
        let same = self.pending.values().filter(|other| **other == from).count();
        if self.pending.len() >= self.shared.limits.pending_handshakes
            || same >= self.shared.limits.pending_per_host
        {
            return Err(Denied::TooManyHandshakes);
        }
        self.pending.insert(id, from);
        Ok(())
    }

    /// Decides on a connection after its handshake. Non-members get control connections only. Their limit applies to
    /// incoming connections only: this node must be able to dial the node that a join token names.
    fn admit(
        &self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        this_side: Endpoint,
    ) -> Result<Handler, Denied> {
        let key = key_of(peer).ok_or(Denied::InvalidKey)?;
        let is_member = self.shared.members.borrow().contains(&key);
        if !is_member {
            if self.class == ConnectionClass::Bulk {
                return Err(Denied::NotMember);
            }
            if this_side == Endpoint::Listener
                && self.table.count_non_members() >= self.shared.limits.non_members
            {
                return Err(Denied::TooManyConnections);
            }
        }
        // A peer that is connected already is exempt. The event loop closes its oldest connection if it has too many.
        if self.table.len() >= self.shared.limits.connections && self.table.newest(&key).is_none() {
            return Err(Denied::TooManyConnections);
        }
        let membership = if is_member { Membership::Member } else { Membership::NonMember };
        let connection = self.table.add(id, key, membership, multiaddress::socket_address(address));
        Ok(Handler::new(self.class, connection, self.inbound.clone(), &self.shared.limits))
    }

    fn deny(&self, peer: Option<PeerId>, from: &Multiaddr, why: Denied) -> ConnectionDenied {
        let peer = peer.and_then(key_of).map(|key| key.to_string());
        let link = self.class.name();
        match self.log_throttles[why as usize].count(Instant::now()) {
            Some(times) => {
                tracing::warn!(link, peer, %from, reason = %why, times, "peers were not let in")
            }
            None => {
                tracing::debug!(link, peer, %from, reason = %why, "rejected a connection of a peer")
            }
        }
        self.shared.metrics.of_connections(self.class).peers_refused_total.add(1);
        ConnectionDenied::new(why)
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        _: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.start_handshake(id, from).map_err(|why| self.deny(None, from, why))
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        self.pending.remove(&id);
        self.admit(id, peer, from, Endpoint::Listener).map_err(|why| self.deny(Some(peer), from, why))
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        to: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        self.admit(id, peer, to, Endpoint::Dialer).map_err(|why| self.deny(Some(peer), to, why))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if let Some(discovery) = &mut self.discovery {
            discovery.on_swarm_event(event);
        }
        match event {
            FromSwarm::ListenFailure(ListenFailure { connection_id, .. }) => {
                self.pending.remove(&connection_id);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                if let Some(key) = key_of(peer_id) {
                    self.table.remove(connection_id, &key);
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Infallible, Infallible>> {
        if let Some(discovery) = &mut self.discovery {
            discovery.poll(cx, &self.shared.members.borrow().clone());
        }
        Poll::Pending
    }
}
