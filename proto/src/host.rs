//! Recognizes the hosts of URLs that name this machine.

use std::net::{Ipv4Addr, Ipv6Addr};

/// Returns whether the host of a URL, with or without a port, is `localhost` or a loopback address.
pub fn is_loopback(host: &str) -> bool {
    if let Some((address, _)) = host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address.parse::<Ipv6Addr>().is_ok_and(|address| address.to_canonical().is_loopback());
    }
    let name = host.split_once(':').map_or(host, |(name, _)| name);
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<Ipv4Addr>().is_ok_and(|address| address.is_loopback())
}
