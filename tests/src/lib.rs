//! Helpers that start Shoal as a process, send requests to it, and disturb it.
//!
//! Only the tests in `tests/` use this crate. Functions therefore panic when a step fails, which fails the test.

pub mod advice;
pub mod amazon;
pub mod balancer;
pub mod blob_files;
pub mod bucket_server;
pub mod cgroup;
pub mod clock;
pub mod cluster;
pub mod console;
pub mod content;
pub mod distribution;
pub mod docker;
pub mod feeds;
pub mod file_search;
pub mod fsync;
pub mod history;
pub mod http;
pub mod issuer;
pub mod journal;
pub mod layout;
pub mod load;
pub mod machine;
pub mod malicious_peer;
pub mod mock_server;
pub mod namespace;
pub mod pause;
pub mod principal;
pub mod process;
pub mod proxy;
pub mod raw;
pub mod raw_stream;
pub mod register;
pub mod register_load;
pub mod registry;
pub mod sandbox;
pub mod server;
pub mod shared;
pub mod signing_client;
pub mod tls;
pub mod update;
pub mod upstream;
pub mod usage;
pub mod volume;
pub mod wait;
pub mod zot;

pub use server::{Server, ServerOptions};
pub use wait::wait_until;
