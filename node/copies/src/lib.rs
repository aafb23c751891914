//! Moves blobs between this node's disk, other nodes and the bucket.

pub mod bucket;
pub mod bucket_fetch;
pub mod bucket_server;
mod copies_server;
mod copy_requests;
pub mod delta_plan;
pub mod deltas;
pub mod exchange;
pub mod exchange_server;
pub mod holdings;
pub mod hole_punching;
pub mod push_traffic;
pub mod service;
pub mod speculative_copy;
mod stall;
