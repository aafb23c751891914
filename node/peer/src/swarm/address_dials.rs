//! Dials an address without knowing which node listens there. The handshake reveals the node's key. If the node is no
//! member, the limits for non-members apply.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError, Swarm};
use proto::identity::PeerKey;
use tokio::sync::oneshot;

use super::behaviour::Behaviour;
use crate::error::CallError;
use crate::identity::key_of;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::shared_state::SharedState;

/// Node that accepted a connection at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAtAddress {
    ThisNode,
    Peer(PeerKey),
}

pub(crate) type AddressReply = oneshot::Sender<Result<NodeAtAddress, CallError>>;

pub(super) struct AddressDials {
    class: ConnectionClass,
    shared: Arc<SharedState>,
    /// Callers that wait for the node's key.
    waiting: HashMap<ConnectionId, AddressReply>,
}

impl AddressDials {
    pub(super) fn new(class: ConnectionClass, shared: Arc<SharedState>) -> Self {
        Self { class, shared, waiting: HashMap::new() }
    }

    /// Starts to dial an address.
    pub(super) fn start(
        &mut self,
        swarm: &mut Swarm<Behaviour>,
        address: SocketAddr,
        reply: Option<AddressReply>,
    ) {
        let dial = DialOpts::unknown_peer_id().address(multiaddress::multiaddr(self.class, address)).build();
        let id = dial.connection_id();
        self.waiting.extend(reply.map(|reply| (id, reply)));
        if let Err(error) = swarm.dial(dial) {
            self.shared.metrics.of_connections(self.class).dials_failed_total.add(1);
            tracing::debug!(link = self.class.name(), place = %address, %error, "cannot dial an address");
            self.on_failed(id, &error);
        }
    }

    pub(super) fn on_connected(&mut self, id: ConnectionId, peer: PeerId) {
        if let Some(reply) = self.waiting.remove(&id) {
            let _ = reply.send(key_of(peer).map(NodeAtAddress::Peer).ok_or(CallError::Unreachable));
        }
    }

    pub(super) fn on_failed(&mut self, id: ConnectionId, error: &DialError) {
        if let Some(reply) = self.waiting.remove(&id) {
            // libp2p removes the addresses on which it listens from a dial: with 0.0.0.0, those of all interfaces.
            let is_this_node = matches!(error, DialError::LocalPeerId { .. } | DialError::NoAddresses);
            let _ = reply.send(if is_this_node {
                Ok(NodeAtAddress::ThisNode)
            } else {
                Err(CallError::Unreachable)
            });
        }
    }
}
