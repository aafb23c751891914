//! Finds the addresses at which other nodes reach this one. It does so at every start, because the node may have moved.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use peer::{HostPort, NodeAtAddress, PeerAddress, Peers};
use proto::identity::MAX_HOSTS;
use runtime::data_dir::DataDir;

use crate::config::Config;

/// Time limit for resolving a name, and for the handshake with the node there.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns `--peer-addresses`; else the address in `--peers` that leads to this node; else those on which it listens.
pub(super) async fn find(config: &Config, peers: &Peers, data: &DataDir) -> Result<PeerAddress> {
    let hosts = if !config.peer_addresses.is_empty() {
        config.peer_addresses.clone()
    } else if let Some(host) = listed_host(config, peers).await {
        // Stored only for a member. On another node, the file makes the next start begin anew: without a join token,
        // that deletes the metadata and the node's key.
        if config.cluster_key_file.is_some()
            && data.was_member()?
            && data.peer_host() != Some(host.to_string())
        {
            data.write_peer_host(&host.to_string())?;
        }
        vec![host]
    } else {
        // DNS may learn of a new address only after the node has started there.
        let stored = data.peer_host().and_then(|host| host.parse::<HostPort>().ok());
        let name = stored.filter(|host| host.name().is_some() && config.peers.contains(host));
        name.into_iter().chain(listen_hosts(peers)).take(MAX_HOSTS).collect()
    };
    let address = PeerAddress::new(peers.key(), hosts)?;
    tracing::info!("other nodes reach this one at {}", host_list(&address));
    Ok(address)
}

pub(super) fn host_list(address: &PeerAddress) -> String {
    address.hosts().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns an address in `--peers` that leads to this node alone. Once one is found, it does not wait for the others.
async fn listed_host(config: &Config, peers: &Peers) -> Option<HostPort> {
    // Without a cluster key, the list need not name this node, and a specific address needs no search.
    if config.cluster_key_file.is_none() && !peers.local_address().ip().is_unspecified() {
        return None;
    }
    let lookups =
        config.peers.iter().map(|host| async move { (host, peers.identify(host, IDENTIFY_TIMEOUT).await) });
    let mut lookups: FuturesUnordered<_> = lookups.collect();
    while let Some((host, found)) = lookups.next().await {
        if found.is_ok_and(|found| found.is_complete && found.nodes == [NodeAtAddress::ThisNode]) {
            return Some(host.clone());
        }
    }
    None
}

fn listen_hosts(peers: &Peers) -> Vec<HostPort> {
    let mut addresses = peers.listen_addresses().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot list the addresses of this machine: set --peer-addresses");
        Vec::new()
    });
    // A single node must start without any network.
    if addresses.is_empty() {
        addresses.push(SocketAddr::from((Ipv4Addr::LOCALHOST, peers.local_address().port())));
    }
    addresses.iter().filter_map(|address| address.to_string().parse().ok()).collect()
}
