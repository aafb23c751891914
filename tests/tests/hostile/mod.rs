//! Tests hostile inputs.
//!
//! After each input, the tests check that the node still serves a push and a pull ([`assert_alive`]). With
//! `SHOAL_TEST_FULL=1`, they use far more connections. Tests that wait for a timeout of the server are in the test
//! binary `timeouts`.

mod blobs;
mod boot;
mod claims;
mod damage;
mod digests;
mod documents;
mod framing;
mod http2;
mod listing;
mod logs;
mod manifests;
mod messages;
mod names;
mod passwords;
mod peer_port;
mod references;
mod routes;
mod scopes;
mod silence;
mod tls;
mod tokens;
mod uploads;

use std::sync::OnceLock;

use tests::http::Client;
use tests::{Server, ServerOptions, shared};

/// Returns the node for tests that leave nothing behind. They share it.
fn server() -> &'static Server {
    static SERVER: OnceLock<&Server> = OnceLock::new();
    SERVER.get_or_init(|| shared::start(ServerOptions::default()))
}

/// Starts a node for one test, which may measure, limit or damage it. The first login costs memory, so it happens here.
fn own_server() -> Server {
    let server = Server::start(ServerOptions::default());
    server.root().get("/v2/").send().assert_status(200);
    server
}

/// Returns a client of the shared node that logs in as root.
fn root() -> Client {
    server().root()
}

/// Returns a client of the shared node without credentials.
fn anonymous() -> Client {
    server().anonymous()
}

/// Checks that the shared node still serves pushes and pulls.
fn assert_alive() {
    root().assert_serves();
}
