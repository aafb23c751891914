//! Resolves host names for outgoing requests, and leaves out the addresses that may not be reached.

use std::io;
use std::net::{IpAddr, SocketAddr};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use crate::networks::AllowedNetworks;
use crate::proxies::Proxies;

/// Error of a host name without an address. [`crate::ConnectionFailure`] recognizes this type.
#[derive(Debug, thiserror::Error)]
#[error("the host name cannot be resolved")]
pub(crate) struct UnknownHost(#[source] pub(crate) io::Error);

/// Error of a host name without an allowed address. [`crate::ConnectionFailure`] recognizes this type.
#[derive(Debug, thiserror::Error)]
#[error("its address is in a private network that --outgoing-networks does not list")]
pub(crate) struct PrivateHost;

/// DNS resolver that returns only allowed addresses, and all addresses of proxies. The client connects to exactly
/// these, so that a second lookup cannot change them.
#[derive(Debug)]
pub(crate) struct Resolver {
    pub(crate) networks: AllowedNetworks,
    pub(crate) proxies: Proxies,
    /// Host name with the address that replaces the answer of DNS.
    pub(crate) pinned: Option<(String, IpAddr)>,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let (networks, is_proxy) = (self.networks.clone(), self.proxies.is_proxy(name.as_str()));
        let pinned =
            self.pinned.as_ref().filter(|(host, _)| host == name.as_str()).map(|(_, address)| *address);
        Box::pin(async move {
            let addresses: Vec<SocketAddr> = if let Some(address) = pinned {
                Vec::from_iter(networks.allows(address).then_some(SocketAddr::new(address, 0)))
            } else if is_proxy {
                tokio::net::lookup_host((name.as_str(), 0)).await.map_err(UnknownHost)?.collect()
            } else {
                allowed_addresses(&networks, name.as_str()).await?
            };
            if addresses.is_empty() {
                return Err(PrivateHost.into());
            }
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// Resolves a host name. Leaves out the addresses that may not be reached.
pub(crate) async fn allowed_addresses(
    networks: &AllowedNetworks,
    host: &str,
) -> Result<Vec<SocketAddr>, UnknownHost> {
    let found = tokio::net::lookup_host((host, 0)).await.map_err(UnknownHost)?;
    Ok(found.filter(|address| networks.allows(address.ip())).collect())
}
