//! Connects crates that do not know each other: answers calls of other nodes with this node's services, and lets these
//! services call other nodes.

pub mod address_book;
pub mod address_gossip;
pub mod bucket;
pub mod bucket_fetch;
pub mod bucket_server;
pub mod copies;
mod copies_server;
pub mod delta_plan;
pub mod deltas;
pub mod discovery;
pub mod exchange;
pub mod exchange_server;
pub mod holdings;
pub mod hole_punching;
pub mod join;
pub mod request_forwarder;
pub mod secrets;
pub mod speculative_copy;
pub mod transport;
