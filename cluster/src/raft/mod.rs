//! The Raft group: its settings and its network traffic.
//!
//! - [`config`] has the timing and the settings for openraft.
//! - [`network`] sends Raft's requests with [`call`], [`request_handler`] answers them, and [`transport`] carries the
//!   bytes.
//! - [`election`] sends heartbeats and starts elections. [`check_quorum`] silences a leader without a quorum.
//!   [`transfer`] passes on the leadership. [`leader_log`] writes each change of the leader into the log.
//! - [`read_index`](mod@read_index) confirms that this node leads, with a round of [`heartbeat`].
//! - [`rollback`] guards against nodes whose disks went back in time.
//! - Edges are not members. An edge fetches log entries with [`edge_log_receiver`], and full nodes send them with
//!   [`edge_log_sender`]. [`edge_progress`] tracks how far each edge is.

mod call;
mod check_quorum;
mod config;
mod edge_contact;
mod edge_log_receiver;
mod edge_log_sender;
mod edge_progress;
mod election;
mod heartbeat;
mod leader_log;
mod message;
mod network;
mod peer_clocks;
mod read_index;
mod request_handler;
mod role_changes;
mod rollback;
mod snapshot_receiver;
mod snapshot_sender;
mod transfer;
pub(crate) mod transport;

pub(crate) use self::config::{Raft, openraft_config};
pub use self::edge_log_receiver::FetchEntriesError;
pub(crate) use self::edge_log_sender::EdgeLogSender;
pub(crate) use self::election::{ElectionTask, has_leader, is_leader_silent, was_led_lately};
pub(crate) use self::network::Network;
pub(crate) use self::read_index::read_index;
pub(crate) use self::request_handler::RaftRequestHandler;
pub(crate) use self::role_changes::RoleChanges;
pub(crate) use self::rollback::RollbackGuard;
pub(crate) use self::snapshot_receiver::IncomingSnapshot;
pub(crate) use self::transfer::transfer_leadership;
