//! Tests `shoal repo`, `image`, `bundle`, `lifecycle`, `cache` and `gc` with real nodes.

mod bundles;
mod caches;
mod copies;
mod exports;
mod images;
mod lifecycle;
mod quotas;
mod retention;
mod travel;

use std::process::Output;

use serde_json::Value;
use tests::cluster::run_shoal;
use tests::{Server, ServerOptions};

/// Starts a node that may connect to registries on this machine.
fn node() -> Server {
    let arguments = ["--outgoing-networks", "127.0.0.1"].map(str::to_owned).into();
    Server::start(ServerOptions { arguments, ..ServerOptions::default() })
}

/// Runs a command that must succeed. Returns its standard output.
#[track_caller]
fn run(node: &Server, arguments: &[&str]) -> String {
    let output = run_shoal(node, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the JSON document that a command prints.
#[track_caller]
fn json(node: &Server, arguments: &[&str]) -> Value {
    let text = run(node, &[arguments, &["-o", "json"]].concat());
    serde_json::from_str(&text).expect("a document")
}

/// Runs a command that must fail. Returns its error message, which must be one line.
#[track_caller]
fn refused(node: &Server, arguments: &[&str]) -> String {
    let output = run_shoal(node, arguments);
    let said = errors(&output);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {said}");
    assert_eq!(said.trim_end().lines().count(), 1, "{said}");
    said
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
