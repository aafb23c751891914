//! The Raft group: its settings and its network traffic.
//!
//! - [`config`] has the timing and the settings for openraft.
//! - [`network`] sends Raft's requests with [`call`], [`request_handler`] answers them, and [`transport`] carries the
//!   bytes.
//! - [`replication`] sends entries, and [`followers`] has what the members have confirmed.
//! - Elections are openraft's. [`monitor`](mod@monitor) watches them, for [`leader_log`] and [`leader_contact`].
//! - [`read_index`](mod@read_index) confirms that this node leads, with a round of [`heartbeat`].
//! - [`rollback`] guards against nodes whose disks went back in time.
//! - Edges are not members. An edge fetches log entries with [`edge_log_receiver`], and full nodes send them with
//!   [`edge_log_sender`]. [`edge_progress`] tracks how far each edge is.

mod call;
mod config;
mod edge_contact;
mod edge_log_receiver;
mod edge_log_sender;
mod edge_progress;
mod followers;
mod heartbeat;
mod leader_contact;
mod leader_log;
mod message;
mod monitor;
mod network;
mod peer_clocks;
mod read_index;
mod replication;
mod request_handler;
mod role_changes;
mod rollback;
mod snapshot_receiver;
mod snapshot_sender;
pub(crate) mod transport;

pub(crate) use self::config::{LEADER_LEASE, Raft, openraft_config};
pub use self::edge_log_receiver::FetchEntriesError;
pub(crate) use self::edge_log_sender::EdgeLogSender;
pub(crate) use self::monitor::{has_leader, monitor};
pub(crate) use self::network::Network;
pub(crate) use self::read_index::read_index;
pub(crate) use self::request_handler::RaftRequestHandler;
pub(crate) use self::role_changes::RoleChanges;
pub(crate) use self::rollback::RollbackGuard;
pub(crate) use self::snapshot_receiver::IncomingSnapshot;
