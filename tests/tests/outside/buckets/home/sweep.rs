//! Tests what the sweep deletes while days pass and the node is killed.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::bucket_server::BucketServer;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::unique_bytes;
use tests::registry::Image;
use tests::{Server, clock, wait_until};

use super::{NO_CACHE, REPOSITORY, wait_for_uploads};
use crate::outside::buckets::{PREFIX, Target, assert_contains, blob_objects, node_options, run};

#[test]
fn every_kept_backup_verifies_and_no_orphan_stays() {
    let (server, dir, mut options) =
        (BucketServer::minio(), tempfile::tempdir().expect("a directory"), node_options());
    let clock_file = dir.path().join("clock");
    clock::set(&clock_file, "+0");
    clock::use_clock_file(&mut options, &clock_file);
    options.arguments.push(NO_CACHE.to_owned());
    let (mut node, target) = (
        Server::start(options),
        Target { url: server.url(PREFIX), endpoint: server.endpoint_for_any_clock() },
    );
    let (key, mut hours) = (target.make_home(&node), 0);
    let mut pass_day = |node: &Server, jobs: &[&str]| {
        hours += 25;
        clock::set(&clock_file, &format!("+{hours}h"));
        for job in jobs {
            // A run that spans the jump loses its lease.
            wait_until(job, CLUSTER_TIMEOUT, || {
                run_shoal(node, &["job", "run", job, "--wait", "--fail"]).status.success()
            });
        }
    };
    let (image, foreign) =
        (Image::with_layer(REPOSITORY, unique_bytes(600_000)), format!("{PREFIX}/blobs/notes.txt"));
    server.write(&foreign, b"mine");
    for _ in 0..2 {
        node.root().push(&image, "v1");
        node.root().push_blob(REPOSITORY, &unique_bytes((16 << 20) + 1));
        run(&node, &["job", "run", "bucket-sweep"]);
        // Chooses a random moment for the kill. The test must pass at each.
        std::thread::sleep(Duration::from_millis(2 * u64::from(unique_bytes(64)[63])));
        node.kill();
        node.restart();
        pass_day(&node, &["bucket-backup"]);
        run(&node, &["repo", "delete", REPOSITORY, "--permanent", "--yes"]);
        pass_day(&node, &["collection", "bucket-sweep"]);
    }
    node.root().push(&image, "v1");
    (0..2).for_each(|_| pass_day(&node, &["bucket-backup", "bucket-sweep"]));
    assert_eq!(blob_objects(&server, &image.layer).len(), 3 * 2, "three generations with their piece lists");
    let verify_all = || {
        let backups = server.objects(&format!("{PREFIX}/backups/"));
        for name in backups.iter().filter_map(|object| object.rsplit('/').next()?.strip_suffix(".backup")) {
            target.offline(&server, "verify", &key, &["--backup", name]).assert_success();
        }
        backups.len()
    };
    assert!(verify_all() >= 4);

    let unreadable = format!("{PREFIX}/backups/mine.backup");
    server.write(&unreadable, &[0; 200]);
    (0..12).for_each(|_| pass_day(&node, &["bucket-backup"]));
    assert!(!run_shoal(&node, &["job", "run", "bucket-sweep", "--wait", "--fail"]).status.success());
    assert_contains(&run(&node, &["bucket", "status"])["failures"].to_string(), "mine cannot be read");
    assert_eq!(blob_objects(&server, &image.layer).len(), 3 * 2);
    server.delete(&unreadable);
    (0..2).for_each(|_| pass_day(&node, &["bucket-sweep", "bucket-backup"]));

    assert!(verify_all() <= 12 + 7);
    node.root().assert_pulls(&image);
    let objects = server.objects(&format!("{PREFIX}/blobs/sha256"));
    let blobs: BTreeSet<_> = objects.iter().map(|object| object.trim_end_matches(".pieces")).collect();
    assert_eq!(wait_for_uploads(&node)["bucket"]["stored"]["blobs"], blobs.len());
    assert_eq!(
        (server.objects(&format!("{PREFIX}/uploads/")).len(), server.read(&foreign)),
        (0, b"mine".to_vec())
    );
}
