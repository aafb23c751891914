//! Sends the calls of Raft and of the metadata to other nodes.

use std::time::Duration;

use cluster::{Member, Metadata, Service, Transport, TransportError};
use peer::{CallError, PeerAddress, Peers, Protocol};
use proto::identity::NodeId;

use crate::address_book::AddressBook;
use crate::node_key::derive_node_id;

/// Transport of the crate `cluster` over [`Peers`].
#[derive(Clone)]
pub struct PeerTransport {
    pub peers: Peers,
    pub address_book: AddressBook,
}

impl Transport for PeerTransport {
    async fn call(
        &self,
        to: &Member,
        service: Service,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        // The address book has more addresses of each node than the membership, but it lacks a node that is about to
        // become a member.
        let known = self.address_book.address(to.node);
        // An address that does not parse was written by a newer release.
        let address: Option<PeerAddress> = known.or_else(|| to.address.parse().ok());
        let address = address.ok_or(TransportError::Unreachable)?;
        self.peers.call(&address, protocol(service), request, timeout).await.map_err(|error| match error {
            CallError::Interrupted | CallError::TimedOut => TransportError::NoReply,
            _ => TransportError::Unreachable,
        })
    }

    fn extra_time(&self, to: NodeId) -> Duration {
        self.address_book.key(to).map_or(Duration::ZERO, |key| self.peers.link_state(key).extra_time)
    }
}

/// Answers the calls of other members from now on.
pub fn serve(peers: &Peers, metadata: &Metadata) {
    for service in [Service::Raft, Service::Metadata, Service::Follow] {
        let metadata = metadata.clone();
        peers.serve(protocol(service), move |key, request| {
            let metadata = metadata.clone();
            async move {
                let from = derive_node_id(key.as_bytes())?;
                Some(metadata.handle_request(service, from, &request).await)
            }
        });
    }
}

fn protocol(service: Service) -> Protocol {
    match service {
        Service::Raft => Protocol::Raft,
        Service::Metadata => Protocol::Metadata,
        Service::Follow => Protocol::EdgeLog,
    }
}
