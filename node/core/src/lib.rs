//! Serves docker and other OCI clients: connections, logins, access decisions, pulls and pushes.
//!
//! This is the data plane. Everything else that users and operators do is in the crate `control`, which uses this one.

pub mod adapters;
pub mod allocator;
pub mod api;
pub mod auth;
pub mod authority;
pub mod cluster_clock;
pub mod data_dir;
pub mod edge;
pub mod http;
pub mod images;
pub mod layers;
pub mod registry;
pub mod tasks;
pub mod telemetry;
