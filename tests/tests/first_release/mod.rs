//! Tests that this release opens the data of each earlier one: the first release, and the format levels 9, 14, 18 and 26.
//!
//! `tests/fixtures/make` stored the data with these releases, and recorded their responses. Later releases may add
//! members to these responses, but must not change or drop any.

mod buckets;
mod level_14;
mod level_18;
mod level_26;
mod level_9;

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::UNIX_EPOCH;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tar::Archive;
use tempfile::TempDir;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::sha256;
use tests::http::Client;
use tests::raw::HttpResponse;
use tests::server::{shoal_binary, workspace};
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

/// Folders in `tests/fixtures`.
const FIRST_RELEASE: &str = "first-release";
const LEVEL_9: &str = "level-9";
const LEVEL_14: &str = "level-14";
const LEVEL_18: &str = "level-18";
const LEVEL_26: &str = "level-26";

fn read(fixture: &str, file: &str) -> Vec<u8> {
    fs::read(workspace().join("tests/fixtures").join(fixture).join(file)).expect("a file of the fixture")
}

fn expected(fixture: &str) -> Value {
    serde_json::from_slice(&read(fixture, "expected.json")).expect("a JSON document")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn unpack(fixture: &str, name: &str) -> TempDir {
    let archive = read(fixture, &format!("{name}.tar.gz"));
    let directory = tempfile::tempdir().expect("a directory");
    let mut archive = Archive::new(GzDecoder::new(archive.as_slice()));
    // Nodes delete an unfinished upload a day after its last change.
    archive.set_preserve_mtime(false);
    archive.unpack(directory.path()).expect("a complete archive");
    directory
}

/// Starts a node of this release, with an existing data directory or a new one.
fn start(data: Option<PathBuf>, arguments: &[&str]) -> Server {
    Server::start(options("first", data, arguments))
}

fn options(name: &str, data: Option<PathBuf>, arguments: &[&str]) -> ServerOptions {
    // The recorded responses contain this URL instead of a port, and this name instead of the machine's.
    let arguments = [&["--public-url", "https://registry.example", "--name", name], arguments].concat();
    ServerOptions {
        arguments: arguments.into_iter().map(str::to_owned).collect(),
        // All fixtures have the same one.
        password: text(&expected(FIRST_RELEASE)["logins"]["root"]["password"]).to_owned(),
        data,
        ..ServerOptions::default()
    }
}

/// Runs a `shoal` command that must succeed.
fn run(server: &Server, arguments: &[&str]) {
    let output = run_shoal(server, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Repeats the recorded requests in `list`. Fails with the names of all records whose responses differ.
fn assert_same_responses(fixture: &str, server: &Server, list: &str) {
    let expected = expected(fixture);
    let now_ms = UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis();
    let is_kept = |recorded: &&Value| {
        recorded["until_ms"].as_u64().is_none_or(|until| now_ms < u128::from(until))
            && !(fixture == LEVEL_14 && level_14::has_changed(recorded))
    };
    let mut remaining: Vec<&Value> =
        expected[list].as_array().expect("requests").iter().filter(is_kept).collect();
    // After a restoration, images are listed in another order until the node has indexed them.
    wait_for("the recorded responses", CLUSTER_TIMEOUT, || {
        let mut differences = Vec::new();
        remaining.retain(|recorded| {
            let response = repeat(server.host(), &expected["logins"], recorded);
            let found = difference(recorded, &response);
            let is_different = found.is_some();
            let request = text(&recorded["request"]);
            differences.extend(found.map(|found| format!("{} ({request}): {found}", recorded["record"])));
            is_different
        });
        if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
    });
}

/// Sends a recorded request: a method and a path, or an operation of Amazon ECR's API.
fn repeat(host: &str, logins: &Value, recorded: &Value) -> HttpResponse {
    let login = &logins[text(&recorded["login"])];
    let request = text(&recorded["request"]);
    let Some((method, target)) = request.split_once(' ') else {
        let (service, operation) = request.split_once(':').expect("a service and an operation");
        let client = SigningClient::new(&login["key"]);
        let client = if service == "ecr-public" { client.for_public_registries() } else { client };
        return client.call(host, operation, &recorded["body"]);
    };
    let client = Client::basic(host, text(&login["user"]), text(&login["password"]));
    let client = client.with_host_header(recorded["host"].as_str().unwrap_or(host));
    let request = client.request(method, target).header("Accept", "*/*");
    match recorded.get("body") {
        Some(body) => request.header("Content-Type", "application/json").body(body.to_string()).send(),
        None => request.send(),
    }
}

/// Returns how a response differs from the recorded one.
fn difference(recorded: &Value, response: &HttpResponse) -> Option<String> {
    if recorded["status"] != response.status {
        let (expected, found) = (&recorded["status"], response.status);
        return Some(format!("expected status {expected}, found {found}: {}", response.text()));
    }
    if let Some(digest) = recorded["digest"].as_str() {
        let found = sha256(&response.body);
        return (found != digest).then(|| format!("expected content {digest}, found {found}"));
    }
    let mut documents = [recorded.get("response")?.clone(), response.json()];
    // The repeated requests are pulls, too. A lifecycle job that is due reports them at any moment.
    for events in documents.iter_mut().filter_map(|document| document.get_mut("events")?.as_array_mut()) {
        events.retain(|event| event["kind"] != "image.pulled");
    }
    // No released level had this quota.
    for quotas in documents.iter_mut().filter_map(|document| document.get_mut("quotas")?.as_array_mut()) {
        quotas.retain(|quota| quota["name"] != "in-use-days");
    }
    first_difference(&documents[0], &documents[1])
}

/// Returns the path of the first member that differs, with both values. `found` may have more members.
fn first_difference(expected: &Value, found: &Value) -> Option<String> {
    match (expected, found) {
        (Value::Object(expected), Value::Object(found)) => {
            // Default limits belong to the release, not to the data.
            let default_limit = expected.get("default").filter(|value| value.is_number());
            let mut stored = expected.iter().filter(|(name, value)| {
                default_limit
                    .is_none_or(|default| *name != "default" && (*name != "limit" || *value != default))
            });
            stored.find_map(|(name, expected)| {
                let difference = first_difference(expected, found.get(name).unwrap_or(&Value::Null))?;
                Some(format!(".{name}{difference}"))
            })
        }
        (Value::Array(expected), Value::Array(found)) => {
            let mut pairs = expected.iter().zip(found).enumerate();
            let first = pairs.find_map(|(index, (expected, found))| {
                Some(format!("[{index}]{}", first_difference(expected, found)?))
            });
            let (expected, found) = (expected.len(), found.len());
            first.or_else(|| {
                (expected != found).then(|| format!(": expected {expected} elements, found {found}"))
            })
        }
        _ => (expected != found).then(|| format!(": expected {expected}, found {found}")),
    }
}

#[test]
fn a_data_directory_is_opened() {
    open_data_directory(FIRST_RELEASE);
}

fn open_data_directory(fixture: &str) {
    let directory = unpack(fixture, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    // Garbage collection must delete nothing that is needed.
    run(&server, &["job", "run", "collection", "--wait"]);
    assert_same_responses(fixture, &server, "responses");
    assert_same_responses(fixture, &server, "responses_about_nodes");
    let root = server.root();
    let audit_log = root.get("/api/v1/audit").send().assert_status(200).text();
    assert!(audit_log.contains("iam:CreateAccessKey"), "no old entries in the audit log: {audit_log}");

    let upload =
        format!("{}?digest={}", text(&expected(fixture)["upload"]), sha256(b"first half, second half"));
    root.put(upload).body("second half").send().assert_status(201);
    root.push_image("team/app", "new");
    root.delete("/v2/team/app/manifests/all").send().assert_status(202);
    assert_eq!(root.tags("team/app"), ["latest", "long", "new", "v1"]);
}

#[test]
fn a_new_node_receives_the_state() {
    join_new_node(FIRST_RELEASE);
}

fn join_new_node(fixture: &str) {
    let directory = unpack(fixture, "data");
    let mut cluster = Cluster { nodes: vec![start(Some(directory.path().join("data")), &[])] };
    let token = cluster.token(&[]);
    let second = start(None, &["--join", &token]);
    assert_same_responses(fixture, &second, "responses");
}

#[test]
fn a_backup_is_restored() {
    // The layer of team/damaged was lost before the backup.
    restore_backup(FIRST_RELEASE, true);
}

#[test]
fn the_backups_of_levels_14_and_18_are_restored_whole() {
    restore_backup(LEVEL_14, false);
    restore_backup(LEVEL_18, false);
}

fn restore_backup(fixture: &str, lacks_layer: bool) {
    let directory = unpack(fixture, "backup");
    let file = |name: &str| directory.path().join(name);
    let mut restore = Command::new(shoal_binary());
    restore.args(["backup", "restore"]).arg(file("state")).arg("--blobs").arg(file("blobs"));
    restore.arg("--data-dir").arg(file("data"));
    let restored = restore.output().expect("a result");
    let said = String::from_utf8_lossy(&restored.stderr);
    assert!(
        if lacks_layer { said.contains("incomplete: 1 of") } else { restored.status.success() },
        "{restored:?}"
    );
    fs::copy(file("secrets.keys"), file("data/secrets.keys")).expect("a copy");
    let server = start(Some(file("data")), &[]);
    assert_same_responses(fixture, &server, "responses");
    server.root().assert_serves();
}

#[test]
fn a_bundle_is_imported() {
    import_bundle(FIRST_RELEASE);
}

fn import_bundle(fixture: &str) {
    let directory = unpack(fixture, "bundle");
    let file = |name: &str| directory.path().join(name).display().to_string();
    let server = start(None, &[]);
    run(&server, &["bundle", "import", &file("images.bundle"), "--key", &file("bundle.key.pub")]);
    assert_same_responses(fixture, &server, "responses_after_import");
}

#[test]
fn differences_are_named_and_additions_ignored() {
    let expected = json!({"tags": [{"name": "v1"}], "next": null});
    let difference = |found: &Value| first_difference(&expected, found);
    assert_eq!(difference(&json!({"tags": [{"name": "v1", "size": 1}], "new": true})), None);
    let changed = difference(&json!({"tags": [{"name": "v2"}]}));
    assert_eq!(changed.as_deref(), Some(r#".tags[0].name: expected "v1", found "v2""#));
    let dropped = difference(&json!({"tags": []}));
    assert_eq!(dropped.as_deref(), Some(".tags: expected 1 elements, found 0"));
}
