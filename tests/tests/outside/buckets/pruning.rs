//! Tests what a cluster deletes in a bucket, and what it must leave alone.

use tests::Server;
use tests::bucket_server::{BucketServer, KEY_ID, SECRET};
use tests::clock;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::sha256;
use tests::principal::write_file;
use tests::registry::Image;
use tests::wait::wait_for;

use super::{
    PREFIX, Target, assert_contains, back_up, blob_objects, node_options, run, wait_for_backup,
    wait_for_failure,
};

/// Deletes the repository of an image, and waits until its layer is gone.
fn delete(node: &Server, image: &Image) {
    run(node, &["repo", "delete", &image.repository, "--permanent", "--yes"]);
    wait_for("the layer to be collected", CLUSTER_TIMEOUT, || {
        run(node, &["gc", "run"]);
        let status = node.root().get(format!("/api/v1/backup/blobs/{}", sha256(&image.layer))).send().status;
        if status == 404 { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_blob_stays_as_long_as_a_backup_may_need_it() {
    // Only blobs of a certain age are collected, and the bucket needs the right time. So the pushes are in the past.
    let (dir, mut options) = (tempfile::tempdir().expect("a directory"), node_options());
    let clock_file = dir.path().join("clock");
    clock::set(&clock_file, "-25h");
    clock::use_cached_clock_file(&mut options, &clock_file);
    let (server, node) = (BucketServer::minio(), Server::start(options));
    let target = Target::new(&server);
    let [old, kept] = ["old", "kept"].map(|repository| node.root().push_image(repository, "v1"));
    clock::advance(&node, &clock_file, "+0");
    let key = target.start(&node, &["--keep", "2"]);
    let first = wait_for_backup(&node)["name"].as_str().expect("a name").to_owned();
    let [copy, foreign] = ["backups/mine.backup", "blobs/notes.txt"].map(|name| format!("{PREFIX}/{name}"));
    server.write(&copy, &server.read(&format!("{PREFIX}/backups/{first}.backup")));
    server.write(&foreign, b"not from Shoal");
    delete(&node, &old);

    // The first backup expires, but its copy still needs the layer.
    back_up(&node);
    back_up(&node);
    let backups = server.objects(&format!("{PREFIX}/backups/"));
    assert!(backups.len() == 3 && !backups.concat().contains(&first), "{backups:?}");
    target.offline(&server, "verify", &key, &["--backup", "mine"]).assert_success();

    // A backup that cannot be read may need any blob.
    server.write(&copy, b"damaged");
    assert_contains(&back_up(&node)["prune_failure"].to_string(), "the backup mine cannot be read");
    assert_contains(&node.root().get("/metrics").send().text(), "shoal_backup_prune_failed 1");
    let first_generation = blob_objects(&server, &old.layer);
    assert_eq!(first_generation.len(), 1);

    server.delete(&copy);
    node.root().push_blob("again", &old.layer);
    assert!(back_up(&node)["prune_failure"].is_null());
    let second_generation = blob_objects(&server, &old.layer);
    assert!(second_generation.len() == 1 && second_generation != first_generation, "{second_generation:?}");
    assert_eq!(blob_objects(&server, &kept.layer).len(), 1);
    assert_eq!(server.objects(&foreign), [foreign.as_str()]);
    target.offline(&server, "verify", &key, &[]).assert_success();
}

#[test]
fn only_one_cluster_writes_to_a_prefix() {
    let server = BucketServer::minio();
    let (target, [first, second]) = (Target::new(&server), [(); 2].map(|()| Server::start(node_options())));
    first.root().push_image("team/app", "v1");
    let key = target.start(&first, &["--keep", "1"]);
    let objects = server.objects("");

    // An empty cluster, as after a new installation, must not let the backups of the lost one expire.
    target.set_key(&second, KEY_ID, SECRET);
    assert_contains(&target.refusal(&second, &[]), "belong to the cluster");
    assert_contains(&target.refusal(&second, &["--take-over"]), "--recovery-key-file");
    let wrong = write_file(&second, "key", &format!("shoal-recovery1.{}", "0".repeat(64)));
    let refusal = target.refusal(&second, &["--take-over", "--recovery-key-file", &wrong]);
    assert_contains(&refusal, "another recovery key");
    assert!(run(&second, &["backup", "status"])["schedule"].is_null());
    assert_eq!(server.objects(""), objects);

    target.schedule(&second, &["--take-over", "--recovery-key-file", &write_file(&second, "key", &key)]);
    wait_for_backup(&second);
    let objects = server.objects("");
    first.root().push_image("team/app", "v2");
    wait_for_failure(&first, "has taken over");
    assert_eq!(server.objects(""), objects);

    server.delete(&format!("{PREFIX}/OWNER"));
    wait_for_failure(&second, "OWNER is missing");

    // Another prefix gets another key.
    let other = Target { url: server.url("other"), ..target };
    let other_key = other.schedule(&first, &[])["recovery_key"].clone();
    assert!(other_key.is_string() && other_key != key.as_str());
    assert!(other.schedule(&first, &["--every", "1h"])["recovery_key"].is_null());
}
