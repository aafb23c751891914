//! A malicious peer. It speaks the nodes' own protocols, with its own or a stolen key, but sends what no node would
//! send.

use std::future::Future;
use std::time::Duration;

use peer::{ByteStream, CallError, Members, PeerAddress, PeerKey, Peers, Protocol, Settings};
use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::join::JoinToken;
use proto::wire::peer::{JoinReply, JoinRequest, join_reply::Outcome};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::Server;
use crate::cluster::run_shoal;
use crate::journal::random;

/// Longest time for one call. Responses usually take much less.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates a join token with `shoal join-token create` and parses it.
pub fn create_token(node: &Server, arguments: &[&str]) -> JoinToken {
    let made = run_shoal(node, &[&["token", "create"], arguments].concat());
    let text = String::from_utf8_lossy(&made.stdout).into_owned();
    match text.trim().parse() {
        Ok(token) => token,
        Err(error) => panic!("{error}: {}", String::from_utf8_lossy(&made.stderr)),
    }
}

/// Returns the address of `node` for other nodes, read from a new token.
pub fn peer_address(node: &Server) -> PeerAddress {
    create_token(node, &[]).members[0].clone()
}

/// Returns the secret key of a node, read from its data directory: 32 bytes after the header of PKCS#8.
pub fn stolen_key(node: &Server) -> [u8; 32] {
    let key = std::fs::read(node.data_dir().join("node.key")).unwrap_or_default();
    match key.get(16..48).and_then(|seed| seed.try_into().ok()) {
        Some(seed) => seed,
        None => panic!("no key of 32 bytes"),
    }
}

pub struct MaliciousPeer {
    runtime: Runtime,
    peers: Peers,
    members: watch::Sender<Members>,
}

impl Default for MaliciousPeer {
    fn default() -> Self {
        Self::new()
    }
}

impl MaliciousPeer {
    /// Starts a peer with a random key, which no node knows.
    pub fn new() -> Self {
        let mut seed = [0; 32];
        seed.chunks_mut(8).for_each(|part| part.copy_from_slice(&random().to_be_bytes()));
        Self::with_key(seed)
    }

    /// Starts a peer with this key.
    pub fn with_key(seed: [u8; 32]) -> Self {
        let started = || {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
            let (members, keys) = watch::channel(Members::default());
            let settings = Settings {
                seed,
                listen: ([127, 0, 0, 1], 0).into(),
                enable_discovery: false,
                limits: peer::Limits::default(),
            };
            let peers = runtime.block_on(async { Peers::start(settings, keys) })?;
            anyhow::Ok(Self { runtime, peers, members })
        };
        match started() {
            Ok(rogue) => rogue,
            Err(error) => panic!("{error:#}"),
        }
    }

    /// Sets the members to which it can connect. Joining needs none.
    pub fn set_members(&self, others: impl IntoIterator<Item = PeerKey>) {
        self.members.send_replace(others.into_iter().collect());
    }

    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns the id that a node with this key has.
    pub fn node_id(&self) -> NodeId {
        let hash = Digest::of(Algorithm::Sha256, self.peers.key().as_bytes());
        let first = hash.hash().first_chunk().copied().map(u64::from_be_bytes);
        match first.and_then(NodeId::new) {
            Some(node) => node,
            None => panic!("no node has this key"),
        }
    }

    /// Runs `work` on the peer's runtime.
    pub fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Sends one message and returns the response.
    pub fn call(&self, to: &PeerAddress, protocol: Protocol, message: Vec<u8>) -> Result<Vec<u8>, CallError> {
        self.run(self.peers.call(to, protocol, message, CALL_TIMEOUT))
    }

    /// Opens a stream of bytes.
    pub fn open(&self, to: &PeerAddress, protocol: Protocol) -> Result<ByteStream, CallError> {
        self.run(self.peers.open(to, protocol, CALL_TIMEOUT))
    }

    /// Returns a valid join request with `token`, which a test can then change.
    pub fn join_request(&self, token: &JoinToken, zone: &str) -> JoinRequest {
        JoinRequest {
            version: 1,
            cluster_id: token.cluster_id.to_vec(),
            token_id: token.token_id.to_vec(),
            secret: token.secret.to_vec(),
            region: "local".to_owned(),
            zone: zone.to_owned(),
            capacity_bytes: 1 << 40,
            hosts: vec![self.peers.local_address().to_string()],
            release: "0.1.0".to_owned(),
            oldest_level: cluster_core::format_level::RELEASED,
            newest_level: cluster_core::format_level::NEXT,
            incarnation: 1,
            clock_ms: 0,
        }
    }

    /// Sends a join request to the first member of `token` and returns the result.
    pub fn send_join_request(&self, token: &JoinToken, request: &JoinRequest) -> Outcome {
        let send = || self.call(&token.members[0], Protocol::Join, request.encode_to_vec());
        // Connections of non-members have short time limits, so a real node repeats its request, too.
        let answer =
            crate::wait::wait_for("an answer to the join", Duration::from_secs(30), || match send() {
                Err(error @ (CallError::Interrupted | CallError::Unreachable)) => Err(error),
                answer => Ok(answer),
            });
        let outcome = answer.map(|answer| JoinReply::decode(answer.as_slice()).map(|reply| reply.outcome));
        match outcome {
            Ok(Ok(Some(outcome))) => outcome,
            other => panic!("no response to a join request: {other:?}"),
        }
    }

    /// Joins the cluster of the token, and can then connect to its members.
    pub fn join(&self, token: &JoinToken, zone: &str) {
        match self.send_join_request(token, &self.join_request(token, zone)) {
            Outcome::JoinAccepted(_) => self.set_members(token.members.iter().map(PeerAddress::key)),
            Outcome::Refused(refused) => panic!("the join request was refused: {}", refused.reason),
            Outcome::Removed(_) => panic!("the request has a token"),
        }
    }
}

impl std::fmt::Debug for MaliciousPeer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Rogue").field(&self.peers).finish()
    }
}
