//! Tests that a backup with default options gives back a working registry, from each kind of target.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::bucket_server::BucketServer;
use tests::content::{media_type, sha256};
use tests::distribution::Distribution;
use tests::http::Client;
use tests::principal::write_file;
use tests::process::{CommandResult, run_command};
use tests::server::shoal_binary;
use tests::{Server, ServerOptions};

use crate::outside::Fixture;

const REPOSITORY: &str = "team/private-app";

/// Runs a command without a node. `key` is its standard input. Its arguments have no spaces.
fn shoal(line: &str, key: &str) -> CommandResult {
    run(Command::new(shoal_binary()).args(line.split(' ')), key)
}

fn run(command: &mut Command, key: &str) -> CommandResult {
    run_command(command, key.as_bytes(), Duration::from_secs(300)).expect("it ends")
}

/// Pulls a manifest with all its platforms and blobs. Returns their digests.
fn pull(client: &Client, reference: &str) -> Vec<String> {
    let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
    let response =
        client.get(format!("/v2/{REPOSITORY}/manifests/{reference}")).header("accept", accept).send();
    let (manifest, mut digests) = (response.assert_status(200).json(), vec![sha256(&response.body)]);
    let entries = |member: &str| manifest[member].as_array().cloned().unwrap_or_default();
    for platform in entries("manifests") {
        digests.extend(pull(client, platform["digest"].as_str().expect("a digest")));
    }
    for blob in entries("layers").iter().chain(manifest.get("config")) {
        let digest = blob["digest"].as_str().expect("a digest");
        assert_eq!(sha256(&client.get(format!("/v2/{REPOSITORY}/blobs/{digest}")).send().body), digest);
        digests.push(digest.to_owned());
    }
    digests
}

fn pull_all(client: &Client) -> Vec<String> {
    client.tags(REPOSITORY).iter().flat_map(|tag| pull(client, tag)).collect()
}

/// Returns a cluster with an access key, and a plain, a multi-platform and a signed image.
fn filled_cluster() -> Fixture {
    let fixture = Fixture::new(1, &[]);
    let root = fixture.root(0);
    root.push_image(REPOSITORY, "plain");
    root.push_platforms(REPOSITORY, "platforms");
    let signed = root.push_image(REPOSITORY, "signed").digest;
    root.push_signatures(REPOSITORY, &format!("{}.sig", signed.replace(':', "-")), &[b"a signature"]);
    fixture
}

fn recovery_key(printed: &str) -> String {
    printed.lines().find(|line| line.starts_with("shoal-recovery1.")).expect("a recovery key").to_owned()
}

/// Sets the schedule. Returns its recovery key, and the name of a complete backup.
fn schedule(fixture: &Fixture, arguments: &str) -> (String, String) {
    let key = recovery_key(&fixture.run(&format!("backup schedule {arguments}")));
    fixture.run("job run backup --wait --fail");
    assert!(!fixture.node().log().contains(&key));
    (key, fixture.json("backup status")["last"]["name"].as_str().expect("a name").to_owned())
}

/// Deletes the cluster's disk, restores `source`, pulls every image, and makes a call with the access key.
fn assert_survives(fixture: Fixture, source: &str, key: &str, variables: &[(&str, &str)]) {
    let (pulled, disk) = (pull_all(&fixture.root(0)), fixture.node().data_dir());
    assert_eq!(pulled.len(), 16, "three images with their parts, and a signature");
    let Fixture { cluster, signed } = fixture;
    drop(cluster);
    assert!(!disk.exists());
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let mut restore = Command::new(shoal_binary());
    restore.args(["backup", "restore", "--recovery-key-file", "-", "--data-dir"]).arg(&data);
    run(restore.args(source.split(' ')).env_clear().envs(variables.iter().copied()), key).assert_success();
    let node = Server::start(ServerOptions { data: Some(data), ..ServerOptions::default() });
    assert_eq!(pull_all(&node.root()), pulled);
    signed.call(node.host(), "DescribeImages", &json!({"repositoryName": REPOSITORY})).assert_status(200);
}

#[test]
fn a_saved_file_restores_a_working_registry() {
    let (fixture, dir) = (filled_cluster(), tempfile::tempdir().expect("a directory"));
    let file = format!("{}/monday.backup", dir.path().display());
    let key = recovery_key(&fixture.run(&format!("backup save {file}")));
    // The recovery key stays, and the backup has the new encryption key.
    fixture.run("encryption-key rotate");
    assert!(!fixture.run(&format!("backup save {file}")).contains("shoal-recovery1."));
    assert!(!fixture.node().log().contains(&key));
    assert_survives(fixture, &file, &key, &[]);
}

#[test]
fn a_directory_restores_a_working_registry() {
    let (fixture, dir) = (filled_cluster(), tempfile::tempdir().expect("a directory"));
    let target = dir.path().display().to_string();
    let (key, name) = schedule(&fixture, &target);
    // A saved file takes the key that the cluster has.
    assert!(fixture.json(&format!("backup save {target}/mine"))["recovery_key"].is_null());
    let verified =
        shoal(&format!("backup verify {target}/mine --recovery-key-file -"), &key).assert_success();
    assert!(verified.text().contains("the recovery key opens them"), "{}", verified.text());
    assert_survives(fixture, &format!("{target}/{name}.backup"), &key, &[]);
}

#[test]
fn a_bucket_restores_a_working_registry() {
    let (server, fixture) = (BucketServer::minio(), filled_cluster());
    let secret = write_file(fixture.node(), "secret", tests::bucket_server::SECRET);
    let (endpoint, login) = (server.endpoint(), tests::bucket_server::KEY_ID);
    fixture.run(&format!("credential set store {endpoint} --login {login} --secret {secret}"));
    let bucket = format!("{} --endpoint {endpoint}", server.url("shoal"));
    let (key, _) = schedule(&fixture, &format!("{bucket} --credential store"));
    assert_survives(fixture, &bucket, &key, &server.login_variables());
}

#[test]
fn another_registry_restores_a_working_registry() {
    let (outside, fixture) = (Distribution::start(true), filled_cluster());
    let dir = tempfile::tempdir().expect("a directory");
    let (folder, url) = (dir.path().display(), format!("http://{}", outside.host()));
    fs::write(dir.path().join("secret"), "secret").expect("a file");
    fixture.run(&format!("credential set vault {url} --login user --secret {folder}/secret"));
    let (key, older) = schedule(&fixture, &format!("{url}/backups/shoal --credential vault"));
    fixture.run("job run backup --wait --fail");

    // Each part has a tag, which keeps it from garbage collection, and belongs to one backup.
    let vault = outside.client();
    let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
    let manifest =
        |tag: &str| vault.get(format!("/v2/backups/shoal/manifests/{tag}")).header("accept", &accept).send();
    let index: Value = manifest(&older).json();
    assert_eq!(index["manifests"].as_array().map(Vec::len), Some(2), "{index}");
    for position in 0..2 {
        let digest = sha256(&manifest(&format!("{older}.part-{}", position + 1)).body);
        assert_eq!(index["manifests"][position]["digest"], digest.as_str());
        vault.delete(format!("/v2/backups/shoal/manifests/{digest}")).send().assert_status(202);
    }

    let login = format!("--url {url} --user user --password-file {folder}/secret");
    let fetch = |tag: &str| shoal(&format!("backup fetch backups/shoal {folder} --tag {tag} {login}"), "");
    assert!(fetch("never").assert_failure().stderr.contains("has no backup with the tag never"));
    assert!(fetch("latest").assert_success().text().contains("--recovery-key-file"));
    let file = format!("{folder}/latest.backup");
    assert!(!String::from_utf8_lossy(&fs::read(&file).expect("a backup")).contains("private-app"));
    for command in ["inspect", "verify"] {
        let refused = shoal(&format!("backup {command} {file}"), "").assert_failure();
        assert!(refused.stderr.contains("--recovery-key-file"), "{}", refused.stderr);
    }
    let wrong = format!("shoal-recovery1.{}", "0".repeat(64));
    let refused = shoal(&format!("backup verify {file} --recovery-key-file -"), &wrong).assert_failure();
    assert!(refused.stderr.contains("another recovery key"), "{}", refused.stderr);
    let key_file = write_file(fixture.node(), "recovery.key", &key);
    fixture.run(&format!("backup restore-repository {file} {REPOSITORY} --recovery-key-file {key_file}"));
    assert_survives(fixture, &file, &key, &[]);
}
