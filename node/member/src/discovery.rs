//! Lets a new node find its cluster with the cluster key: it asks other nodes which cluster they belong to. Also
//! answers these requests.
//!
//! Each side proves with an HMAC over both public keys that it has the cluster key. The connection proves that each
//! side owns its public key, so nobody else can use the HMAC. A member returns a join token if the caller wants one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::Metadata;
use cluster_core::command::node::CreateJoinToken;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::plan::forming::{Address, AddressState, MemberState};
use cluster_core::record::NodeKind;
use cluster_core::state;
use futures::future::join_all;
use macros::boxed;
use peer::{
    CallError, HostNodes, HostPort, LogThrottle, NodeAtAddress, PeerAddress, PeerKey, Peers, Protocol,
};
use prost::Message as _;
use proto::cluster_key::{ClusterKey, KeyKind};
use proto::digest::{Algorithm, Digest};
use proto::join::JoinToken;
use proto::wire::peer::form_reply::Outcome;
use proto::wire::peer::{FormReply, FormRequest, FormState, Refused};
use tokio::time::Instant;

use crate::cluster_key::read_key;
use crate::join::{refuse, refuse_for_now, token_members, unreadable};

/// Version of the requests that this release sends and accepts.
const VERSION: u32 = 1;
/// Time limit for connecting to a node, and for its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a join token, which needs an entry in the log.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Lifetime of the join tokens in milliseconds.
const TOKEN_TTL_MS: u64 = 600_000;

/// Limits log lines about refused nodes, because they repeat their requests.
static REFUSAL_LOG: LogThrottle = LogThrottle::new();

/// Returns the text over which the caller computes its HMAC.
fn request_text(caller: PeerKey, receiver: PeerKey, random: &[u8]) -> Vec<u8> {
    [&caller.as_bytes()[..], receiver.as_bytes(), random].concat()
}

/// Returns the text over which the receiver computes its HMAC. `randoms` are the random bytes of the request and of the
/// reply.
fn reply_text(receiver: PeerKey, caller: PeerKey, randoms: [&[u8]; 2], state: &[u8]) -> Vec<u8> {
    [&receiver.as_bytes()[..], caller.as_bytes(), randoms[0], randoms[1], state].concat()
}

/// Whether this node belongs to a cluster, as it reports to other nodes.
#[derive(Clone)]
pub enum Membership {
    /// The node is not a member of any cluster.
    Outside(MemberState),
    Member {
        metadata: Metadata,
        own_address: PeerAddress,
    },
}

/// Answers requests from now on.
pub fn serve(peers: &Peers, key_file: PathBuf, membership: Membership) {
    let own = peers.key();
    peers.serve(Protocol::Form, move |caller, message| {
        let (key_file, membership) = (key_file.clone(), membership.clone());
        async move {
            let reply = respond(own, caller, &key_file, &membership, &message).await;
            let reply = reply.unwrap_or_else(|refused| {
                if let Some(times) = REFUSAL_LOG.count(Instant::now()) {
                    let reason = &refused.reason;
                    tracing::warn!(peer = %caller, reason, times, "refused nodes that look for their cluster");
                }
                FormReply { outcome: Some(Outcome::Refused(refused)), ..FormReply::default() }
            });
            Some(reply.encode_to_vec())
        }
    });
}

async fn respond(
    own: PeerKey,
    caller: PeerKey,
    key_file: &Path,
    membership: &Membership,
    message: &[u8],
) -> Result<FormReply, Refused> {
    let request = FormRequest::decode(message).map_err(|_| refuse("the request cannot be read"))?;
    if request.version != VERSION {
        return Err(refuse(format!(
            "this node knows version {VERSION} of the request, not {}",
            request.version
        )));
    }
    let key = read_key(key_file).await.map_err(|reason| {
        tracing::warn!(reason, "the cluster key cannot be used");
        refuse_for_now("this node cannot read its cluster key")
    })?;
    if request.cluster_name != key.name.as_str() {
        return Err(refuse("the cluster key has the name of another cluster"));
    }
    let key = if request.is_edge { key.edge_key() } else { key };
    if !key.verifies(&request_text(caller, own, &request.random), &request.proof) {
        return Err(refuse(format!("the secret in the key is not that of cluster {}", key.name)));
    }
    let state = match membership {
        Membership::Outside(member_state) => outside(*member_state),
        Membership::Member { metadata, own_address } => {
            let kind = if request.is_edge { NodeKind::Edge } else { NodeKind::Full };
            member(metadata, own_address, request.wants_token.then_some(kind)).await?
        }
    };
    let (state, random) = (state.encode_to_vec(), random::<32>()?);
    let proof = key.sign(&reply_text(own, caller, [&request.random, &random], &state));
    Ok(FormReply { outcome: Some(Outcome::State(state)), random: random.to_vec(), proof: proof.to_vec() })
}

fn outside(member_state: MemberState) -> FormState {
    let cluster_id = match member_state {
        MemberState::Empty => Vec::new(),
        MemberState::Joining(cluster) | MemberState::Member { cluster, .. } => cluster.to_vec(),
    };
    FormState { cluster_id, ..FormState::default() }
}

/// Describes the cluster of this node. If `invited` is set, also creates a join token for a node of that kind.
async fn member(
    metadata: &Metadata,
    own_address: &PeerAddress,
    invited: Option<NodeKind>,
) -> Result<FormState, Refused> {
    let cluster = state::cluster::cluster(&metadata.read_local().map_err(unreadable)?).map_err(unreadable)?;
    let cluster = cluster.ok_or_else(|| refuse_for_now("this node is joining itself"))?;
    let join_token = match invited {
        Some(kind) => create_token(metadata, own_address, cluster.cluster_id, kind).await?.to_string(),
        None => String::new(),
    };
    let cluster_id = cluster.cluster_id.to_vec();
    Ok(FormState { cluster_id, is_member: true, is_complete: !cluster.is_incomplete, join_token })
}

async fn create_token(
    metadata: &Metadata,
    own_address: &PeerAddress,
    cluster_id: [u8; 16],
    kind: NodeKind,
) -> Result<JoinToken, Refused> {
    // The token expires in log time, which stands still while nothing is written.
    metadata.tick().await.map_err(|error| refuse_for_now(error.to_string()))?;
    let now_ms = {
        let reader = metadata.read().await.map_err(|error| refuse_for_now(error.to_string()))?;
        state::log_time(&reader).map_err(unreadable)?
    };
    let (token, secret) = (random()?, random::<32>()?);
    let mut secret_hash = [0; 32];
    secret_hash.copy_from_slice(Digest::of(Algorithm::Sha256, &secret).hash());
    let expires_ms = now_ms + TOKEN_TTL_MS;
    let create = CreateJoinToken {
        token,
        secret_hash,
        expires_ms,
        kind,
        repositories: Vec::new(),
        withholds_admin_passwords: false,
        tls_names: Default::default(),
    };
    match metadata.propose(Command::Node(Box::new(NodeCommand::CreateToken(create)))).await {
        Ok(Response::JoinTokenCreated) => {
            let members = token_members(metadata, own_address);
            Ok(JoinToken { cluster_id, token_id: token, secret, members })
        }
        Ok(_) => Err(refuse("unexpected response of the state machine")),
        Err(error) => Err(refuse_for_now(error.to_string())),
    }
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], Refused> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|_| refuse_for_now("the system has no random numbers"))?;
    Ok(bytes)
}

/// An address from the operator's list, with what was found there.
pub struct ProbedAddress {
    pub address: Address,
    /// Node that can be asked for a join token.
    pub node: Option<PeerAddress>,
}

/// Asks the nodes at all addresses at the same time. Cancel safe.
#[boxed]
pub async fn probe_all(peers: &Peers, key: &ClusterKey, hosts: &[HostPort]) -> Vec<ProbedAddress> {
    join_all(hosts.iter().map(|host| probe_host(peers, key, host))).await
}

async fn probe_host(peers: &Peers, key: &ClusterKey, host: &HostPort) -> ProbedAddress {
    let probed = |state, node| ProbedAddress { address: Address { host: host.clone(), state }, node };
    let HostNodes { nodes, is_complete } = match peers.identify(host, REQUEST_TIMEOUT).await {
        Ok(found) => found,
        Err(error) => return probed(AddressState::Missing(error.to_string()), None),
    };
    let is_one = is_complete && nodes.len() == 1;
    if is_one && nodes.first() == Some(&NodeAtAddress::ThisNode) {
        return probed(AddressState::ThisNode, None);
    }
    let mut problem = None;
    for node in nodes {
        let NodeAtAddress::Peer(node_key) = node else { continue };
        let Ok(node) = PeerAddress::new(node_key, vec![host.clone()]) else { continue };
        match request(peers, key, &node, false).await.and_then(|state| member_state(&state)) {
            Ok(member_state) if is_one => {
                return probed(AddressState::Node { key: node_key, member_state }, Some(node));
            }
            Ok(member_state @ MemberState::Member { .. }) => {
                return probed(AddressState::Several(member_state), Some(node));
            }
            Ok(_) => {}
            Err(reason) => problem = Some(reason),
        }
    }
    probed(problem.map_or(AddressState::Several(MemberState::Empty), AddressState::Missing), None)
}

fn member_state(state: &FormState) -> Result<MemberState, String> {
    if state.cluster_id.is_empty() {
        return Ok(MemberState::Empty);
    }
    let cluster =
        state.cluster_id.as_slice().try_into().map_err(|_| "sends an invalid response".to_owned())?;
    Ok(match state.is_member {
        true => MemberState::Member { cluster, is_complete: state.is_complete },
        false => MemberState::Joining(cluster),
    })
}

/// Requests a join token from a member.
///
/// # Errors
/// The reason, without a subject: the caller puts the node's address before it, as in `… does not respond`.
#[boxed]
pub async fn request_token(peers: &Peers, key: &ClusterKey, node: &PeerAddress) -> Result<JoinToken, String> {
    let state = request(peers, key, node, true).await?;
    state.join_token.parse().map_err(|_| "sends no join token".to_owned())
}

async fn request(
    peers: &Peers,
    key: &ClusterKey,
    node: &PeerAddress,
    wants_token: bool,
) -> Result<FormState, String> {
    let (own, other) = (peers.key(), node.key());
    let random = random::<32>().map_err(|refused| format!("cannot be asked: {}", refused.reason))?;
    let request = FormRequest {
        version: VERSION,
        cluster_name: key.name.to_string(),
        is_edge: key.kind == KeyKind::Edge,
        random: random.to_vec(),
        proof: key.sign(&request_text(own, other, &random)).to_vec(),
        wants_token,
    };
    let timeout = if wants_token { TOKEN_TIMEOUT } else { REQUEST_TIMEOUT };
    let reply = peers.call(node, Protocol::Form, request.encode_to_vec(), timeout).await;
    let reply = reply.map_err(|error| match error {
        CallError::Unsupported => "is starting, or has no --cluster-key-file".to_owned(),
        _ => "does not respond".to_owned(),
    })?;
    let invalid = || "sends an invalid response".to_owned();
    let FormReply { outcome, random: theirs, proof } =
        FormReply::decode(reply.as_slice()).map_err(|_| invalid())?;
    let state = match outcome.ok_or_else(invalid)? {
        Outcome::State(state) => state,
        Outcome::Refused(refused) => return Err(format!("refuses this node: {}", refused.reason)),
    };
    if !key.verifies(&reply_text(other, own, [&random, &theirs], &state), &proof) {
        return Err("does not have the same cluster key".to_owned());
    }
    FormState::decode(state.as_slice()).map_err(|_| invalid())
}
