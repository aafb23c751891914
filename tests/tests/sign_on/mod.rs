//! Tests single sign-on and the logins of machines, with an issuer that signs whatever a test needs. The suites
//! `console` and `clients` have the tests with real providers, a browser and real clients.

mod administration;
mod cluster;
mod machines;
mod people;

use tests::issuer::{Issuer, allow_loopback, create_role};
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::raw::HttpResponse;
use tests::{Server, ServerOptions};

/// Runs a command as root. Spaces separate its arguments.
fn shoal(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

/// Creates the provider `corp`, whose groups `dev` and `ops` may push to `dev/*` and `ops/*`, and the role `ci`.
fn configure(node: &Server) -> Issuer {
    let issuer = Issuer::start();
    issuer.create_provider(node, "corp");
    for group in ["dev", "ops"] {
        shoal(node, &format!("group create {group}"));
        shoal(node, &format!("group link {group} corp groups={group}"));
        shoal(node, &format!("grant group/{group} push {group}/*"));
    }
    create_role(node, "corp", "ci", "ci/*");
    issuer
}

fn setup() -> (Server, Issuer) {
    let mut options = ServerOptions::default();
    allow_loopback(&mut options);
    let node = Server::start(options);
    let issuer = configure(&node);
    (node, issuer)
}

#[track_caller]
fn assert_says(response: &HttpResponse, status: u16, text: &str) {
    assert!(
        response.status == status && response.text().contains(text),
        "{status} {text}: {} {}",
        response.status,
        response.text()
    );
}
