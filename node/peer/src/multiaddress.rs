//! Converts socket addresses to libp2p multiaddresses and back, and resolves host names.

use std::net::{IpAddr, SocketAddr};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol as Part;
use proto::identity::HostPort;
use proto::identity::PeerKey;

use crate::identity::key_of;
use crate::protocol::ConnectionClass;

/// Maximum number of IP addresses that are tried for one name.
const MAX_ADDRESSES_PER_NAME: usize = 4;

pub(crate) fn multiaddr(class: ConnectionClass, address: SocketAddr) -> Multiaddr {
    let host = Multiaddr::from(address.ip());
    match class {
        ConnectionClass::Control => host.with(Part::Udp(address.port())).with(Part::QuicV1),
        ConnectionClass::Bulk => host.with(Part::Tcp(address.port())),
    }
}

/// Returns the IP address and port at the start of a multiaddress.
pub(crate) fn socket_address(address: &Multiaddr) -> Option<SocketAddr> {
    let mut parts = address.iter();
    let ip = match parts.next()? {
        Part::Ip4(ip) => IpAddr::V4(ip),
        Part::Ip6(ip) => IpAddr::V6(ip),
        _ => return None,
    };
    match parts.next()? {
        Part::Tcp(port) | Part::Udp(port) => Some(SocketAddr::new(ip, port)),
        _ => None,
    }
}

/// Returns the key that a dial of this multiaddress expects.
pub(crate) fn peer_key(address: &Multiaddr) -> Option<PeerKey> {
    address.iter().find_map(|part| if let Part::P2p(peer) = part { key_of(peer) } else { None })
}

/// Resolves host names with the system's resolver and returns all addresses. Skips names that do not resolve. Cancel
/// safe.
pub(crate) async fn resolve(hosts: &[HostPort]) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for host in hosts {
        match (host.ip(), host.name()) {
            (Some(ip), _) => addresses.push(SocketAddr::new(ip, host.port())),
            (None, Some(name)) => match tokio::net::lookup_host((name, host.port())).await {
                Ok(resolved) => addresses.extend(resolved.take(MAX_ADDRESSES_PER_NAME)),
                Err(error) => tracing::debug!(host = %host, %error, "cannot resolve the host name of a peer"),
            },
            (None, None) => {}
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_address_survives_both_links() {
        for text in ["10.1.2.3:5001", "[::1]:1"] {
            let address: SocketAddr = text.parse().expect("an address");
            for class in ConnectionClass::ALL {
                assert_eq!(socket_address(&multiaddr(class, address)), Some(address));
            }
        }
        let other: Multiaddr = "/dns/host/tcp/1".parse().expect("a multiaddress");
        assert_eq!(socket_address(&other), None);
    }
}
