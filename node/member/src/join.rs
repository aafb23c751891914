//! Handles join requests. A request with a join token adds the node to the cluster. With a request without a token, a
//! node finds out whether it was removed.
//!
//! These requests come from unknown nodes. The transport limits their size, this module parses them, and the token is
//! checked when the command is applied.

use std::time::Duration;

use cluster::{Metadata, ProposeError, Unavailable};
use cluster_core::command::node::{AddNode, Admission, NodeInfo};
use cluster_core::command::{Command, NodeCommand, Response, TokenRefusal};
use cluster_core::format_level::SupportedLevels;
use cluster_core::record::NodeKind;
use cluster_core::state;
use futures::future::join_all;
use macros::boxed;
use peer::{PeerAddress, PeerKey, Peers, Protocol};
use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::identity::{MAX_HOSTS, NodeId};
use proto::join::MAX_MEMBERS;
use proto::wire::peer::join_reply::Outcome;
use proto::wire::peer::{JoinAccepted, JoinReply, JoinRequest, Refused, Removed};

use crate::node_key::derive_node_id;

/// Version of the requests that this release accepts.
const VERSION: u32 = 1;
/// Maximum time for a reply to [`find_removal`].
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers join requests from now on.
pub fn serve(peers: &Peers, metadata: &Metadata) {
    let metadata = metadata.clone();
    peers.serve(Protocol::Join, move |key, message| {
        let metadata = metadata.clone();
        async move {
            let outcome = match handle(&metadata, key, &message).await {
                Ok(outcome) => outcome,
                Err(refused) => {
                    tracing::warn!(peer = %key, reason = refused.reason, "refused a join request");
                    Outcome::Refused(refused)
                }
            };
            Some(JoinReply { outcome: Some(outcome) }.encode_to_vec())
        }
    });
}

pub(super) fn refuse(reason: impl Into<String>) -> Refused {
    Refused { reason: reason.into(), again: false }
}

pub(super) fn refuse_for_now(reason: impl Into<String>) -> Refused {
    Refused { reason: reason.into(), again: true }
}

pub(super) fn unreadable<E>(_: E) -> Refused {
    refuse_for_now("the metadata cannot be read")
}

/// Returns the addresses for a new join token: this node's, then those of other members, voters first.
pub fn token_members(metadata: &Metadata, own_address: &PeerAddress) -> Vec<PeerAddress> {
    let members = metadata.members().borrow().clone();
    let others = members.voters_first().filter_map(|member| member.address.parse::<PeerAddress>().ok());
    let others = others.filter(|other| other.key() != own_address.key());
    std::iter::once(own_address.clone()).chain(others).take(MAX_MEMBERS).collect()
}

/// Asks `nodes` whether this node was removed from their cluster. `None`: none of them confirms it. Cancel safe.
#[boxed]
pub async fn find_removal(peers: &Peers, cluster_id: [u8; 16], nodes: &[PeerAddress]) -> Option<Removed> {
    let request = JoinRequest { version: VERSION, cluster_id: cluster_id.to_vec(), ..JoinRequest::default() };
    let message = request.encode_to_vec();
    let calls = nodes.iter().map(|node| peers.call(node, Protocol::Join, message.clone(), REPLY_TIMEOUT));
    let removal = |reply: Vec<u8>| match JoinReply::decode(reply.as_slice()).ok()?.outcome? {
        Outcome::Removed(removed) => Some(removed),
        _ => None,
    };
    let replies = join_all(calls).await.into_iter().flatten();
    replies.filter_map(removal).max_by_key(|removed| (removed.has_all_copies, removed.is_recounting))
}

async fn handle(metadata: &Metadata, key: PeerKey, message: &[u8]) -> Result<Outcome, Refused> {
    let request = JoinRequest::decode(message).map_err(|_| refuse("the request cannot be read"))?;
    if request.version != VERSION {
        return Err(refuse(format!("this node knows version {VERSION} of joining, not {}", request.version)));
    }
    let reader = metadata.read_local().map_err(unreadable)?;
    let cluster = state::cluster::cluster(&reader).map_err(unreadable)?;
    drop(reader);
    let cluster = cluster.ok_or_else(|| refuse_for_now("this node is joining itself"))?;
    if request.cluster_id != cluster.cluster_id {
        return Err(refuse("the token is of another cluster"));
    }
    let node = derive_node_id(key.as_bytes()).ok_or_else(|| refuse("the key cannot be a node's"))?;
    if request.token_id.is_empty() {
        // Needs the current state: a node that was just added may be missing from the local one.
        let reader = metadata.read().await.map_err(unreadable)?;
        return match state::node::node(&reader, node).map_err(unreadable)? {
            Some(_) => Err(refuse_for_now("the node is a member already")),
            None => {
                let under_replicated = state::copies::too_few_copies(&reader, None, 1).map_err(unreadable)?;
                let is_recounting = state::copies::is_recounting(&reader).map_err(unreadable)?;
                let has_all_copies = under_replicated.items.is_empty() && !is_recounting;
                Ok(Outcome::Removed(Removed { has_all_copies, is_recounting }))
            }
        };
    }
    let add = add_node(node, key, &request).ok_or_else(|| refuse("the join request is invalid"))?;
    let theirs = format!("release {} ({})", add.info.release, add.info.levels);
    match metadata.propose(Command::Node(Box::new(NodeCommand::Add(add)))).await {
        Ok(Response::NodeAdded { node }) => {
            tracing::info!(node.id = %node, peer = %key, zone = request.zone, region = request.region, "added a node");
            let members = metadata.members().borrow().clone();
            let full = members.voters_first().filter(|member| !members.edges.contains(&member.node));
            let members = full.take(MAX_MEMBERS).map(|member| member.address.clone()).collect();
            let reader = metadata.read().await.map_err(|error| refuse_for_now(error.to_string()))?;
            let record = state::node::node(&reader, node).map_err(unreadable)?;
            let is_edge = record.is_some_and(|record| record.kind == NodeKind::Edge);
            Ok(Outcome::JoinAccepted(JoinAccepted { node: node.get(), members, is_edge }))
        }
        Ok(Response::TokenRefused(TokenRefusal::Expired)) => {
            Err(refuse("the token has expired: make a new one"))
        }
        Ok(Response::TokenRefused(TokenRefusal::Used)) => {
            Err(refuse("another node has joined with this token: make a new one"))
        }
        Ok(Response::TokenRefused(TokenRefusal::Unknown)) => Err(refuse("there is no such token")),
        Ok(Response::NodeExists { .. }) => Err(refuse("the cluster has another node with this key")),
        Ok(Response::StaleIncarnation { .. }) => {
            Err(refuse("a newer start of this node is known: its data directory was copied"))
        }
        Ok(Response::IncompatibleRelease { level }) => Err(refuse(format!(
            "{theirs} is not compatible with this cluster, which uses level {level}; this node has release {} ({}): \
             install the same release on all nodes",
            env!("CARGO_PKG_VERSION"),
            SupportedLevels::THIS_RELEASE,
        ))),
        Ok(_) => Err(refuse("unexpected response of the state machine")),
        Err(ProposeError::Unavailable(Unavailable::NoLeader)) => {
            Err(refuse_for_now("the cluster has no leader just now"))
        }
        Err(error) => Err(refuse_for_now(error.to_string())),
    }
}

fn add_node(node: NodeId, key: PeerKey, request: &JoinRequest) -> Option<AddNode> {
    let JoinRequest { hosts, zone, region, capacity_bytes, release, incarnation, .. } = request;
    let token = request.token_id.as_slice().try_into().ok()?;
    let secret: [u8; 32] = request.secret.as_slice().try_into().ok()?;
    let secret_hash = Digest::of(Algorithm::Sha256, &secret).hash().try_into().ok()?;
    if hosts.len() > MAX_HOSTS {
        return None;
    }
    Some(AddNode {
        node,
        public_key: key,
        info: NodeInfo {
            addresses: hosts.iter().map(|host| host.parse().ok()).collect::<Option<_>>()?,
            zone: zone.parse().ok()?,
            capacity_bytes: *capacity_bytes,
            release: release.clone(),
            levels: SupportedLevels::from_numbers(request.oldest_level, request.newest_level)?,
        },
        region: region.parse().ok()?,
        incarnation: *incarnation,
        admission: Admission::Token { token, secret_hash },
    })
}
