//! Tests that a command which makes no progress says why.

use std::fs;
use std::process::Command;

use tests::bucket_server::BucketServer;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::issuer::allow_loopback;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::process::Daemon;
use tests::server::shoal_binary;
use tests::wait::wait_for;

#[test]
fn a_replacement_that_waits_for_the_bucket_says_so() {
    let (bucket, mut cluster) =
        (BucketServer::minio(), Cluster::start_with(1, |_, options| allow_loopback(options)));
    let old = &cluster.nodes[0];
    bucket.make_home(old, &bucket.endpoint());
    old.root().push_image("team/app", "v1");
    command_output(old, DEFAULT_ACCOUNT, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    drop(bucket);
    let (old, new) = (old.id(), cluster.join());
    let (output, log) = (new.file("replace-output"), new.file("replace-log"));
    let mut replace = Command::new(shoal_binary());
    replace
        .args(["node", "replace", &old, &new.id(), "--url", &new.url()])
        .env("SHOAL_PASSWORD", new.password());
    let _running = Daemon::spawn(&mut replace, &output, &log).expect("shoal runs");
    wait_for("the cause", 2 * CLUSTER_TIMEOUT, || {
        let said = fs::read_to_string(&log).expect("a file");
        if said.contains("still waiting for") && said.contains("`shoal bucket status`") {
            Ok(())
        } else {
            Err(said)
        }
    });
    assert_eq!(fs::read_to_string(output).expect("a file"), "");
}
