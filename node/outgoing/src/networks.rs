//! Decides which IP addresses may be reached: all public ones, and the private ones that the operator allows.
//!
//! Users can put URLs into rules. Without this check, they could read from machines in this node's network (server-side
//! request forgery). The list follows IANA's special-purpose address registries (RFC 6890 and its updates).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

use ipnet::IpNet;
use parking_lot::RwLock;

/// Networks that are not globally reachable, or are for multicast.
const SPECIAL_PURPOSE_NETWORKS: [&str; 26] = [
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "192.88.99.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "224.0.0.0/4",
    "240.0.0.0/4",
    "::/128",
    "::1/128",
    "64:ff9b:1::/48",
    "100::/64",
    "2001::/23",
    "2001:db8::/32",
    "3fff::/20",
    "5f00::/16",
    "fc00::/7",
    "fe80::/10",
    "ff00::/8",
];

/// Private networks that the operator allows (`--outgoing-networks`). Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct AllowedNetworks(Arc<RwLock<Vec<IpNet>>>);

/// Error of a text that is not a list of networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected networks such as 10.0.0.0/8, separated by commas")]
pub struct ParseNetworksError;

impl FromStr for AllowedNetworks {
    type Err = ParseNetworksError;

    /// Parses networks and single addresses, separated by commas. An empty text is an empty list.
    fn from_str(text: &str) -> Result<Self, ParseNetworksError> {
        let one = |text: &str| {
            let text = text.trim();
            text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).map_err(|_| ParseNetworksError)
        };
        let networks = text.split(',').filter(|one| !one.trim().is_empty()).map(one);
        Ok(Self(Arc::new(RwLock::new(networks.collect::<Result<_, _>>()?))))
    }
}

impl AllowedNetworks {
    /// Replaces the list of all clones. Open connections stay.
    pub fn replace(&self, new: &Self) {
        let new = new.0.read().clone();
        *self.0.write() = new;
    }

    pub fn allows(&self, address: IpAddr) -> bool {
        let address = embedded_ipv4(address);
        let is_in = |network: &IpNet| network.contains(&address);
        let is_special = SPECIAL_PURPOSE_NETWORKS
            .iter()
            .filter_map(|text| text.parse().ok())
            .any(|network| is_in(&network));
        !is_special || self.0.read().iter().any(is_in)
    }
}

/// Returns the IPv4 address that an IPv6 address embeds, because both reach the same machine (RFC 4291 §2.5.5, RFC
/// 6052, RFC 3056).
fn embedded_ipv4(address: IpAddr) -> IpAddr {
    let IpAddr::V6(six) = address.to_canonical() else { return address.to_canonical() };
    let embedded = |at: usize| {
        let bytes = six.octets();
        Ipv4Addr::new(bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3])
    };
    match six.segments() {
        [0x64, 0xff9b, 0, 0, 0, 0, _, _] => embedded(12).into(),
        [0x2002, ..] => embedded(2).into(),
        // IPv4-compatible addresses (deprecated). `::` and `::1` are not among them.
        [0, 0, 0, 0, 0, 0, high, _] if high != 0 => embedded(12).into(),
        _ => Ipv6Addr::from(six.segments()).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_special_network_is_one() {
        assert!(SPECIAL_PURPOSE_NETWORKS.iter().all(|text| text.parse::<IpNet>().is_ok()));
    }

    #[test]
    fn private_addresses_are_reached_only_if_they_are_allowed() {
        let admits = |networks: &str, address: &str| {
            networks
                .parse::<AllowedNetworks>()
                .expect("networks")
                .allows(address.parse().expect("an address"))
        };
        for address in ["1.1.1.1", "172.32.0.1", "2606:4700::1111", "::ffff:8.8.8.8", "64:ff9b::808:808"] {
            assert!(admits("", address), "{address}");
        }
        for address in [
            "127.0.0.1",
            "10.1.2.3",
            "169.254.169.254",
            "100.100.100.200",
            "0.0.0.0",
            "255.255.255.255",
            "::1",
            "::",
            "fd00::1",
            "fe80::1",
            "::ffff:127.0.0.1",
            "::127.0.0.1",
            "64:ff9b::7f00:1",
            "2002:7f00:1::",
            "2001::1",
        ] {
            assert!(!admits("", address), "{address}");
        }
        assert!(admits("10.0.0.0/8, ::1", "10.1.2.3") && admits("10.0.0.0/8, ::1", "::1"));
        assert!(admits("127.0.0.1", "::ffff:127.0.0.1") && !admits("127.0.0.1", "127.0.0.2"));
        assert_eq!("10.0.0.0/33".parse::<AllowedNetworks>().err(), Some(ParseNetworksError));
    }
}
