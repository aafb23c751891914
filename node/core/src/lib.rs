//! Serves docker and other OCI clients: connections, logins, access decisions, pulls and pushes.
//!
//! This is a separate crate because only this part has to be fast. Release builds do not optimize `node`, which
//! assembles the process.

pub mod adapters;
pub mod allocator;
pub mod api;
pub mod auth;
pub mod data_dir;
pub mod edge;
pub mod http;
pub mod registry;
pub mod tasks;
pub mod telemetry;
