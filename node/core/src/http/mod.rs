//! HTTP connections: accepts them, terminates TLS, applies deadlines, drains them at shutdown and sends files without
//! copying.
//!
//! This module passes each request to one service and writes its response. It contains no registry logic.

pub mod certificate_report;
pub mod file_frames;
pub mod forwarded;
mod linger;
pub mod public_url;
pub mod registry_host;
mod self_wake;
pub mod server;
mod stalled;
pub mod stream;
pub mod tls;
mod tracked;
pub mod trusted_proxies;
