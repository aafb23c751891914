//! Serves the buckets of the fixtures, and tests those that the format levels 14 and 18 have written.

use std::fs;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use tests::blob_files::blob_file;
use tests::bucket_server::{BUCKET, BucketServer};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::sha256;
use tests::issuer::now_s;
use tests::namespace::Namespace;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::process::run_command;
use tests::sandbox::program_path;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use crate::first_release::{LEVEL_14, LEVEL_18, assert_same_responses, options, run, start, text, unpack};

/// Server of the bucket, as the nodes have stored it.
const ENDPOINT: &str = "http://127.0.0.1:9000";
pub(super) const REACH_BUCKET: [&str; 2] = ["--outgoing-networks", "127.0.0.1"];

/// Moves the test to a network of its own, where the stored ports are free, and serves the bucket at [`ENDPOINT`].
pub(super) fn start_bucket(fixture: &str) -> (BucketServer, TempDir) {
    Namespace::enter();
    let (server, directory) = (BucketServer::minio(), unpack(fixture, "bucket"));
    let objects = directory.path().join("objects").display().to_string();
    server.mc(&["mirror", &objects, &format!("server/{BUCKET}")]);
    let proxy = server.endpoint_for_any_clock();
    let [stored, port] = [ENDPOINT, &proxy].map(|url| url.rsplit(':').next().expect("a port"));
    let rule = format!("-w -t nat -A OUTPUT -p tcp --dport {stored} -j REDIRECT --to-ports {port}");
    succeed(Command::new(program_path("iptables")).args(rule.split(' ')), "");
    (server, directory)
}

pub(super) fn succeed(command: &mut Command, input: &str) {
    run_command(command, input.as_bytes(), CLUSTER_TIMEOUT).expect("it ends").assert_success();
}

/// Returns `shoal backup restore` for the data directory and the clock of a node.
pub(super) fn restore(options: &ServerOptions) -> Command {
    let mut command = Command::new(shoal_binary());
    command.args(["backup", "restore", "--data-dir"]).args(&options.data).envs(options.environment.clone());
    command
}

/// Restores the newest backup below `prefix`, and starts its node.
pub(super) fn restore_from(
    bucket: &BucketServer,
    prefix: &str,
    key: &Value,
    options: ServerOptions,
) -> Server {
    let source = [&bucket.url(prefix), "--endpoint", ENDPOINT, "--recovery-key-file", "-"];
    succeed(restore(&options).args(source).envs(bucket.login_variables()), text(key));
    Server::start(options)
}

/// Returns what `tests/fixtures/old_bucket.py` has noted.
fn notes(directory: &TempDir) -> Value {
    serde_json::from_slice(&fs::read(directory.path().join("bucket.json")).expect("a file")).expect("JSON")
}

fn restore_old(bucket: &BucketServer, directory: &TempDir, prefix: &str) -> Server {
    let options = options("first", Some(directory.path().join(prefix)), &REACH_BUCKET);
    restore_from(bucket, prefix, &notes(directory)["recovery_keys"][prefix], options)
}

fn assert_is_whole(fixture: &str, node: &Server, directory: &TempDir) {
    assert_same_responses(fixture, node, "responses");
    let large = notes(directory)["large_layer"].take();
    let layer = node.root().get(format!("/v2/large/app/blobs/{}", text(&large))).send_until_available();
    assert_eq!(large, sha256(&layer.body));
    node.root().assert_serves();
}

#[test]
#[ignore = "needs root and MinIO: tests/run"]
fn a_backup_of_level_14_is_restored_and_a_linked_users_password_counts_from_then() {
    let ((bucket, directory), restored_s) = (start_bucket(LEVEL_14), now_s());
    let node = restore_old(&bucket, &directory, "scheduled");
    assert_is_whole(LEVEL_14, &node, &directory);
    let ends_ms = wait_for("the end of the password", CLUSTER_TIMEOUT, || {
        let user = command_output(&node, DEFAULT_ACCOUNT, &["user", "show", "alex", "-o", "json"]);
        serde_json::from_str::<Value>(&user).expect("JSON")["password_ends_ms"].as_u64().ok_or(user)
    });
    assert!(ends_ms / 1000 + 1 >= restored_s + 90 * 86_400, "{ends_ms}");
}

#[test]
#[ignore = "needs root and MinIO: tests/run"]
fn the_backups_of_level_18_are_restored_and_its_node_goes_on_with_its_bucket() {
    let (bucket, directory) = start_bucket(LEVEL_18);
    for prefix in ["home", "scheduled"] {
        assert_is_whole(LEVEL_18, &restore_old(&bucket, &directory, prefix), &directory);
    }
    let data = directory.path().join("data");
    assert_eq!(blob_file(&data, text(&notes(&directory)["large_layer"])), None);
    let node = start(Some(data), &REACH_BUCKET);
    assert_is_whole(LEVEL_18, &node, &directory);
    for job in ["bucket-backup", "backup"] {
        run(&node, &["job", "run", job, "--wait", "--fail"]);
    }
}
