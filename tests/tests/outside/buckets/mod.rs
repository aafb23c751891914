//! Tests backups in a bucket, and a bucket as the home of blobs, against MinIO, SeaweedFS and Azurite.

mod faults;
mod home;
mod logins;
mod pruning;
mod restore;
mod rotation;

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;
use tests::bucket_server::{BucketServer, KEY_ID, SECRET};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output, write_file};
use tests::process::{CommandResult, run_command};
use tests::server::shoal_binary;
use tests::wait::{wait_for, wait_until};
use tests::{Server, ServerOptions, clock};

/// Prefix of the backups in the bucket.
const PREFIX: &str = "team/shoal";

fn node_options() -> ServerOptions {
    ServerOptions {
        arguments: vec!["--outgoing-networks".into(), "127.0.0.1".into()],
        ..ServerOptions::default()
    }
}

fn run(node: &Server, arguments: &[&str]) -> Value {
    let output = command_output(node, DEFAULT_ACCOUNT, &[arguments, &["-o", "json"]].concat());
    serde_json::from_str(&output).expect("a document")
}

#[track_caller]
fn assert_contains(text: &str, words: &str) {
    assert!(text.contains(words), "`{words}` is not in: {text}");
}

/// Name of a bucket and its server, as a node or a command gets them.
struct Target {
    url: String,
    endpoint: String,
}

impl Target {
    fn new(server: &BucketServer) -> Self {
        Self { url: server.url(PREFIX), endpoint: server.endpoint() }
    }

    /// Stores a key for the server as the credential `store`.
    fn set_key(&self, node: &Server, id: &str, secret: &str) {
        let host = self.endpoint.split('/').nth(2).expect("a host");
        let (server, secret) = (format!("http://{host}"), write_file(node, "secret", secret));
        run(node, &["credential", "set", "store", &server, "--login", id, "--secret", &secret]);
    }

    fn arguments<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [&["backup", "schedule", &self.url, "--endpoint", &self.endpoint, "--credential", "store"], more]
            .concat()
    }

    fn schedule(&self, node: &Server, more: &[&str]) -> Value {
        run(node, &self.arguments(more))
    }

    fn refusal(&self, node: &Server, more: &[&str]) -> String {
        command_error(node, DEFAULT_ACCOUNT, &self.arguments(more))
    }

    /// Sets the first schedule with the administrator's key, and waits for its backup. Returns the recovery key.
    fn start(&self, node: &Server, more: &[&str]) -> String {
        self.set_key(node, KEY_ID, SECRET);
        let key = self.schedule(node, more)["recovery_key"].as_str().expect("a recovery key").to_owned();
        wait_for_backup(node);
        key
    }

    /// Runs `shoal backup COMMAND` with the bucket, without a node.
    fn offline(&self, server: &BucketServer, command: &str, key: &str, more: &[&str]) -> CommandResult {
        let mut shoal = Command::new(shoal_binary());
        shoal.args(["backup", command, &self.url, "--endpoint", &self.endpoint, "--recovery-key-file", "-"]);
        shoal.args(more).env_clear().envs(server.login_variables());
        run_command(&mut shoal, key.as_bytes(), Duration::from_secs(300)).expect("it ends")
    }
}

/// Waits until there is a backup and none is being made. Returns the last one.
fn wait_for_backup(node: &Server) -> Value {
    wait_for("a backup", CLUSTER_TIMEOUT, || {
        let status = run(node, &["backup", "status"]);
        let is_done = status["is_running"] == false && status["failure"].is_null();
        if is_done && status["last"].is_object() {
            Ok(status["last"].clone())
        } else {
            Err(status.to_string())
        }
    })
}

/// Makes one backup with a new name, and returns it.
fn back_up(node: &Server) -> Value {
    let before = run(node, &["backup", "status"])["last"].clone();
    // Two backups in the same second have the same name.
    let previous = UNIX_EPOCH + Duration::from_millis(before["time_ms"].as_u64().unwrap_or(0));
    wait_until("a later second", CLUSTER_TIMEOUT, || clock::time_of(node) > previous);
    run(node, &["job", "run", "backup", "--wait"]);
    let last = run(node, &["backup", "status"])["last"].clone();
    assert_ne!(last["name"], before["name"]);
    last
}

/// Starts backups until one fails with these words.
fn wait_for_failure(node: &Server, words: &str) {
    wait_for(words, CLUSTER_TIMEOUT, || {
        tests::cluster::run_shoal(node, &["job", "run", "backup", "--wait"]);
        let status = run(node, &["backup", "status"]);
        let failure = status["failure"].as_str().unwrap_or_default();
        if failure.contains(words) { Ok(()) } else { Err(status.to_string()) }
    });
}

/// Returns the objects of a blob in the bucket, one for each generation.
fn blob_objects(server: &BucketServer, content: &[u8]) -> Vec<String> {
    let digest = tests::content::sha256(content);
    let hex = digest.trim_start_matches("sha256:");
    server.objects(&format!("{PREFIX}/blobs/sha256/{}/{hex}.", &hex[..2]))
}
