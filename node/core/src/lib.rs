//! Serves docker and other OCI clients: connections, pulls and pushes.
//!
//! This is the top of the data plane, above `auth`, `gates` and `upstream`. Everything else that users and operators do
//! is in the crate `control`, which uses this one.

pub mod allocator;
pub mod api;
pub mod edge;
pub mod forwarder;
pub mod http;
pub mod images;
pub mod layers;
