//! Tests imports: moves and mirrors, from real registries and from mocks of those that cannot run here.

mod bad_sources;
mod logins;
mod mirrors;
mod mock;
mod moves;
mod real;
mod vendors;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use tests::cluster::{Cluster, run_shoal};
use tests::content::{image, json_bytes, sha256, unique_bytes, unique_number};
use tests::registry::Image;
use tests::{Server, ServerOptions};

const REACH: [&str; 2] = ["--outgoing-networks", "127.0.0.0/8"];

/// Starts a node that may connect to servers on this machine.
fn start_node() -> Server {
    Server::start(ServerOptions { arguments: REACH.map(str::to_owned).into(), ..ServerOptions::default() })
}

fn start_cluster() -> Cluster {
    Cluster::start_with(3, |_, options| options.arguments.extend(REACH.map(str::to_owned)))
}

/// Runs a command whose arguments contain no spaces. Returns whether it succeeded, and all its output.
fn try_run(node: &Server, command: &str) -> (bool, String) {
    let output = run_shoal(node, &command.split_whitespace().collect::<Vec<_>>());
    assert!(matches!(output.status.code(), Some(0 | 1)), "{command}: {output:?}");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn run(node: &Server, command: &str) -> String {
    let (is_success, output) = try_run(node, command);
    assert!(is_success, "{command}: {output}");
    output
}

#[track_caller]
fn refused(node: &Server, command: &str) -> String {
    let (is_success, output) = try_run(node, command);
    assert!(!is_success, "{command}: {output}");
    output
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

/// Returns the first import as the admin API lists it.
fn first_import(node: &Server) -> Value {
    node.root().get("/api/v1/imports").send_until_available().json()["imports"][0].clone()
}

/// Returns the digest of a manifest as a client gets it, or the status of the refusal.
fn digest_at(node: &Server, repository: &str, reference: &str) -> Result<String, u16> {
    let response = node.root().get(format!("/v2/{repository}/manifests/{reference}")).send();
    if response.status == 200 { Ok(sha256(&response.body)) } else { Err(response.status) }
}

/// Returns the tags that a lifecycle rule would delete, joined by spaces, and the whole preview.
fn expiring(node: &Server, repository: &str, rule: &str) -> (String, Value) {
    run(node, "quota set in-use-days 0");
    let output = run_shoal(
        node,
        &[&["lifecycle", "preview", repository, "-o", "json"], &rule.split(' ').collect::<Vec<_>>()[..]]
            .concat(),
    );
    let plan: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let due =
        plan["decisions"].as_array().into_iter().flatten().filter(|decision| decision["action"] == "expire");
    let tags: Vec<&str> = due.filter_map(|decision| decision["tags"][0].as_str()).collect();
    (tags.join(" "), plan)
}

fn days_ago(days: u64) -> SystemTime {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_secs();
    UNIX_EPOCH + Duration::from_secs(now - days * 24 * 3600)
}

fn rfc3339(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Returns a new image whose configuration has this time of creation.
fn created_at(repository: &str, time: SystemTime) -> Image {
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "created": rfc3339(time),
        "rootfs": {"type": "layers", "diff_ids": []},
        "serial": unique_number(),
    });
    let (config, layer) = (json_bytes(&config), unique_bytes(2048));
    let manifest = json_bytes(&image(&config, &[&layer]));
    Image { repository: repository.to_owned(), digest: sha256(&manifest), config, layer, manifest }
}
