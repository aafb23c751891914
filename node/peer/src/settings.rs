//! Settings of the connections to other nodes.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::protocol::ConnectionClass;

#[derive(Clone)]
pub struct Settings {
    /// Secret ed25519 key of this node.
    pub seed: [u8; 32],
    /// Address to listen on, for UDP and TCP. Port 0 selects a port that is free for both. Outgoing connections use the
    /// same address, unless it is the unspecified one. `[::]` accepts IPv4 too.
    pub listen: SocketAddr,
    /// Discovers members in the same network segment by multicast DNS, and announces this node there.
    pub enable_discovery: bool,
    pub limits: Limits,
}

impl fmt::Debug for Settings {
    /// Omits the secret key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("listen", &self.listen).finish_non_exhaustive()
    }
}

/// Limits on what peers can make this node store or run. Connections are counted separately for each
/// [`crate::ConnectionClass`].
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of established connections.
    pub connections: usize,
    /// Maximum number of connections to one member. If one more is established, the oldest is closed.
    pub connections_per_peer: usize,
    /// Maximum number of connections to keys that are not members. Only control connections allow any.
    pub non_members: usize,
    /// Maximum number of incoming connections during their handshake.
    pub pending_handshakes: usize,
    /// Maximum number of incoming connections during their handshake, from one IP address.
    pub pending_per_host: usize,
    /// Maximum number of peers that are dialled at the same time.
    pub dials: usize,
    /// Maximum number of incoming streams that are served at the same time.
    pub streams: usize,
    /// Maximum number of calls that wait for a slot, for each protocol and peer.
    pub calls_waiting: usize,
    /// Time limit from the first packet to an authenticated connection, and for negotiating a stream.
    pub handshake_timeout: Duration,
    /// Time without any packet after which a control connection between full nodes counts as dead. Keep-alives are sent
    /// at a quarter of this time. An edge waits this long, and the extra time of its link, for an acknowledgement.
    pub silence_timeout: Duration,
    /// Time without a new stream after which an unused connection to a member is closed, for control and bulk
    /// connections. Control connections cost more, because they send keep-alives, and hundreds of edges would soon all
    /// be connected.
    pub idle_timeouts: [Duration; 2],
    /// Time without a byte after which a bulk stream, a request in progress or the wait for a next call fails.
    pub stream_idle_timeout: Duration,
    /// Time limit for receiving a whole request.
    pub request_timeout: Duration,
    /// Like [`Limits::idle_timeouts`] and [`Limits::stream_idle_timeout`], for keys that are not members.
    pub non_member_idle_timeout: Duration,
    /// Maximum lifetime of a connection to a key that is not a member.
    pub non_member_lifetime: Duration,
}

impl Limits {
    /// Returns how long this node keeps a stream for its next call: well below the time after which a peer with the
    /// same limits closes the stream or its connection.
    pub(crate) fn stream_reuse_timeout(&self) -> Duration {
        (self.stream_idle_timeout / 2).min(self.idle_timeouts[ConnectionClass::Control as usize] / 3)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 4096,
            connections_per_peer: 4,
            non_members: 16,
            pending_handshakes: 256,
            pending_per_host: 64,
            dials: 256,
            streams: 8192,
            calls_waiting: 2048,
            handshake_timeout: Duration::from_secs(2),
            silence_timeout: Duration::from_secs(2),
            idle_timeouts: [Duration::from_secs(30), Duration::from_secs(600)],
            stream_idle_timeout: Duration::from_secs(20),
            request_timeout: Duration::from_secs(60),
            non_member_idle_timeout: Duration::from_secs(5),
            non_member_lifetime: Duration::from_secs(30),
        }
    }
}
