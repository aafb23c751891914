//! Tests the data of format level 26: three full nodes that were killed under load, their bucket, backups and a bundle.
//!
//! The nodes' clocks begin at the time of the kill, because tokens and cool-downs in the data end.

use std::fs;
use std::path::Path;
use std::thread;

use serde_json::Value;
use tempfile::TempDir;
use tests::advice::follow_advice;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, free_port};
use tests::content::{media_type, sha256};
use tests::http::Client;
use tests::issuer::now_s;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::process::Daemon;
use tests::wait::{wait_for, wait_until};
use tests::{Server, ServerOptions, clock, tls};

use crate::first_release::buckets::{REACH_BUCKET, restore, restore_from, start_bucket, succeed};
use crate::first_release::{LEVEL_26, assert_same_responses, expected, options, text, unpack};

/// Returns the offset for a clock that shows this many days after the kill.
fn days_after_kill(days: i64) -> String {
    let killed_s = expected(LEVEL_26)["killed_s"].as_i64().expect("a time");
    format!("{:+}", killed_s + 1 + days * 86_400 - now_s().cast_signed())
}

/// Returns the options of a node with the data in `directory`/`name`/data, and the clock in `directory`/clock.
fn node_options(directory: &Path, name: &str, arguments: &[&str]) -> ServerOptions {
    let mut options = options(name, Some(directory.join(name).join("data")), arguments);
    clock::set(&directory.join("clock"), &days_after_kill(0));
    clock::use_cached_clock_file(&mut options, &directory.join("clock"));
    options
}

/// Restores the backup file. Returns the options of its node.
fn restore_file(directory: &TempDir, arguments: &[&str]) -> ServerOptions {
    let options = node_options(directory.path(), "first", arguments);
    let file = |name: &str| directory.path().join(name);
    succeed(restore(&options).arg(file("state")).arg("--blobs").arg(file("blobs")), "");
    fs::copy(file("secrets.keys"), file("first/data/secrets.keys")).expect("a copy");
    options
}

fn run(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

fn client(node: &Server, login: &str) -> Client {
    let login = &expected(LEVEL_26)["logins"][login];
    Client::basic(node.host(), text(&login["user"]), text(&login["password"]))
}

fn get(node: &Server, path: &str) -> Value {
    node.root().get(format!("/api/v1/{path}")).send_until_available().assert_status(200).json()
}

#[test]
#[ignore = "needs root, faketime and MinIO: tests/run"]
fn nodes_that_were_killed_under_load_have_every_acknowledged_write_and_go_on() {
    let (_bucket, directory) = (start_bucket(LEVEL_26), unpack(LEVEL_26, "data"));
    let options =
        [("first", "a", 5001), ("second", "b", 5002), ("third", "c", 5003)].map(|(name, zone, port)| {
            let own = ["--zone", zone, "--peer-listen", &format!("127.0.0.1:{port}")];
            let options = node_options(directory.path(), name, &[&own[..], &REACH_BUCKET].concat());
            let data = options.data.as_ref().expect("a directory");
            assert_eq!(blob_file(data, text(&expected(LEVEL_26)["only_in_bucket"])), None);
            options
        });
    // A node is ready only with a quorum.
    let mut nodes = thread::scope(|scope| {
        options.map(|options| scope.spawn(|| Server::start(options))).map(|node| node.join().expect("a node"))
    });
    // Garbage collection must delete nothing that is needed.
    run(&nodes[0], "job run collection --wait --fail");
    for node in &nodes {
        assert_same_responses(LEVEL_26, node, "acknowledged");
        assert_same_responses(LEVEL_26, node, "responses");
        node.root().assert_serves();
    }
    // The first node has applied entries again whose result the others had stored. States are compared at each start.
    let before = nodes[1].metric("shoal_raft_last_log_index");
    nodes[1].restart();
    nodes.iter().for_each(|node| node.wait_until_verified_after(before));
    assert_eq!(nodes[0].status()["level"], cluster_core::format_level::NEXT);
    assert_images_keep_their_rules(&nodes[0]);
    assert_only_a_later_copy_moves_a_tag(&nodes[0]);
    assert_logins_can_be_changed(&nodes[1]);
    assert_settings_can_be_updated(&nodes[2]);
    run(&nodes[0], "job run bucket-backup --wait --fail");
    run(&nodes[0], "job run backup --wait --fail");
}

fn assert_images_keep_their_rules(node: &Server) {
    let root = node.root();
    run(node, "image undo team/old:v1");
    assert_eq!(get(node, "images/show?image=team/old:v1")["has_signature"], true);

    let waiting = &get(node, "caches/show?name=cache")["waiting"][0];
    let served = &get(node, "images/show?image=team/nightly:copied")["digest"];
    assert_eq!((&waiting["image"], &waiting["served"]), (&"cache/nightly:latest".into(), served));
    assert_ne!(&waiting["digest"], served);

    for repository in ["team/released", "payments/api"] {
        let other = root.push_image(repository, "build-3").manifest;
        root.put_manifest(repository, "v1", media_type::IMAGE, &other).assert_status(400);
    }
    run(node, "quota set in-use-days 0");
    run(node, "lifecycle run payments/api --yes");
    assert_eq!(root.tags("payments/api"), ["build-3", "v1"]);

    let elsewhere = root.with_host_header("000000000000.dkr.ecr.eu-west-1.registry.example");
    for (repository, status) in [("prod/app", 200), ("gated/app", 403)] {
        let layer = sha256(&elsewhere.push_image(repository, "v1").layer);
        elsewhere.get(format!("/v2/{repository}/blobs/{layer}")).send().assert_status(status);
    }

    root.push_image("managed/app", "v2");
    let reader = client(node, "reader");
    wait_until("a signature of the stored key", CLUSTER_TIMEOUT, || {
        reader.get("/v2/managed/app/manifests/v2").send().status == 200
    });
}

fn assert_only_a_later_copy_moves_a_tag(node: &Server) {
    let (root, path) = (node.root(), "/v2/team/app/manifests/latest");
    let [earlier, later] = ["1", "2"].map(|tag| root.push_image("team/app", tag).manifest);
    let put = |manifest: &[u8], route| {
        let request = root.put(path).header("content-type", media_type::IMAGE);
        request.header("shoal-route", route).body(manifest).send()
    };
    put(&later, "2 2 a").assert_status(201);
    put(&earlier, "1 1 a b").assert_status(201);
    assert_eq!(root.get(path).send().body, later);
    assert!(put(&earlier, "soon").assert_status(400).text().contains("leave the header out"));
}

fn assert_logins_can_be_changed(node: &Server) {
    let webhooks = client(node, "lena").get("/api/v1/webhooks").send().assert_status(200).text();
    assert!(webhooks.contains("chat") && !webhooks.contains("audit"), "not the team's webhooks: {webhooks}");

    let [of_lead, personal, of_team] =
        ["robot of a lead", "personal token", "robot of a team"].map(|login| client(node, login));
    run(node, "user disable lena");
    for stopped in [&of_lead, &personal] {
        stopped.get("/v2/").send().assert_status(401);
    }
    of_team.push_image("payments/api", "v2");
    run(node, "robot transfer nightly --of lena");
    of_lead.push_image("payments/api", "v3");

    run(node, "revoke all:anonymous pull open/two");
    for (repository, status) in [("open/one", 200), ("open/two", 401)] {
        node.anonymous().get(format!("/v2/{repository}/manifests/v1")).send().assert_status(status);
    }
}

fn assert_settings_can_be_updated(node: &Server) {
    for (kind, name, option, kept) in [
        ("gate", "gated/*", "--mode=warn", "signature of release"),
        ("cache", "hub", "--deny=a", "ecr-pullthroughcache/hub"),
        ("export", "partner", "--tag=a", "public/*"),
        ("scanner", "other", "--tag=a", "public/*"),
        ("webhook", "chat", "--tag=a", "(secret)"),
    ] {
        run(node, &format!("{kind} update {name} {option}"));
        let shown = run(node, &format!("{kind} show {name}"));
        assert!(shown.contains(kept), "{shown}");
    }
    assert!(run(node, "backup resume").starts_with("No job waits"));
    assert_eq!(run(node, "job list").matches("paused").count(), 1);
}

#[test]
#[ignore = "needs root, faketime and MinIO: tests/run"]
fn the_backups_in_the_bucket_are_restored() {
    let (bucket, _) = start_bucket(LEVEL_26);
    for prefix in ["home", "scheduled"] {
        let directory = tempfile::tempdir().expect("a directory");
        let options = node_options(directory.path(), "first", &REACH_BUCKET);
        let node = restore_from(&bucket, prefix, &expected(LEVEL_26)["recovery_keys"][prefix], options);
        assert_same_responses(LEVEL_26, &node, "responses");
        node.root().assert_serves();
    }
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn the_backup_file_is_restored() {
    let directory = unpack(LEVEL_26, "backup");
    let node = Server::start(restore_file(&directory, &[]));
    assert_same_responses(LEVEL_26, &node, "responses");
    node.root().assert_serves();
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn the_stored_authority_signs_the_certificate_of_a_new_node() {
    let (directory, host) = (unpack(LEVEL_26, "backup"), format!("127.0.0.1:{}", free_port()));
    let mut options = restore_file(&directory, &["--tls", "private", "--tls-names", "127.0.0.1"]);
    // The client has the real time.
    options.environment.clear();
    options.write_password(directory.path()).expect("a file");
    let [log, authority] = ["log", tls::AUTHORITY].map(|name| directory.path().join(name));
    fs::write(&authority, text(&expected(LEVEL_26)["authority"])).expect("a file");
    let node = Daemon::spawn(&mut options.command(&host, directory.path()), &log, &log).expect("a node");
    wait_for("a certificate of the authority", CLUSTER_TIMEOUT, || {
        tls::connect(&host, tls::client_config(&authority, &[]))
            .map_err(|error| format!("{error}\n{}", node.tail()))
    });
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn the_advice_ends_the_problems_of_a_user_who_no_longer_signs_in() {
    let directory = unpack(LEVEL_26, "backup");
    let node = Server::start(restore_file(&directory, &[]));
    clock::set(&directory.path().join("clock"), &days_after_kill(85));
    assert!(follow_advice(&node, "robot-expires").contains("payments/*"), "the token goes to the team");
    follow_advice(&node, "password-expires");
}

#[test]
fn a_bundle_is_imported() {
    crate::first_release::import_bundle(LEVEL_26);
}
