//! Tests every endpoint of the OCI API on one node. Comments name the sections and rows of `specs/oci-registry-api.md`.

mod auth;
mod base;
mod blobs;
mod catalog;
mod conditions;
mod copies;
mod deletes;
mod documents;
mod login;
mod manifests;
mod mounts;
mod ranges;
mod referrers;
mod tags;
mod uploads;
mod uploads_end;
mod validation;
mod warnings;

use std::sync::OnceLock;

use tests::http::Client;
use tests::{Server, ServerOptions, shared};

/// Returns the node that these tests share.
fn server() -> &'static Server {
    static SERVER: OnceLock<&Server> = OnceLock::new();
    SERVER.get_or_init(|| shared::start(ServerOptions::default()))
}

/// Returns a client of the shared node that logs in as root.
fn root() -> Client {
    server().root()
}

/// Returns a client of the shared node without credentials.
fn anonymous() -> Client {
    server().anonymous()
}
