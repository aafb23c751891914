//! Address book: keys and addresses of the other nodes.
//!
//! The keys come from the cluster's membership or, before this node has joined, from its join token. The addresses come
//! from the membership and from what nodes report (`address_gossip`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::Metadata;
use cluster_core::state;
use macros::boxed;
use parking_lot::Mutex;
use peer::{Members, PeerAddress};
use proto::identity::{MAX_HOSTS, NodeId, PeerKey};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::node_key::derive_node_id;

/// How long a node that a member reported is accepted although this node's membership lacks it. A node that was offline
/// catches up with the log in this time. After that, only the membership counts.
const REPORTED_MEMBER_TTL: Duration = Duration::from_secs(60);

/// Current addresses of all nodes. Clones share its state.
#[derive(Clone)]
pub struct AddressBook {
    node: NodeId,
    addresses: watch::Receiver<Arc<BTreeMap<NodeId, PeerAddress>>>,
}

/// A node's addresses since one of its starts. A later start has a higher `incarnation`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStart {
    pub incarnation: u64,
    pub address: PeerAddress,
}

/// Writes the addresses that an [`AddressBook`] reads. Clones share its state.
#[derive(Clone)]
pub struct AddressBookWriter(Arc<Inner>);

struct Inner {
    keys: watch::Sender<Members>,
    addresses: watch::Sender<Arc<BTreeMap<NodeId, PeerAddress>>>,
    known: Mutex<KnownNodes>,
}

#[derive(Default)]
struct KnownNodes {
    members: BTreeMap<NodeId, PeerAddress>,
    edges: BTreeSet<NodeId>,
    /// Latest known start of each node, and when it was reported.
    starts: BTreeMap<NodeId, (NodeStart, Instant)>,
}

/// Handles to one address book.
pub struct AddressBookHandles {
    pub address_book: AddressBook,
    pub address_writer: AddressBookWriter,
    /// Accepted keys, for [`peer::Peers::start`].
    pub keys: watch::Receiver<Members>,
}

/// Creates an empty address book.
pub fn address_book(node: NodeId) -> AddressBookHandles {
    let (keys, known_keys) = watch::channel(Members::default());
    let (addresses, known) = watch::channel(Arc::default());
    let inner = Inner { keys, addresses, known: Mutex::default() };
    AddressBookHandles {
        address_book: AddressBook { node, addresses: known },
        address_writer: AddressBookWriter(Arc::new(inner)),
        keys: known_keys,
    }
}

impl AddressBook {
    /// Returns the address of `node`, if it is known.
    pub fn address(&self, node: NodeId) -> Option<PeerAddress> {
        self.addresses.borrow().get(&node).cloned()
    }

    pub fn key(&self, node: NodeId) -> Option<PeerKey> {
        self.addresses.borrow().get(&node).map(PeerAddress::key)
    }

    /// Returns all known nodes.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.addresses.borrow().keys().copied().collect()
    }

    pub fn this_node(&self) -> NodeId {
        self.node
    }
}

impl KnownNodes {
    /// Stores a start unless a newer one is known. Returns whether that may change [`Self::addresses`].
    fn record(&mut self, start: NodeStart) -> bool {
        let Some(node) = derive_node_id(start.address.key().as_bytes()) else { return false };
        let known = self.starts.get(&node).map(|(known, _)| known);
        if known.is_some_and(|known| known.incarnation > start.incarnation) {
            return false;
        }
        // Without a leader, a node hears hundreds of known addresses a round, and publishing copies all members.
        let is_new = known != Some(&start) || !self.members.contains_key(&node);
        self.starts.insert(node, (start, Instant::now()));
        is_new
    }

    /// Returns all nodes with all of their addresses. Reported addresses come first.
    fn addresses(&self, now: Instant) -> BTreeMap<NodeId, PeerAddress> {
        let mut all = self.members.clone();
        for (node, (start, reported_at)) in &self.starts {
            let address = match self.members.get(node) {
                Some(member) => merge_addresses(&start.address, member),
                None if now.duration_since(*reported_at) < REPORTED_MEMBER_TTL => start.address.clone(),
                None => continue,
            };
            all.insert(*node, address);
        }
        all
    }
}

/// Merges two addresses with the same key. The hosts of `first` come first; hosts beyond [`MAX_HOSTS`] are dropped.
fn merge_addresses(first: &PeerAddress, second: &PeerAddress) -> PeerAddress {
    let mut hosts = first.hosts().to_vec();
    hosts.extend(second.hosts().iter().filter(|host| !first.hosts().contains(host)).cloned());
    hosts.truncate(MAX_HOSTS);
    PeerAddress::new(first.key(), hosts).unwrap_or_else(|_| first.clone())
}

impl AddressBookWriter {
    /// Publishes keys and addresses to their readers. Reports that are too old are left out.
    pub fn publish(&self) {
        let addresses = Arc::new(self.0.known.lock().addresses(Instant::now()));
        let keys: Members = addresses.values().map(PeerAddress::key).collect();
        let keys = keys.with_edges(
            self.0.known.lock().edges.iter().filter_map(|edge| addresses.get(edge)).map(PeerAddress::key),
        );
        self.0.keys.send_if_modified(|current| {
            let is_new = *current != keys;
            *current = keys;
            is_new
        });
        self.0.addresses.send_if_modified(|current| {
            let is_new = *current != addresses;
            *current = addresses;
            is_new
        });
    }

    /// Replaces the members.
    pub fn set_members(&self, members: impl IntoIterator<Item = PeerAddress>) {
        let named = |address: PeerAddress| Some((derive_node_id(address.key().as_bytes())?, address));
        self.0.known.lock().members = members.into_iter().filter_map(named).collect();
        self.publish();
    }

    /// Adds a node's start, as reported by that node or by another member. It is ignored if a later start is known.
    pub fn report(&self, start: NodeStart) {
        if self.0.known.lock().record(start) {
            self.publish();
        }
    }

    /// Returns the latest known start of `node`.
    pub fn latest_start(&self, node: NodeId) -> Option<NodeStart> {
        self.0.known.lock().starts.get(&node).map(|(start, _)| start.clone())
    }

    /// Publishes the current members, with the addresses in their records.
    ///
    /// Addresses are copied from the records to the membership only while there is a leader, so the membership may have
    /// old ones. Does nothing if there are no members, as on a node that waits to be added.
    pub fn publish_members(&self, metadata: &Metadata) {
        let current = metadata.members().borrow().clone();
        let addresses: Vec<PeerAddress> =
            current.members.values().filter_map(|member| member.address.parse().ok()).collect();
        if addresses.is_empty() {
            return;
        }
        // An unreadable state is not handled here: other code then stops this node.
        let records = metadata.read_local().ok().and_then(|reader| state::node::nodes(&reader).ok());
        for (_, record) in records.unwrap_or_default() {
            if let Some(address) = record.address() {
                self.0.known.lock().record(NodeStart { incarnation: record.incarnation, address });
            }
        }
        self.0.known.lock().edges = current.edges;
        self.set_members(addresses);
    }

    /// Publishes each change of the membership until `stop`.
    #[boxed]
    pub async fn run(self, metadata: Metadata, stop: CancellationToken) {
        let mut members = metadata.members();
        loop {
            members.mark_unchanged();
            self.publish_members(&metadata);
            let Some(Ok(())) = stop.run_until_cancelled(members.changed()).await else { break };
        }
        // Raft also ends when its disk fails, which is no reason for a restart.
        stop.cancelled().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(key: char, hosts: &str) -> PeerAddress {
        format!("{}@{hosts}", key.to_string().repeat(64)).parse().expect("an address")
    }

    fn node_start(incarnation: u64, address: PeerAddress) -> NodeStart {
        NodeStart { incarnation, address }
    }

    #[test]
    fn a_member_is_where_it_was_last_heard_of_or_where_the_membership_says() {
        let this = NodeId::new(1).expect("a node");
        let AddressBookHandles { address_book, address_writer, keys } = address_book(this);
        let old = address('1', "a:1");
        let node = derive_node_id(old.key().as_bytes()).expect("a node");
        address_writer.set_members([old]);
        address_writer.report(node_start(2, address('1', "b:1,a:1")));
        address_writer.report(node_start(1, address('1', "c:1")));
        assert_eq!(address_book.address(node), Some(address('1', "b:1,a:1")));
        assert!(keys.borrow().contains(&address('1', "a:1").key()));
        assert_eq!(address_writer.latest_start(node), Some(node_start(2, address('1', "b:1,a:1"))));
    }

    #[test]
    fn a_reported_node_expires_unless_it_becomes_a_member() {
        let told = address('2', "d:1");
        let node = derive_node_id(told.key().as_bytes()).expect("a node");
        let now = Instant::now();
        let mut known = KnownNodes::default();
        known.starts.insert(node, (node_start(1, told.clone()), now));
        assert_eq!(known.addresses(now).get(&node), Some(&told));
        assert!(known.addresses(now + REPORTED_MEMBER_TTL).is_empty());
        known.members.insert(node, told);
        assert!(known.addresses(now + REPORTED_MEMBER_TTL).contains_key(&node));
    }

    #[test]
    fn a_repeated_address_of_a_member_is_not_published_again() {
        let (member, mut known) = (address('1', "a:1"), KnownNodes::default());
        known.members.insert(derive_node_id(member.key().as_bytes()).expect("a node"), member);
        for (key, hosts, is_new) in [
            ('1', "a:1", true),
            ('1', "a:1", false),
            ('1', "b:1", true),
            ('2', "c:1", true),
            ('2', "c:1", true),
        ] {
            assert_eq!(known.record(node_start(1, address(key, hosts))), is_new, "{key} at {hosts}");
        }
    }
}
