//! Tests that a bucket and the recovery key are enough to get a cluster back.

use std::fs;

use serde_json::json;
use tests::Server;
use tests::bucket_server::BucketServer;
use tests::content::{media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, create_user, write_file};

use super::{PREFIX, Target, assert_contains, back_up, blob_objects, node_options, run, wait_for_backup};
use crate::outside::Fixture;

#[test]
fn images_users_and_access_keys_come_back_from_s3() {
    lose_all_nodes(&BucketServer::minio(), 3);
}

#[test]
fn images_users_and_access_keys_come_back_from_seaweedfs() {
    lose_all_nodes(&BucketServer::seaweedfs(), 1);
}

#[test]
fn images_users_and_access_keys_come_back_from_azure() {
    lose_all_nodes(&BucketServer::azurite(), 1);
}

fn lose_all_nodes(server: &BucketServer, nodes: usize) {
    let (fixture, target) = (Fixture::new(nodes, &[]), Target::new(server));
    let (node, root) = (fixture.node(), fixture.root(nodes - 1));
    let first = root.push_image("team/private-app", "v1");
    // One byte more than a part.
    let large = unique_bytes((16 << 20) + 1);
    root.push_blob("team/private-app", &large);
    root.push_blob("team/private-app", b"");
    create_user(node, DEFAULT_ACCOUNT, "alice");
    run(node, &["grant", "alice", "pull", "team/*"]);
    let key = target.start(node, &["--keep", "1"]);

    let second = root.push_image("team/private-app", "v2");
    // The secret of the access key gets an encryption key that is newer than the schedule.
    run(node, &["encryption-key", "rotate"]);
    let last = back_up(node);
    assert_eq!(last["copied_bytes"], second.layer.len() + second.config.len(), "{last}");
    assert!(last["prune_failure"].is_null(), "{last}");
    let backup = format!("{PREFIX}/backups/{}.backup", last["name"].as_str().expect("a name"));
    let mut others = server.objects("");
    others.retain(|object| !object.contains("/blobs/"));
    assert_eq!(others, [format!("{PREFIX}/OWNER"), backup.clone()]);
    assert!(!String::from_utf8_lossy(&server.read(&backup)).contains("private-app"));
    assert!(!run(node, &["backup", "status"]).to_string().contains(&key) && !node.log().contains(&key));
    target.offline(server, "verify", &key, &[]).assert_success();

    let Fixture { cluster, signed } = fixture;
    let directories: Vec<_> = cluster.nodes.iter().map(Server::data_dir).collect();
    drop(cluster);
    assert!(!directories.iter().any(|directory| directory.exists()));
    let mut restored = Server::start(node_options());
    restored.stop();
    let data = restored.data_dir();
    fs::remove_dir_all(&data).expect("removed");
    let arguments = ["--data-dir", data.to_str().expect("a path")];
    let wrong_key = format!("shoal-recovery1.{}", "0".repeat(64));
    let refused = target.offline(server, "restore", &wrong_key, &arguments).assert_failure();
    assert_contains(&refused.stderr, "encrypted with another recovery key");
    assert!(!data.exists());
    target.offline(server, "restore", &key, &arguments).assert_success();
    restored.restart();

    let alice = Client::basic(restored.host(), "alice", "the password of alice");
    for (tag, image) in [("v1", &first), ("v2", &second)] {
        let manifest =
            alice.get(format!("/v2/team/private-app/manifests/{tag}")).header("Accept", media_type::IMAGE);
        assert_eq!(manifest.send().body, image.manifest);
    }
    for blob in [&first.layer, &second.layer, &large] {
        assert!(alice.get(format!("/v2/team/private-app/blobs/{}", sha256(blob))).send().body == *blob);
    }
    signed.call(restored.host(), "DescribeRepositories", &json!({})).assert_status(200);

    // The credential and the recovery key are restored too, but the new cluster writes only when it is told to.
    assert_contains(&target.refusal(&restored, &[]), "give --take-over");
    let resumed = tests::cluster::run_shoal(&restored, &["backup", "resume"]);
    assert_eq!(String::from_utf8_lossy(&resumed.stdout), "backup is resumed\n");
    assert_eq!(wait_for_backup(&restored)["copied_bytes"], 0);
    target.offline(server, "verify", &key, &[]).assert_success();
}

#[test]
fn an_older_backup_gives_back_a_deleted_repository() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let (target, image) = (Target::new(&server), node.root().push_image("team/app", "v1"));
    // With these manifests, the metadata needs two parts and three ranges.
    let mut manifests = Vec::new();
    for number in 0..5 {
        manifests.push(image.padded_manifest(number, 3_500_000));
        node.root().put_image("team/app", &format!("large-{number}"), &manifests[number]);
    }
    let key = target.start(&node, &[]);
    let first = wait_for_backup(&node)["name"].as_str().expect("a name").to_owned();
    assert!(server.read(&format!("{PREFIX}/backups/{first}.backup")).len() > 16 << 20);
    run(&node, &["repo", "delete", "team/app", "--yes"]);
    back_up(&node);

    let (url, password) = (node.url(), write_file(&node, "password", node.password()));
    let restore = |more: &[&str]| {
        let arguments = [&["team/app", "--url", &url, "--password-file", &password], more].concat();
        target.offline(&server, "restore-repository", &key, &arguments)
    };
    assert_contains(&restore(&[]).assert_failure().stderr, "no images of team/app");
    assert_contains(&restore(&["--backup", "yesterday"]).assert_failure().stderr, &first);
    restore(&["--backup", &first]).assert_success();
    assert!(node.root().get("/v2/team/app/manifests/large-4").send().body == manifests[4]);
    assert_eq!(
        node.root().get(format!("/v2/team/app/blobs/{}", sha256(&image.layer))).send().body,
        image.layer
    );
}

#[test]
fn damage_in_the_bucket_is_named_and_never_restored() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let (target, image) = (Target::new(&server), node.root().push_image("team/app", "v1"));
    node.root().push_image("team/app", "v2");
    let key = target.start(&node, &[]);
    let layer = blob_objects(&server, &image.layer).remove(0);
    server.write(&layer, &vec![0; image.layer.len()]);
    server.delete(&blob_objects(&server, &image.config)[0]);
    let report = |result: tests::process::CommandResult| -> serde_json::Value {
        serde_json::from_slice(&result.stdout).expect("a report")
    };
    let verified = report(target.offline(&server, "verify", &key, &["-o", "json"]).assert_failure());
    assert_eq!(verified["damaged"], json!([sha256(&image.layer)]));
    assert_eq!(verified["missing"], json!([sha256(&image.config)]));
    let data = node.file("restored").display().to_string();
    let restored = report(target.offline(&server, "restore", &key, &["--data-dir", &data, "-o", "json"]));
    let mut lost = [sha256(&image.layer), sha256(&image.config)];
    lost.sort();
    assert_eq!(restored["missing"], json!(lost));

    // This is the remedy that `verify` names.
    server.delete(&layer);
    let name = back_up(&node)["name"].as_str().expect("a name").to_owned();
    target.offline(&server, "verify", &key, &[]).assert_success();

    let backup = format!("{PREFIX}/backups/{name}.backup");
    let mut content = server.read(&backup);
    content[100] ^= 1;
    server.write(&backup, &content);
    let refused = target.offline(&server, "verify", &key, &[]).assert_failure();
    assert_contains(&refused.stderr, "damaged or cut off: --backup chooses one of");
    assert_contains(&target.offline(&server, "verify", "a password", &[]).stderr, "not a recovery key");
}
