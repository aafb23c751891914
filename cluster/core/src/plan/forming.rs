//! Decides how nodes with the same list of addresses become one cluster, whatever the order in which they start.
//!
//! A cluster that formed itself is *incomplete* at first, and serves no clients. It becomes complete once the node
//! behind every address has reported that it is a member, according to its data directory. A data directory never moves
//! to another cluster. So a second cluster can only become complete after the disks of all these nodes were lost. This
//! holds for all clocks, for any number of nodes, and for every order in which they start.

use proto::identity::{HostPort, PeerKey};

use crate::record::format_cluster_id;

/// Maximum age in days of a key with which a cluster can be created. If all disks of a cluster are lost, only the age
/// of the key shows that the cluster existed.
pub const MAX_KEY_AGE_DAYS: i32 = 7;
/// Maximum number of voters for which a new cluster waits.
const MAX_AWAITED_VOTERS: usize = 3;

pub type ClusterId = [u8; 16];

/// Relation of a node to a cluster, as it reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The node has no data.
    Empty,
    /// The node has a join token of this cluster, but was never a member.
    Joining(ClusterId),
    Member {
        cluster: ClusterId,
        is_complete: bool,
    },
}

/// Last known state of the node behind an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressState {
    ThisNode,
    Node {
        key: PeerKey,
        member_state: MemberState,
    },
    /// Several nodes respond at the address, and more may be behind it but down. Has the state of a cluster member, if
    /// one of them is a member.
    Several(MemberState),
    /// No node is known at the address. The text says why, such as `does not resolve`.
    Missing(String),
}

/// One address of the list that all nodes have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub host: HostPort,
    pub state: AddressState,
}

/// Next step of a node that is not a member of any cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Join the cluster of the node behind the address with this index.
    Join(usize),
    /// Create an incomplete cluster.
    CreateCluster,
    /// Delete the join token: no node knows its cluster any more.
    DeleteToken,
    /// Ask again later. The text says what is missing.
    Wait(String),
    /// Stop: a person has to decide.
    Stop(String),
}

/// Next step of a member of an incomplete cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion {
    Complete,
    /// Ask again later. The text says what is missing.
    Wait(String),
    /// Stop: another cluster serves clients.
    Stop(String),
}

/// Member of a cluster that was found behind an address.
struct FoundMember {
    /// Position in the list of addresses.
    index: usize,
    cluster: ClusterId,
    is_complete: bool,
}

/// Returns the next step of a node that is not a member of any cluster. `token` is the cluster of its join token, and
/// `key_age` the age of the cluster key in days.
pub fn next_step(addresses: &[Address], token: Option<ClusterId>, key_age: i32) -> Step {
    let members: Vec<FoundMember> = addresses.iter().enumerate().filter_map(member).collect();
    if let Some(token) = token {
        return match members.iter().find(|member| member.cluster == token) {
            Some(member) => Step::Join(member.index),
            None => unclear_addresses(addresses).map_or(Step::DeleteToken, Step::Wait),
        };
    }
    let mut complete = members.iter().filter(|member| member.is_complete);
    if let Some(first) = complete.next() {
        return match complete.find(|other| other.cluster != first.cluster) {
            Some(other) => Step::Stop(format!(
                "{} is in cluster {}, {} in cluster {}: list the nodes of one cluster in --peers",
                addresses[first.index].host,
                format_cluster_id(first.cluster),
                addresses[other.index].host,
                format_cluster_id(other.cluster),
            )),
            None => Step::Join(first.index),
        };
    }
    match members.first() {
        Some(member) => Step::Join(member.index),
        None => create_or_wait(addresses, key_age),
    }
}

fn member((index, address): (usize, &Address)) -> Option<FoundMember> {
    match address.state {
        AddressState::Node { member_state, .. } | AddressState::Several(member_state) => match member_state {
            MemberState::Member { cluster, is_complete } => Some(FoundMember { index, cluster, is_complete }),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the next step if no node is a member of a cluster. Only the node behind the first address creates one.
fn create_or_wait(addresses: &[Address], key_age: i32) -> Step {
    if let Some(reason) = unclear_addresses(addresses).or_else(|| same_node(addresses)) {
        return Step::Wait(reason);
    }
    let is_joining = |address: &&Address| {
        matches!(address.state, AddressState::Node { member_state: MemberState::Joining(_), .. })
    };
    if let Some(address) = addresses.iter().find(is_joining) {
        return Step::Wait(format!("{} has a join token of a cluster that no node knows", address.host));
    }
    if key_age > MAX_KEY_AGE_DAYS {
        return Step::Wait(format!(
            "all nodes are empty, although the cluster key is {key_age} days old: if there was a cluster, mount its \
             volumes or restore a backup with `shoal backup restore`; to begin anew, make a new key with \
             `shoal cluster key`"
        ));
    }
    // A day of difference can be due to time zones.
    if key_age < -1 {
        return Step::Wait(
            "the cluster key was made in the future: set the clock of this machine".to_owned(),
        );
    }
    match addresses.first() {
        Some(Address { state: AddressState::ThisNode, .. }) => Step::CreateCluster,
        Some(first) => Step::Wait(format!("{} has not founded the cluster yet", first.host)),
        None => Step::Wait("--peers is empty".to_owned()),
    }
}

/// Decides whether an incomplete cluster with this number of voters can serve clients.
pub fn completion(addresses: &[Address], own: ClusterId, voters: usize) -> Completion {
    let members = addresses.iter().enumerate().filter_map(member);
    let others = members.filter(|member| member.cluster != own);
    if let Some(FoundMember { index, cluster, is_complete }) = others.max_by_key(|member| member.is_complete)
    {
        let (host, own, other) = (&addresses[index].host, format_cluster_id(own), format_cluster_id(cluster));
        return match is_complete {
            true => Completion::Stop(format!(
                "this node is in cluster {own}, which never served clients, and {host} is in cluster {other}: to join \
                 that one, empty the data directory of this node"
            )),
            false => Completion::Wait(format!(
                "this node is in cluster {own}, and {host} in cluster {other}; neither serves clients: empty the data \
                 directory of one of them"
            )),
        };
    }
    if let Some(reason) = unclear_addresses(addresses).or_else(|| same_node(addresses)) {
        return Completion::Wait(reason);
    }
    let is_outside = |address: &&Address| {
        let AddressState::Node { member_state, .. } = address.state else { return false };
        !matches!(member_state, MemberState::Member { .. })
    };
    if let Some(address) = addresses.iter().find(is_outside) {
        return Completion::Wait(format!("{} has not joined yet", address.host));
    }
    let awaited = addresses.len().min(MAX_AWAITED_VOTERS);
    if voters < awaited {
        return Completion::Wait(format!("{voters} of {awaited} nodes vote"));
    }
    Completion::Complete
}

/// Lists the addresses that do not lead to exactly one known node, with the reasons. `None`: all addresses do.
fn unclear_addresses(addresses: &[Address]) -> Option<String> {
    let reasons = addresses.iter().filter_map(|address| match &address.state {
        AddressState::Missing(reason) => Some(format!("{} {reason}", address.host)),
        AddressState::Several(_) => {
            Some(format!("{} leads to several nodes: give each a name of its own in --peers", address.host))
        }
        _ => None,
    });
    let reasons: Vec<String> = reasons.collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Names two addresses that lead to the same node, because one node must not count twice.
fn same_node(addresses: &[Address]) -> Option<String> {
    let node = |address: &Address| match address.state {
        AddressState::Node { key, .. } => Some(key),
        _ => None,
    };
    addresses.iter().enumerate().find_map(|(index, address)| {
        let other = addresses[..index].iter().find(|other| node(other) == node(address))?;
        Some(format!("{} and {} lead to the same node: correct --peers", other.host, address.host))
    })
}

#[cfg(test)]
#[path = "forming_test.rs"]
mod tests;
