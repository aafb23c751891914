//! Runs the official conformance suites of the OCI distribution specification: the current one and that of version
//! 1.1.1.

mod nodes;
mod official;
mod version_1_1;

use tests::{Server, ServerOptions};

fn server() -> Server {
    Server::start(ServerOptions::default())
}
