//! Discovers members in the same network segment by multicast DNS (RFC 6762), with libp2p's implementation.
//!
//! Every host in the segment can learn this node's key and addresses. Only addresses of members are used; addresses of
//! a limited number of other nodes are stored too, because each node announces itself only once and may become a member
//! soon. An address is only a hint: the node there must prove its key like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::transport::ListenerId;
use libp2p::mdns::{Config, Event, tokio::Behaviour};
use libp2p::swarm::behaviour::{ExpiredListenAddr, NewListenAddr};
use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{Multiaddr, PeerId};
use parking_lot::Mutex;
use proto::identity::PeerKey;

use crate::error::StartError;
use crate::identity::key_of;
use crate::members::Members;
use crate::multiaddress;

/// Maximum number of addresses stored for each node.
const MAX_ADDRESSES_PER_NODE: usize = 4;
/// Maximum number of stored nodes that are not members.
const MAX_NON_MEMBERS: usize = 256;
/// Maximum number of responses that libp2p stores. Beyond it, discovery is restarted.
const MAX_RESPONSES: usize = 4096;
/// How long others cache the response of this node.
const TTL: Duration = Duration::from_secs(120);
/// Time between two queries after the first response.
const QUERY_INTERVAL: Duration = Duration::from_secs(30);

/// Discovered addresses. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct MdnsAddresses(Arc<Mutex<BTreeMap<PeerKey, BTreeSet<SocketAddr>>>>);

impl MdnsAddresses {
    /// Returns the addresses of the nodes that `is_wanted` selects.
    pub(crate) fn addresses(&self, is_wanted: impl Fn(&PeerKey) -> bool) -> Vec<SocketAddr> {
        self.0
            .lock()
            .iter()
            .filter(|(key, _)| is_wanted(key))
            .flat_map(|(_, addresses)| addresses.clone())
            .collect()
    }

    /// Stores an address that was announced for `key`.
    fn insert(&self, key: PeerKey, address: SocketAddr, members: &Members) {
        let mut addresses = self.0.lock();
        let strangers = || addresses.keys().filter(|key| !members.contains(key)).count();
        if members.contains(&key) || addresses.contains_key(&key) || strangers() < MAX_NON_MEMBERS {
            let addresses = addresses.entry(key).or_default();
            if addresses.len() < MAX_ADDRESSES_PER_NODE {
                addresses.insert(address);
            }
        }
    }

    fn remove(&self, key: &PeerKey, address: &SocketAddr) {
        let mut nodes = self.0.lock();
        let Some(addresses) = nodes.get_mut(key) else { return };
        addresses.remove(address);
        if addresses.is_empty() {
            nodes.remove(key);
        }
    }

    fn remove_non_members(&self, members: &Members) {
        self.0.lock().retain(|key, _| members.contains(key));
    }
}

/// Multicast DNS discovery, as part of the control connections' behaviour.
pub(crate) struct MdnsDiscovery {
    local_peer: PeerId,
    mdns: Behaviour,
    listening: Vec<(ListenerId, Multiaddr)>,
    addresses: MdnsAddresses,
}

impl MdnsDiscovery {
    /// Starts the discovery. Must be called inside a tokio runtime.
    pub(crate) fn new(local_peer: PeerId, addresses: MdnsAddresses) -> Result<Self, StartError> {
        let mdns = start_mdns(local_peer).map_err(StartError::Discovery)?;
        Ok(Self { local_peer, mdns, listening: Vec::new(), addresses })
    }

    /// Updates the addresses on which this node listens.
    pub(crate) fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }) => {
                self.listening.push((listener_id, addr.clone()));
            }
            FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }) => {
                self.listening.retain(|(id, address)| (*id, address) != (listener_id, addr));
            }
            _ => return,
        }
        self.mdns.on_swarm_event(event);
    }

    /// Stores new responses. Wakes the task when there are more.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, members: &Members) {
        while let Poll::Ready(event) = self.mdns.poll(cx) {
            match event {
                ToSwarm::GenerateEvent(Event::Discovered(addresses)) => {
                    for (key, address) in addresses.into_iter().filter_map(to_socket_address) {
                        self.addresses.insert(key, address, members);
                    }
                }
                ToSwarm::GenerateEvent(Event::Expired(expired)) => {
                    expired
                        .into_iter()
                        .filter_map(to_socket_address)
                        .for_each(|(key, address)| self.addresses.remove(&key, &address));
                }
                // Other events would make the swarm store addresses of any host.
                _ => {}
            }
            if self.mdns.discovered_nodes().len() > MAX_RESPONSES {
                self.restart();
                // The new discovery reports no expiry of earlier responses.
                self.addresses.remove_non_members(members);
            }
        }
    }

    fn restart(&mut self) {
        tracing::warn!("too many responses to multicast DNS queries: restarting the discovery");
        match start_mdns(self.local_peer) {
            Ok(mdns) => self.mdns = mdns,
            Err(error) => tracing::warn!(%error, "cannot restart the multicast DNS discovery"),
        }
        for (listener_id, addr) in &self.listening {
            let event = NewListenAddr { listener_id: *listener_id, addr };
            self.mdns.on_swarm_event(FromSwarm::NewListenAddr(event));
        }
    }
}

fn start_mdns(local_peer: PeerId) -> io::Result<Behaviour> {
    Behaviour::new(Config { ttl: TTL, query_interval: QUERY_INTERVAL, enable_ipv6: false }, local_peer)
}

fn to_socket_address((peer, address): (PeerId, Multiaddr)) -> Option<(PeerKey, SocketAddr)> {
    Some((key_of(peer)?, multiaddress::socket_address(&address)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_places_of_each_are_remembered_and_few_strangers() {
        let key = |number: u16| PeerKey::new(std::array::from_fn(|at| number.to_be_bytes()[at % 2]));
        let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let (addresses, members): (_, Members) = (MdnsAddresses::default(), [key(1)].into_iter().collect());
        for port in 1..100 {
            addresses.insert(key(1), address(port), &members);
        }
        assert_eq!(addresses.addresses(|_| true), (1..=4).map(address).collect::<Vec<_>>());
        addresses.remove(&key(1), &address(1));
        assert_eq!(addresses.addresses(|_| true).len(), MAX_ADDRESSES_PER_NODE - 1);
        for other in 2..1000 {
            addresses.insert(key(other), address(7), &members);
        }
        assert_eq!(addresses.0.lock().len(), MAX_NON_MEMBERS + 1);
        assert_eq!(
            addresses.addresses(|wanted| *wanted == key(2)),
            [address(7)],
            "a stored node can become a member later"
        );
        let others: Members = [key(1), key(999)].into_iter().collect();
        addresses.insert(key(999), address(7), &others);
        assert_eq!(
            addresses.addresses(|wanted| *wanted == key(999)),
            [address(7)],
            "other nodes never displace a member"
        );
    }

    #[test]
    fn removed_non_members_make_room_for_others() {
        let key = |number: usize| PeerKey::new(std::array::from_fn(|at| number.to_le_bytes()[at % 2]));
        let address = SocketAddr::from(([10, 0, 0, 1], 7));
        let (addresses, members): (_, Members) = (MdnsAddresses::default(), [key(0)].into_iter().collect());
        for number in 0..=MAX_NON_MEMBERS {
            addresses.insert(key(number), address, &members);
        }
        addresses.remove(&key(1), &address);
        addresses.insert(key(999), address, &members);
        assert_eq!(addresses.addresses(|wanted| *wanted == key(999)), [address]);
        addresses.remove_non_members(&members);
        assert_eq!(addresses.0.lock().keys().collect::<Vec<_>>(), [&key(0)]);
    }
}
