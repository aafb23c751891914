//! Address of a peer: its public key, and the hosts and ports at which it can be reached.
//!
//! Join tokens, records and the Raft membership store addresses as text: `KEY@host:port[,host:port…]`, where `KEY` is
//! the key in 64 hex digits. Parsing never resolves a host name.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use data_encoding::HEXLOWER;
use derive_more::Display;

use crate::text::consists_of;

/// Maximum number of addresses in `--peers`, and in `--peer-addresses`.
pub const MAX_HOSTS: usize = 8;
/// Maximum length of a host in bytes, without brackets (RFC 1035 §2.3.4).
pub const MAX_HOST: usize = 253;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("a peer's key is 64 lower-case hexadecimal digits")]
    Key,
    /// There is no `@` after the key.
    #[error("a peer's address is its key, @, and host:port, with commas between several")]
    Shape,
    #[error("a host is an IP address that names one machine (IPv6 in brackets) or a DNS name")]
    Host,
    #[error("a port is a number from 1 to 65535")]
    Port,
    #[error("a peer has at most {MAX_HOSTS} hosts")]
    TooMany,
}

/// Ed25519 public key of a peer, which identifies it in the network. Any 32 bytes are accepted: whether they are a
/// point of the curve is checked when a connection is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{}", HEXLOWER.encode(_0))]
pub struct PeerKey([u8; 32]);

impl PeerKey {
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for PeerKey {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let bytes = HEXLOWER.decode(text.as_bytes()).map_err(|_| AddressError::Key)?;
        bytes.try_into().map(Self).map_err(|_| AddressError::Key)
    }
}

/// IP address, or host name in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Host {
    Ip(IpAddr),
    Name(String),
}

impl Host {
    /// Refuses IPv6 addresses without brackets, because `::1:80` would be ambiguous.
    fn parse(text: &str) -> Result<Self, AddressError> {
        if let Some(inner) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let ip = inner.parse::<Ipv6Addr>().map_err(|_| AddressError::Host)?;
            return Self::ip(IpAddr::V6(ip));
        }
        if let Ok(ip) = text.parse::<Ipv4Addr>() {
            return Self::ip(IpAddr::V4(ip));
        }
        let name = text.to_ascii_lowercase();
        if is_name(&name) { Ok(Self::Name(name)) } else { Err(AddressError::Host) }
    }

    /// Refuses unspecified, multicast and broadcast addresses, because no connection can be made to them.
    fn ip(ip: IpAddr) -> Result<Self, AddressError> {
        let is_broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
        if ip.is_unspecified() || ip.is_multicast() || is_broadcast {
            return Err(AddressError::Host);
        }
        Ok(Self::Ip(ip))
    }
}

/// Returns whether the text is a DNS name in lower case. `_` is allowed because container networks use it. The last
/// label must neither be all digits nor begin with `0x`: resolvers read `127.1` or `0x7f000001` as IP addresses, which
/// would bypass all checks of IP addresses.
fn is_name(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_');
    let is_label =
        |part: &str| consists_of(part, 63, is_allowed) && !part.starts_with('-') && !part.ends_with('-');
    let is_number = |part: &str| part.starts_with("0x") || part.bytes().all(|byte| byte.is_ascii_digit());
    text.len() <= MAX_HOST && text.split('.').all(is_label) && !text.rsplit('.').next().is_none_or(is_number)
}

/// Host and port of a peer. The port is the same for UDP and TCP.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    host: Host,
    port: u16,
}

impl HostPort {
    /// Returns the IP address, or `None` if the host is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        match &self.host {
            Host::Ip(ip) => Some(*ip),
            Host::Name(_) => None,
        }
    }

    /// Returns the host name, or `None` if the host is an IP address.
    pub fn name(&self) -> Option<&str> {
        match &self.host {
            Host::Ip(_) => None,
            Host::Name(name) => Some(name),
        }
    }

    /// Returns the port, which is never 0.
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Ip(ip) => write!(f, "{}", SocketAddr::new(*ip, self.port)),
            Host::Name(name) => write!(f, "{name}:{}", self.port),
        }
    }
}

impl FromStr for HostPort {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (host, port) = text.rsplit_once(':').ok_or(AddressError::Port)?;
        // `u16::from_str` accepts a sign and leading zeros.
        if !port.bytes().all(|byte| byte.is_ascii_digit()) || port.starts_with('0') {
            return Err(AddressError::Port);
        }
        let port = port.parse().map_err(|_| AddressError::Port)?;
        Ok(Self { host: Host::parse(host)?, port })
    }
}

/// Key of a peer and at most [`MAX_HOSTS`] hosts, in order of preference. A peer that only makes outgoing connections
/// has no host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerAddress {
    key: PeerKey,
    hosts: Vec<HostPort>,
}

impl PeerAddress {
    /// Fails for more than [`MAX_HOSTS`] hosts.
    pub fn new(key: PeerKey, hosts: Vec<HostPort>) -> Result<Self, AddressError> {
        if hosts.len() > MAX_HOSTS { Err(AddressError::TooMany) } else { Ok(Self { key, hosts }) }
    }

    pub fn key(&self) -> PeerKey {
        self.key
    }

    pub fn hosts(&self) -> &[HostPort] {
        &self.hosts
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<String> = self.hosts.iter().map(ToString::to_string).collect();
        write!(f, "{}@{}", self.key, hosts.join(","))
    }
}

impl FromStr for PeerAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (key, hosts) = text.split_once('@').ok_or(AddressError::Shape)?;
        let key = key.parse()?;
        if hosts.is_empty() {
            return Self::new(key, Vec::new());
        }
        if hosts.split(',').nth(MAX_HOSTS).is_some() {
            return Err(AddressError::TooMany);
        }
        Self::new(key, hosts.split(',').map(str::parse).collect::<Result<_, _>>()?)
    }
}

#[cfg(test)]
#[path = "address_test.rs"]
mod tests;
