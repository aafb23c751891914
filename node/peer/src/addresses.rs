//! Addresses of peers, whether they are connected, and which nodes are at an address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use proto::identity::{HostPort, PeerKey};
use tokio::time::timeout;

use crate::multiaddress;
use crate::peers::Peers;
use crate::protocol::ConnectionClass;
use crate::swarm::NodeAtAddress;

/// Why no node is known at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentifyError {
    #[error("does not resolve")]
    Unresolved,
    #[error("does not respond over UDP: start that node, or open its port for both UDP and TCP")]
    Silent,
    #[error("cannot be reached from {0}: set --peer-listen to [::]:{port}, or to an address in the same network", port = .0.port())]
    OtherNetwork(SocketAddr),
}

/// Nodes at the IP addresses of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostNodes {
    /// At least one. Each node is listed once.
    pub nodes: Vec<NodeAtAddress>,
    /// Whether a node responded at every IP address.
    pub is_complete: bool,
}

impl Peers {
    /// Starts to dial these hosts, and members that were discovered in the network segment. Connected members can then
    /// be called even if their configured address is wrong. Resolves host names first. Cancel safe.
    pub async fn dial_hosts(&self, hosts: &[HostPort]) {
        for address in self.0.discovered.addresses(|key| !self.is_connected(ConnectionClass::Control, key)) {
            self.0.control.dial_address(address);
        }
        for address in multiaddress::resolve(hosts).await {
            self.0.control.dial_address(address);
        }
    }

    /// Returns the nodes at this host, whatever their keys. Only [`crate::Protocol`]s that anyone may call work with
    /// them, unless they are members. Cancel safe.
    pub async fn identify(&self, host: &HostPort, time_limit: Duration) -> Result<HostNodes, IdentifyError> {
        let time_limit = if self.0.shared.is_edge() {
            time_limit.max(self.0.shared.dial_timeout(None))
        } else {
            time_limit
        };
        let resolved = timeout(time_limit, multiaddress::resolve(std::slice::from_ref(host))).await;
        let mut addresses = resolved.unwrap_or_default();
        // Prefers this node's IP version: all nodes usually listen on the same one.
        let own = self.local_address();
        if addresses.iter().any(|address| address.is_ipv4() == own.is_ipv4()) {
            addresses.retain(|address| address.is_ipv4() == own.is_ipv4());
        }
        if addresses.is_empty() {
            return Err(IdentifyError::Unresolved);
        }
        let found = join_all(addresses.iter().map(|address| self.node_at(*address, time_limit))).await;
        let is_complete = found.iter().all(Option::is_some);
        let mut nodes: Vec<NodeAtAddress> = Vec::new();
        for node in found.into_iter().flatten() {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        if !nodes.is_empty() {
            Ok(HostNodes { nodes, is_complete })
        } else if addresses.iter().any(|address| self.shares_network(address.ip())) {
            Err(IdentifyError::Silent)
        } else {
            Err(IdentifyError::OtherNetwork(own))
        }
    }

    /// Whether the address on which this node listens can exchange packets with `other`, by their kinds alone.
    fn shares_network(&self, other: IpAddr) -> bool {
        let own = self.local_address().ip();
        let is_dual_stack = own.is_ipv6() && own.is_unspecified();
        (is_dual_stack || own.is_ipv4() == other.is_ipv4()) && (!own.is_loopback() || other.is_loopback())
    }

    /// Returns the addresses at which this node accepts connections. For `0.0.0.0` and `[::]`, these are the addresses
    /// of the interfaces that are up; those of loopback only if there are no others.
    pub fn listen_addresses(&self) -> std::io::Result<Vec<SocketAddr>> {
        let own = self.local_address();
        if !own.ip().is_unspecified() {
            return Ok(vec![own]);
        }
        let mut interfaces = if_addrs::get_if_addrs()?;
        interfaces
            .retain(|found| found.is_oper_up() && !found.is_link_local() && self.shares_network(found.ip()));
        if interfaces.iter().any(|found| !found.is_loopback()) {
            interfaces.retain(|found| !found.is_loopback());
        }
        Ok(interfaces.iter().map(|found| SocketAddr::new(found.ip(), own.port())).collect())
    }

    pub(crate) async fn node_at(&self, address: SocketAddr, time_limit: Duration) -> Option<NodeAtAddress> {
        if address == self.local_address() {
            return Some(NodeAtAddress::ThisNode);
        }
        timeout(time_limit, self.0.control.identify(address)).await.ok()?.ok()
    }

    pub fn is_connected(&self, class: ConnectionClass, key: &PeerKey) -> bool {
        self.handle(class).table.newest(key).is_some()
    }

    /// Returns the address from which this peer's packets arrive, if there is a control connection. Behind NAT it
    /// differs from the address on which the peer listens.
    pub fn observed_address(&self, key: &PeerKey) -> Option<SocketAddr> {
        self.0.control.table.observed_address(key)
    }
}
