//! Encrypted connections to the other nodes, and the exchange of blobs with them.
//!
//! The only crate that uses libp2p. Knows peers by their public keys and addresses. Knows neither the replicated state
//! nor the permissions of clients.
//!
//! # How it works
//!
//! A node has one ed25519 key and one port number. On UDP it uses QUIC for calls ([`ConnectionClass::Control`]): each
//! call sends one frame on a stream and receives one. On TCP it uses TLS and yamux for byte streams
//! ([`ConnectionClass::Bulk`]), so that Raft's heartbeats never wait behind blob bytes. Each of the two has its own
//! libp2p swarm, in a task that dials on demand. Callers reach open connections without that task. If probes show that
//! only one of them reaches a member ([`Peers::probe_if_due`]), that one carries everything.
//!
//! A link with an edge at either end may be slow and metered. Its connections send few keep-alives, and its time limits
//! grow with the measured delay ([`Peers::link_state`]).
//!
//! # Guarantees and limits
//!
//! - Only members are served and dialled; [`Protocol::Join`] and [`Protocol::Form`] accept any key.
//! - Everything that a peer can make this node store or run is limited ([`Limits`], [`Protocol`]). A slow or silent
//!   peer only uses up its own slots.
//! - A broken connection is detected and replaced, but a call is never repeated. Only the caller knows whether that is
//!   safe; [`CallError`] says which calls were certainly not handled.
//! - There is no gossip and no relaying. Peers are discovered only in the same network segment, if enabled
//!   ([`Settings::enable_discovery`]).

mod addresses;
mod call;
mod error;
pub mod exchange;
pub mod frame;
mod identity;
mod idle_streams;
mod inbound;
mod link;
mod log_throttle;
mod loss_probe;
mod mdns_discovery;
mod members;
mod metrics;
mod multiaddress;
mod peers;
mod probe;
mod probe_history;
mod protocol;
mod settings;
mod shared_state;
mod stream;
mod stream_limits;
mod swarm;
mod transport;

pub use addresses::{HostNodes, IdentifyError};
pub use error::{CallError, StartError};
pub use link::LinkState;
pub use log_throttle::LogThrottle;
pub use members::Members;
pub use metrics::{ConnectionMetrics, Counter, Metrics, ProtocolMetrics};
pub use peers::Peers;
pub use probe_history::{ProbeIntervals, ProbeResults};
pub use proto::identity::{HostPort, PeerAddress, PeerKey};
pub use protocol::{Callers, ConnectionClass, Protocol};
pub use settings::{Limits, Settings};
pub use stream::ByteStream;
pub use swarm::NodeAtAddress;
