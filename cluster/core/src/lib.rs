//! Logic of the replicated metadata: commands, the state that they change, access decisions, planning and
//! the readiness of nodes.
//!
//! Everything here is a pure function of its arguments: no clock, randomness, IO or hash order (this crate's
//! `clippy.toml` bans them). The crate `cluster` runs this logic under Raft. Tests and the model run it on a map in
//! memory.

pub mod access;
mod codec;
pub mod command;
pub mod document;
pub mod durability;
pub mod format_level;
pub mod incarnation;
pub mod key;
pub mod majority_time;
pub mod node_report;
pub mod plan;
pub mod readiness;
pub mod record;
mod repository_id;
pub mod state;
pub mod state_check;
pub mod view;
