//! Tests how a cluster moves into a bucket and out of it, and how it comes back after the loss of all disks.

use std::fs;

use serde_json::json;
use tests::advice::follow_advice;
use tests::amazon::access_key;
use tests::bucket_server::{BucketServer, KEY_ID, SECRET};
use tests::cluster::Cluster;
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_error, create_user, write_file};
use tests::signing_client::SigningClient;
use tests::{Server, clock};

use super::{
    NO_CACHE, REPOSITORY, assert_pulls, push, total, wait_for_disk_copies, wait_for_problem, wait_for_status,
    wait_for_uploads,
};
use crate::outside::Fixture;
use crate::outside::buckets::{PREFIX, Target, assert_contains, blob_objects, node_options, run};

fn restore(server: &BucketServer, key: &str) -> Server {
    let mut node = Server::start(node_options());
    node.stop();
    let data = node.data_dir();
    fs::remove_dir_all(&data).expect("removed");
    Target::new(server)
        .offline(server, "restore", key, &["--data-dir", data.to_str().expect("a path")])
        .assert_success();
    node.restart();
    node
}

/// With `SHOAL_OLD_BIN`, the cluster begins with that program.
#[test]
fn images_users_and_access_keys_survive_the_loss_of_all_disks() {
    let (server, old_program) = (BucketServer::minio(), std::env::var_os("SHOAL_OLD_BIN"));
    let mut cluster = Cluster::start_with(3, |_, options| {
        options.arguments.extend(node_options().arguments);
        options.binary = old_program.clone().map(Into::into);
    });
    let mut images: Vec<_> = (0..6)
        .map(|number| cluster.nodes[number % 3].root().push_image(REPOSITORY, &format!("v{number}")))
        .collect();
    let large = push(&cluster.nodes[0], 3 << 20);
    for node in cluster.nodes.iter_mut().filter(|_| old_program.is_some()) {
        node.options_mut().binary = None;
        node.restart();
    }
    let (node, target) = (&cluster.nodes[0], Target::new(&server));
    let (key, signed) = (target.make_home(node), SigningClient::new(&access_key(node)));
    create_user(node, DEFAULT_ACCOUNT, "alice");
    run(node, &["grant", "alice", "pull", "team/*"]);
    images.push(node.root().push_image(REPOSITORY, "new"));
    run(node, &["job", "run", "bucket-backup", "--wait", "--fail"]);

    // A rehearsal writes nothing.
    let (objects, rehearsal) = (server.objects(""), restore(&server, &key));
    wait_for_problem(&rehearsal, "shoal bucket take-over");
    wait_for_disk_copies(std::slice::from_ref(&rehearsal), &large, 0);
    assert_pulls(&rehearsal, &large);
    let own = push(&rehearsal, 100);
    run(&rehearsal, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    assert_eq!(server.objects(""), objects);

    drop(cluster);
    let restored = restore(&server, &key);
    let alice = Client::basic(restored.host(), "alice", "the password of alice");
    images.iter().for_each(|image| alice.assert_pulls(image));
    alice.post("/api/v1/bucket/take-over").send().assert_status(403);
    signed.call(restored.host(), "DescribeRepositories", &json!({})).assert_status(200);

    follow_advice(&restored, "bucket-read-only");
    run(&rehearsal, &["bucket", "take-over"]);
    wait_for_problem(&restored, "has taken the bucket over");
    run(&rehearsal, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    assert_pulls(&restore(&server, &key), &own);

    // This is the advice for a mistake.
    wait_for_problem(&restored, "stop that cluster and run `shoal bucket take-over`");
    drop(rehearsal);
    let newest = push(&restored, 100);
    run(&restored, &["bucket", "take-over"]);
    run(&restored, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    wait_for_status(&restored, "no failures", |status| status["failures"] == json!([]));
    assert_pulls(&restore(&server, &key), &newest);
}

#[test]
fn seaweedfs_can_be_the_home_of_blobs() {
    let (server, node) = (BucketServer::seaweedfs(), Server::start(node_options()));
    let blob = push(&node, 1 << 20);
    let key = Target::new(&server).make_home(&node);
    run(&node, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    assert_pulls(&restore(&server, &key), &blob);
}

#[test]
fn a_cluster_moves_in_with_the_objects_of_its_backups_and_out_again() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(3, &[NO_CACHE]));
    let (target, nodes, node) = (Target::new(&server), &fixture.cluster.nodes, fixture.node());
    let saved = push(node, 2 << 20);
    let key = target.start(node, &[]);
    let newer = push(node, 1 << 20);
    assert!(
        run(node, &[&target.home_arguments()[..], &["--rate", "10MiB"]].concat())["recovery_key"].is_null()
    );
    wait_for_uploads(node);
    assert_eq!(total(nodes, "shoal_bucket_written_bytes_total"), 1 << 20);
    assert!(run(node, &["backup", "status"])["schedule"].is_null());
    run(node, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    target.offline(&server, "verify", &key, &[]).assert_success();

    let refusal = |node, arguments: &[&str]| command_error(node, DEFAULT_ACCOUNT, arguments);
    assert_contains(&target.refusal(node, &["--take-over"]), "home of a cluster's blobs");
    assert_contains(&refusal(node, &["bucket", "update", &server.url("other")]), "copy all objects first");
    assert_contains(&refusal(node, &["bucket", "update", "--disk-copies", "4"]), "0 to 3");
    assert_contains(&refusal(node, &["credential", "remove", "store"]), "reads its blobs with");
    server.write("other/OWNER", &server.read(&format!("{PREFIX}/OWNER")));
    assert_contains(&refusal(node, &["bucket", "update", &server.url("other")]), "lacks 2 in a sample of 2");
    let wrong = write_file(node, "wrong", "wrong");
    let replace_key = ["credential", "set", "store", &target.endpoint, "--login", KEY_ID, "--secret", &wrong];
    assert_contains(&refusal(node, &replace_key), "refuses the login");
    let stranger = Server::start(node_options());
    target.set_key(&stranger, KEY_ID, SECRET);
    assert_contains(&refusal(&stranger, &target.home_arguments()), "it belongs to the cluster");

    [&saved, &newer].into_iter().for_each(|blob| wait_for_disk_copies(nodes, blob, 0));
    assert!(run(node, &["bucket", "remove"])["bucket"].is_null());
    drop(server);
    for blob in [&saved, &newer] {
        wait_for_disk_copies(nodes, blob, 3);
        assert_pulls(node, blob);
    }
}

#[test]
fn a_node_that_cannot_reach_the_bucket_is_named() {
    let (server, mut fixture) = (BucketServer::minio(), Fixture::new(1, &[]));
    let (target, other) = (Target::new(&server), fixture.cluster.join().id());
    target.set_key(fixture.node(), KEY_ID, SECRET);
    let refusal = command_error(fixture.node(), DEFAULT_ACCOUNT, &target.home_arguments());
    assert!(refusal.contains(&other) && refusal.contains("--outgoing-networks"), "{refusal}");
    assert_eq!(server.objects(""), [""; 0]);
}

#[test]
fn the_bucket_can_be_named_in_the_host() {
    let proxy = MockServer::start(|_, stream| {
        respond(stream, "404 Not Found", &[], b"<Error><Code>NoSuchBucket</Code></Error>")
    });
    let mut options = node_options();
    options.environment.extend(
        ["HTTP_PROXY", "http_proxy"].map(|name| (name.to_owned(), format!("http://{}", proxy.host()))),
    );
    let (node, target) = (
        Server::start(options),
        Target { url: "s3://images/a".into(), endpoint: "http://s3.invalid".into() },
    );
    target.set_key(&node, KEY_ID, SECRET);
    let refusal = command_error(
        &node,
        DEFAULT_ACCOUNT,
        &[&target.home_arguments()[..], &["--virtual-hosted"]].concat(),
    );
    assert_contains(&refusal, "the bucket does not exist");
    assert_contains(&proxy.requests()[0].target, "http://images.s3.invalid/?");
}

#[test]
fn a_backup_in_another_place_has_its_own_blobs() {
    let (server, fixture) = (BucketServer::minio(), Fixture::new(1, &[NO_CACHE]));
    let (target, node) = (Target::new(&server), fixture.node());
    server.make_home(node, &server.endpoint());
    let blobs = [600_000, 100].map(|size| push(node, size));
    blobs.iter().for_each(|blob| wait_for_disk_copies(&fixture.cluster.nodes, blob, 0));
    let key = target.start(node, &[]);
    server.delete(&blob_objects(&server, &blobs[1])[0]);
    let data = node.file("restored");
    let restored = target.offline(&server, "restore", &key, &["--data-dir", data.to_str().expect("a path")]);
    assert_contains(&restored.assert_failure().stderr, "1 of 2 blobs are missing");
}

#[test]
fn the_recovery_key_is_replaced_once_the_old_backups_are_gone() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let (target, replace) = (Target::new(&server), ["bucket", "update", "--new-recovery-key"]);
    let (old, blob) = (target.make_home(&node), push(&node, 100));
    let back_up = || run(&node, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    back_up();
    assert_contains(&command_error(&node, DEFAULT_ACCOUNT, &replace), "first move the objects in backups/");
    server.objects(&format!("{PREFIX}/backups/")).iter().for_each(|backup| server.delete(backup));
    assert_contains(
        &run(&node, &[&replace[..], &["--dry-run"]].concat()).to_string(),
        "replaces the recovery key",
    );
    let new = run(&node, &replace);
    back_up();
    target.offline(&server, "verify", &old, &[]).assert_failure();
    assert_pulls(&restore(&server, new["recovery_key"].as_str().expect("a key")), &blob);
}

#[test]
fn a_removal_also_takes_back_a_blob_that_waits_for_garbage_collection() {
    let (server, dir, mut options) =
        (BucketServer::minio(), tempfile::tempdir().expect("a directory"), node_options());
    let clock_file = dir.path().join("clock");
    clock::set(&clock_file, "+0");
    clock::use_clock_file(&mut options, &clock_file);
    options.arguments.push(NO_CACHE.to_owned());
    let nodes @ [node] = &[Server::start(options)];
    Target { url: server.url(PREFIX), endpoint: server.endpoint_for_any_clock() }.make_home(node);
    run(node, &["job", "pause", "collection"]);
    let blob = push(node, 100);
    wait_for_disk_copies(nodes, &blob, 0);
    run(node, &["repo", "delete", REPOSITORY, "--yes"]);
    clock::advance(node, &clock_file, "+25h");
    run(node, &["bucket", "remove", "--yes"]);
    wait_for_disk_copies(nodes, &blob, 1);
}
