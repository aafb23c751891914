//! Hole punching: connects two nodes behind address translators (NAT) with the help of a full node to which both are
//! connected.
//!
//! The full node tells each of them the other's public address, and both connect at the same time. Each node's outgoing
//! packets open its translator for the other node's packets (RFC 5128, section 3.3). Edges use these connections to
//! exchange pieces of blobs, so that neighbours fetch them only once over the wide area network. Nothing is relayed: a
//! node that cannot connect gets the same pieces from full nodes.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_core::record::NodeKind;
use cluster_core::state;
use futures::future::{FutureExt as _, select_ok};
use member::node_key::derive_node_id;
use peer::exchange::PeerLocality;
use peer::{ByteStream, CallError, ConnectionClass, PeerAddress, PeerKey, Protocol};
use prost::Message as _;
use proto::identity::NodeId;
use proto::wire::peer::{MeetReply, MeetRequest};

use crate::exchange::Holders;

/// Version of the messages that this release sends and accepts.
const VERSION: u32 = 1;
/// Maximum time for a reply, and to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a connection to the addresses that a node lists. After that, its public address is requested too.
const DIRECT_CONNECT_TIME: Duration = Duration::from_millis(500);
/// Maximum number of full nodes that get the request.
const MAX_INTRODUCERS: usize = 16;

/// Handles hole punching requests of other nodes from now on.
pub fn serve(holders: Holders) {
    let peers = holders.peers.clone();
    peers.serve(Protocol::HolePunching, move |key, message| {
        let holders = holders.clone();
        async move { Some(holders.introduce(key, &message).await?.encode_to_vec()) }
    });
}

impl Holders {
    /// Opens a stream for pieces of blobs. It uses TCP. For an edge that may not be reachable that way, the control
    /// connection (QUIC) is tried too. Cancel safe.
    pub(super) async fn open_blob_stream(&self, node: NodeId) -> io::Result<ByteStream> {
        let address = self.address_book.address(node).ok_or(io::ErrorKind::NotFound)?;
        let direct = self.peers.open(&address, Protocol::Blob, CONNECT_TIMEOUT);
        let seen = self.peers.observed_address(&address.key());
        let is_translated = seen.is_some_and(|seen| !lists_address(&address, seen));
        let edges = self.edges();
        let are_edges = edges.contains(&node) && edges.contains(&self.address_book.this_node());
        let are_neighbours = are_edges && self.locality(node) != PeerLocality::OtherRegion;
        let is_wanted = are_neighbours || (is_translated && edges.contains(&node));
        // Full nodes prefer TCP for blobs, so that calls on the control connection do not wait behind blob bytes.
        if !is_wanted || self.peers.is_connected(ConnectionClass::Bulk, &address.key()) {
            return direct.await.map_err(io::Error::other);
        }
        let met = async {
            tokio::time::sleep(if is_translated { Duration::ZERO } else { DIRECT_CONNECT_TIME }).await;
            let address = if seen.is_some() {
                address.clone()
            } else {
                self.find_public_address(node, &address).await?
            };
            self.peers.open_on(ConnectionClass::Control, &address, Protocol::Blob, CONNECT_TIMEOUT).await
        };
        let (stream, _) = select_ok([direct.boxed(), met.boxed()]).await.map_err(io::Error::other)?;
        Ok(stream)
    }

    /// Requests the public address of `node` from full nodes. When this returns, `node` connects to this node too.
    async fn find_public_address(
        &self,
        node: NodeId,
        address: &PeerAddress,
    ) -> Result<PeerAddress, CallError> {
        let edges = self.edges();
        let this = self.address_book.this_node();
        let can_introduce = |other: &NodeId| *other != this && *other != node && !edges.contains(other);
        let full = self.address_book.nodes().into_iter().filter(can_introduce).take(MAX_INTRODUCERS);
        let request = MeetRequest { version: VERSION, node: node.get(), host: String::new() };
        let replies = full.map(|other| {
            let request = &request;
            async move {
                let reply = self.call_introducer(other, request).await.ok_or(CallError::Unreachable)?;
                let host = reply.host.parse().map_err(|_| CallError::Unreachable)?;
                PeerAddress::new(address.key(), vec![host]).map_err(|_| CallError::Unreachable)
            }
            .boxed()
        });
        let replies: Vec<_> = replies.collect();
        if replies.is_empty() {
            return Err(CallError::Unreachable);
        }
        let (found, _) = select_ok(replies).await?;
        tracing::debug!(node.id = %node, address = %found, "found the public address of a node behind a translator");
        Ok(found)
    }

    async fn call_introducer(&self, node: NodeId, request: &MeetRequest) -> Option<MeetReply> {
        let address = self.address_book.address(node)?;
        let call =
            self.peers.call(&address, Protocol::HolePunching, request.encode_to_vec(), CONNECT_TIMEOUT);
        MeetReply::decode(call.await.ok()?.as_slice()).ok()
    }

    /// Answers a request. `None`: the request is invalid, or the wanted node is not connected to this one.
    async fn introduce(&self, key: PeerKey, message: &[u8]) -> Option<MeetReply> {
        let request = MeetRequest::decode(message).ok().filter(|request| request.version == VERSION)?;
        let (requester, wanted) = (derive_node_id(key.as_bytes())?, NodeId::new(request.node)?);
        let record = |node| state::node::node(&self.metadata.read_local().ok()?, node).ok()?;
        let from = record(requester)?;
        if !request.host.is_empty() {
            // Only full nodes may do this, because it makes this node send packets to any address.
            let host = request.host.parse().ok().filter(|_| from.kind == NodeKind::Full)?;
            self.peers.dial_hosts(&[host]).await;
            return Some(MeetReply::default());
        }
        if record(self.address_book.this_node())?.kind != NodeKind::Full
            || record(wanted)?.region != from.region
        {
            return None;
        }
        let host = self.peers.observed_address(&self.address_book.address(wanted)?.key())?;
        let here = self.peers.observed_address(&key)?;
        let introduction = MeetRequest { version: VERSION, node: requester.get(), host: here.to_string() };
        self.call_introducer(wanted, &introduction).await?;
        Some(MeetReply { host: host.to_string() })
    }

    fn edges(&self) -> BTreeSet<NodeId> {
        self.metadata.members().borrow().edges.clone()
    }
}

/// Whether `address` includes `seen`, the address from which the node's packets arrive.
fn lists_address(address: &PeerAddress, seen: SocketAddr) -> bool {
    let is_there =
        |host: &peer::HostPort| host.port() == seen.port() && host.ip().is_none_or(|ip| ip == seen.ip());
    address.hosts().iter().any(is_there)
}
