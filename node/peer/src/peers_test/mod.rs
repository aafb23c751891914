//! Tests with several nodes that use real sockets on loopback.

mod addresses;
mod calls;
mod failures;
mod shutdown;
mod strangers;
mod stream_reuse;

use std::time::Duration;

use super::*;
use crate::Limits;

/// Timeout for everything. No test needs this long unless it fails.
const LONG: Duration = Duration::from_secs(30);

/// A node with its own list of members.
struct Node {
    peers: Peers,
    members: watch::Sender<Members>,
}

impl Node {
    fn with(settings: Settings) -> Self {
        let (members, receiver) = watch::channel(Members::default());
        let peers = Peers::start(settings, receiver).expect("started");
        Self { peers, members }
    }

    fn new(seed: u8) -> Self {
        Self::with(settings(seed))
    }

    fn address(&self) -> PeerAddress {
        address_of(&self.peers)
    }

    /// Makes these nodes the only members that this node knows.
    fn knows(&self, others: &[&Node]) {
        self.members.send_replace(others.iter().map(|other| other.peers.key()).collect());
    }

    /// Serves a protocol by returning each request.
    fn serve_echo(&self, protocol: Protocol) {
        self.peers.serve(protocol, |_, message| async move { Some(message) });
    }

    async fn call(&self, other: &Node, protocol: Protocol, message: &[u8]) -> Result<Vec<u8>, CallError> {
        self.peers.call(&other.address(), protocol, message.to_vec(), LONG).await
    }
}

fn settings(seed: u8) -> Settings {
    Settings {
        seed: [seed; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        enable_discovery: false,
        limits: long_timeouts(),
    }
}

/// Long timeouts, so that no connection fails on a busy machine.
fn long_timeouts() -> Limits {
    Limits { handshake_timeout: LONG, silence_timeout: LONG, ..Limits::default() }
}

/// The default limits, which detect a dead peer quickly.
fn default_limits(seed: u8) -> Settings {
    Settings { limits: Limits::default(), ..settings(seed) }
}

fn address_of(peers: &Peers) -> PeerAddress {
    let host = peers.local_address().to_string().parse().expect("a valid address");
    PeerAddress::new(peers.key(), vec![host]).expect("a valid peer address")
}

/// Starts two nodes that know each other and echo on every control protocol.
fn pair() -> (Node, Node) {
    let nodes = (Node::new(1), Node::new(2));
    nodes.0.knows(&[&nodes.1]);
    nodes.1.knows(&[&nodes.0]);
    for node in [&nodes.0, &nodes.1] {
        for protocol in [Protocol::Raft, Protocol::Metadata, Protocol::Copy] {
            node.serve_echo(protocol);
        }
    }
    nodes
}

/// Waits until `holds` returns true. Panics after [`LONG`].
async fn until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    };
    assert!(tokio::time::timeout(LONG, waiting).await.is_ok(), "{what}: not within {LONG:?}");
}

/// Repeats `attempt` until it succeeds. Panics with the last error after [`LONG`].
async fn until_ok<T, F>(what: &str, mut attempt: impl FnMut() -> F) -> T
where
    F: Future<Output = Result<T, CallError>>,
{
    let start = Instant::now();
    let mut last = None;
    while start.elapsed() < LONG {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => last = Some(error),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{what}: still {last:?} after {LONG:?}")
}
