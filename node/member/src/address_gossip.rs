//! Address gossip: nodes regularly tell each other their addresses and incarnations.
//!
//! A node that returns with a new address calls the other nodes, so they find it before a leader has recorded the
//! address. A node without a leader gets the addresses of all nodes in reply. Two processes that run as the same node
//! also learn of each other this way, no matter which of them gets the log from the leader. An edge that follows a full
//! node sends nothing, because the log contains the same information.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::{Metadata, StateReader};
use cluster_core::record::NodeRecord;
use cluster_core::{format_level, state};
use futures::future::join_all;
use macros::boxed;
use peer::{CallError, ConnectionClass, HostPort, PeerAddress, PeerKey, Peers, Protocol};
use prost::Message as _;
use proto::identity::NodeId;
use proto::wire::peer as wire;

use crate::address_book::{AddressBook, AddressBookWriter, NodeStart};
use crate::join;
use crate::node_key::derive_node_id;

/// Version of the messages that this release sends and accepts.
const VERSION: u32 = 1;
/// Maximum time for a node to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of nodes in a reply.
const MAX_ADDRESSES: usize = 64;
/// Number of nodes without a vote that a node without a leader calls in one round. Kept small: when hundreds of nodes
/// lose the leader at once, many handshakes would delay finding it again.
const NON_VOTERS_PER_ROUND: usize = 3;

/// Sends and answers hello messages.
pub struct AddressGossip {
    pub peers: Peers,
    pub metadata: Metadata,
    pub address_book: AddressBook,
    pub address_writer: AddressBookWriter,
    /// Address at which others reach this node.
    pub own_address: PeerAddress,
    /// Incarnation of this process.
    pub incarnation: u64,
    /// Further addresses where other nodes may be, as the operator gave them.
    pub extra_addresses: Vec<HostPort>,
    /// Number of rounds without a leader so far. Makes each round call different non-voters.
    pub rounds: usize,
}

/// Result of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GossipResult {
    /// This node knows no leader.
    pub has_no_leader: bool,
    /// A voter has no record of this node or refuses its requests, as after its removal. A voter that is behind may
    /// lack the record too, so [`AddressGossip::find_removal`] decides.
    pub may_be_removed: bool,
    /// Latest incarnation of this node in a voter's records. 0: none.
    pub registered_incarnation: u64,
    /// Latest incarnation of this node that sent hello to a voter. 0: none.
    pub reported_incarnation: u64,
}

impl AddressGossip {
    /// Answers hello messages from now on.
    pub fn serve(&self) {
        let (metadata, address_writer) = (self.metadata.clone(), self.address_writer.clone());
        self.peers.serve(Protocol::AddressGossip, move |key, message| {
            let reply = reply_to(&metadata, &address_writer, key, &message);
            async move { reply.map(|reply| reply.encode_to_vec()) }
        });
    }

    /// Sends hello to the voters, in one round of at most a second.
    ///
    /// Without a leader, also calls some other nodes and the addresses that the operator gave. An edge that knows a
    /// leader sends nothing. Cancel safe.
    #[boxed]
    pub async fn run_round(&mut self) -> GossipResult {
        let is_lost = !self.metadata.has_leader().await;
        self.address_writer.publish();
        if is_lost {
            self.find_missing().await;
        }
        let message = self.hello(is_lost);
        let (voters, recipients) = (self.voters(), self.recipients(is_lost));
        let calls = recipients.into_iter().map(|(node, address)| {
            let (peers, message) = (&self.peers, message.clone());
            async move { (node, peers.call(&address, Protocol::AddressGossip, message, REPLY_TIMEOUT).await) }
        });
        let mut result = GossipResult { has_no_leader: is_lost, ..GossipResult::default() };
        let edges = self.metadata.members().borrow().edges.clone();
        for (node, reply) in join_all(calls).await {
            let is_voter = voters.contains(&node);
            result.may_be_removed |= is_voter && matches!(reply, Err(CallError::Refused));
            let reply = reply.ok().and_then(|reply| wire::HelloReply::decode(reply.as_slice()).ok());
            let Some(reply) = reply else { continue };
            // These numbers can stop this node, so only voters are trusted with them.
            if is_voter {
                // A voter still replies to a removed node for up to a minute, while its address book has that node.
                result.may_be_removed |= reply.registered == 0;
                result.registered_incarnation = result.registered_incarnation.max(reply.registered);
                result.reported_incarnation = result.reported_incarnation.max(reply.heard);
            }
            // An edge may run where its owner is not trusted with the cluster. Only other edges use the addresses that
            // it sends.
            if edges.contains(&node) && !edges.contains(&self.address_book.this_node()) {
                continue;
            }
            // Only a node without a leader needs the addresses of others.
            for other in reply.others.into_iter().take(if is_lost { MAX_ADDRESSES } else { 0 }) {
                let Ok(address) = other.address.parse::<PeerAddress>() else { continue };
                if address.key() != self.own_address.key() {
                    self.address_writer.report(NodeStart { incarnation: other.incarnation, address });
                }
            }
        }
        result
    }

    /// Asks `node` for the newest format level that it supports. Takes at most a second. Cancel safe.
    #[boxed]
    pub async fn ask_level(&self, node: NodeId) -> Option<u32> {
        let address = self.address_book.address(node)?;
        let reply = self
            .peers
            .call(&address, Protocol::AddressGossip, self.hello(false), REPLY_TIMEOUT)
            .await
            .ok()?;
        Some(wire::HelloReply::decode(reply.as_slice()).ok()?.newest_level)
    }

    fn hello(&self, is_lost: bool) -> Vec<u8> {
        let hosts = self.own_address.hosts().iter().map(ToString::to_string).collect();
        wire::Hello { version: VERSION, incarnation: self.incarnation, hosts, is_lost }.encode_to_vec()
    }

    /// Asks the voters whether this node was removed from the cluster. `None`: no voter confirms a removal. Cancel
    /// safe.
    #[boxed]
    pub async fn find_removal(&self) -> Option<wire::Removed> {
        let cluster =
            self.metadata.read_local().ok().and_then(|reader| state::cluster::cluster(&reader).ok()?);
        let cluster = cluster?;
        let voters = self.voters().into_iter().filter(|voter| *voter != self.address_book.this_node());
        let addresses: Vec<PeerAddress> =
            voters.filter_map(|voter| self.address_book.address(voter)).collect();
        join::find_removal(&self.peers, cluster.cluster_id, &addresses).await
    }

    /// Returns the nodes that get a hello in this round.
    fn recipients(&mut self, has_no_leader: bool) -> Vec<(NodeId, PeerAddress)> {
        // An edge that follows a node learns its own record from the log. Calls would only cost the other nodes
        // connections.
        if !has_no_leader && self.metadata.members().borrow().edges.contains(&self.address_book.this_node()) {
            return Vec::new();
        }
        let mut nodes = self.voters();
        if has_no_leader {
            let others: Vec<NodeId> = self.address_book.nodes().difference(&nodes).copied().collect();
            let turn = self.rounds.wrapping_mul(NON_VOTERS_PER_ROUND).checked_rem(others.len()).unwrap_or(0);
            self.rounds = self.rounds.wrapping_add(1);
            nodes.extend(others.iter().cycle().skip(turn).take(others.len().min(NON_VOTERS_PER_ROUND)));
        }
        nodes.remove(&self.address_book.this_node());
        nodes.into_iter().filter_map(|node| Some((node, self.address_book.address(node)?))).collect()
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.metadata.members().borrow().voters.clone()
    }

    /// Dials `extra_addresses` and searches the local network if any known node is not connected.
    async fn find_missing(&self) {
        let is_missing = |node: NodeId| {
            let address = self.address_book.address(node);
            node != self.address_book.this_node()
                && address
                    .is_some_and(|address| !self.peers.is_connected(ConnectionClass::Control, &address.key()))
        };
        if self.address_book.nodes().into_iter().any(is_missing) {
            // Names that do not resolve must not delay the round.
            let _ = tokio::time::timeout(REPLY_TIMEOUT, self.peers.dial_hosts(&self.extra_addresses)).await;
        }
    }
}

/// Answers a hello message. `None`: the message is invalid or of another version.
fn reply_to(
    metadata: &Metadata,
    address_writer: &AddressBookWriter,
    key: PeerKey,
    message: &[u8],
) -> Option<wire::HelloReply> {
    let hello = wire::Hello::decode(message).ok().filter(|hello| hello.version == VERSION)?;
    let hosts = hello.hosts.iter().map(|host| host.parse().ok()).collect::<Option<Vec<_>>>()?;
    let address = PeerAddress::new(key, hosts).ok()?;
    let node = derive_node_id(key.as_bytes())?;
    let reader = metadata.read_local().ok()?;
    let record = state::node::node(&reader, node).ok()?;
    // Nodes that were removed must not stay known.
    if record.is_some() {
        address_writer.report(NodeStart { incarnation: hello.incarnation, address });
    }
    let voters = metadata.members().borrow().voters.clone();
    let others =
        if hello.is_lost { other_addresses(&reader, address_writer, &voters, node)? } else { Vec::new() };
    Some(wire::HelloReply {
        registered: record.map_or(0, |record| record.incarnation),
        heard: address_writer.latest_start(node).map_or(0, |start| start.incarnation),
        others,
        newest_level: format_level::NEXT,
    })
}

/// Returns the addresses of all nodes but `requester`, the voters first. Only nodes with a record are included, so that
/// gossip is not passed on unchecked.
fn other_addresses(
    reader: &StateReader,
    address_writer: &AddressBookWriter,
    voters: &BTreeSet<NodeId>,
    requester: NodeId,
) -> Option<Vec<wire::Sighting>> {
    let mut records = state::node::nodes(reader).ok()?;
    records.retain(|(node, _)| *node != requester);
    records.sort_by_key(|(node, _)| !voters.contains(node));
    let sighting = |(node, record): (NodeId, NodeRecord)| {
        let registered = NodeStart { incarnation: record.incarnation, address: record.address()? };
        let heard =
            address_writer.latest_start(node).filter(|heard| heard.incarnation >= registered.incarnation);
        let NodeStart { incarnation, address } = heard.unwrap_or(registered);
        Some(wire::Sighting { incarnation, address: address.to_string() })
    };
    Some(records.into_iter().filter_map(sighting).take(MAX_ADDRESSES).collect())
}
