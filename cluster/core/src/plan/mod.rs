//! Planners: pure functions that decide what the cluster should do, from facts that their caller collected.
//!
//! The same facts give the same plan on every machine. Plans are limited in size and contain their reasons, so that
//! each can be shown before it is carried out. The facts may be outdated, so every proposed command is checked again
//! when it is applied.

pub mod bucket;
pub mod cache;
pub mod cool_down;
pub mod copy_requests;
pub mod eviction;
pub mod fetch;
pub mod floor;
pub mod forming;
pub mod jobs;
pub mod layout;
pub mod lifecycle;
pub mod log_sources;
pub mod placement;
pub mod prefetch;
pub mod problems;
pub mod region_loss;
pub mod repair;
pub mod replication;
pub mod rollout;
pub mod voters;
