//! Tests the web console: its sessions and guards with plain requests, and its pages with Chromium.

mod audit;
mod cluster;
mod commands;
mod deletions;
mod guards;
mod image_lists;
mod pages;
mod password;
mod personal_tokens;
mod providers;
mod search;
mod sessions;
pub(crate) mod settings;
mod shipping;

use std::sync::LazyLock;

use tests::console::{form_token_at, sign_in_at};
use tests::raw::HttpResponse;
use tests::{Server, ServerOptions, shared};

/// Returns the node that all tests share. Each test uses its own repositories.
fn node() -> &'static Server {
    static NODE: LazyLock<&'static Server> = LazyLock::new(|| shared::start(ServerOptions::default()));
    *NODE
}

/// Gets a page of the shared node, with the cookie of a session.
fn get(path: &str, cookie: &str) -> HttpResponse {
    node().anonymous().get(path).header("cookie", cookie).send()
}

/// Signs in at the shared node and returns the cookie, as `name=value`.
fn sign_in(user: &str, password: &str) -> String {
    sign_in_at(&node().anonymous(), user, password)
}

/// Returns the value of the hidden field in the form that signs out.
fn form_token(cookie: &str) -> String {
    form_token_at(&node().anonymous(), cookie)
}
