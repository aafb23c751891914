//! Tests the identity of nodes: data directories that were wiped, copied or restored, and tokens of other clusters.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::{sha256, unique_bytes};
use tests::process::Daemon;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::wait_until;

use crate::cluster::addresses::wait_until_writable;
use crate::cluster::backup::serve;

pub(crate) fn copy_dir(from: &Path, to: &Path) {
    let done = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs");
    assert!(done.success());
}

fn wait_for_copies(cluster: &mut Cluster) {
    cluster.wait_for_status("all copies to be made", |status| {
        let is_done = status["blobs_under_copied"] == 0 && status["copies_wanted"] == 3;
        if is_done { Ok(()) } else { Err(status.to_string()) }
    });
}

/// Counts the blob files in a data directory, without the piece lists.
fn copies_in(data: &Path) -> usize {
    let mut find = Command::new("find");
    find.arg(data.join("blobs/blobs")).args(["-type", "f", "!", "-name", "*.pieces"]);
    let listed = find.output().expect("find runs");
    String::from_utf8_lossy(&listed.stdout).lines().count()
}

/// Promise 19: if two processes have the same identity, one of them continues and the other one ends with an
/// explanation.
#[test]
fn a_copied_data_directory_that_runs_twice_ends_one_of_the_two() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[2].stop();
    let dir = tempfile::tempdir().expect("a directory");
    let copy = dir.path().join("data");
    copy_dir(&cluster.nodes[2].data_dir(), &copy);
    let later = dir.path().join("later");
    copy_dir(&copy, &later);
    // A second process on the same directory fails because of the lock file.
    cluster.nodes[2].restart();
    let locked = serve(&cluster.nodes[2].data_dir(), &[]).assert_failure();
    assert!(locked.stderr.contains("in use by another shoal process"), "{}", locked.stderr);
    // The copy was made before the last start of the original, so the cluster knows that it is older.
    let ended = serve(&copy, &["--zone", "c"]);
    assert_eq!(ended.status.code(), Some(1), "{}", ended.all_output());
    assert!(ended.stderr.contains("copied and runs elsewhere"), "{}", ended.stderr);
    assert!(cluster.nodes[2].is_running(), "the original process keeps running");
    let again = serve(&copy, &["--zone", "c"]).assert_failure();
    assert!(again.stderr.contains("is out of date"), "{}", again.stderr);
    later_copy_takes_over(&mut cluster.nodes[2], &later, dir.path());
    wait_until_writable(&cluster.nodes[0]);
}

/// Starts a copy with a higher start counter. It must continue, and the original process must end.
fn later_copy_takes_over(node: &mut Server, copy: &Path, dir: &Path) {
    fs::write(copy.join("starts"), "50\n").expect("written");
    let mut command = Command::new(shoal_binary());
    command.arg("serve").arg("--data-dir").arg(copy).args(["--listen", "127.0.0.1:0", "--zone", "c"]);
    command.args(["--peer-listen", "127.0.0.1:0"]);
    let mut later = Daemon::spawn(&mut command, &dir.join("output"), &dir.join("log")).expect("started");
    wait_for("the older process to end", CLUSTER_TIMEOUT, || {
        if node.is_running() { Err(later.tail()) } else { Ok(()) }
    });
    assert_eq!(node.stop().code(), Some(1));
    assert!(node.log().contains("copied and runs elsewhere"));
    let again = node.try_restart().expect_err("refused");
    assert!(format!("{again:#}").contains("is out of date"), "{again:#}");
    assert!(matches!(later.ended(), Ok(None)), "the copy keeps running");
    later.kill();
}

/// Other nodes never send log entries to the leader, so it can detect the second process only through their responses.
#[test]
fn a_copy_of_the_leaders_data_directory_ends_one_of_the_two_as_well() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    cluster.nodes[leader].stop();
    let dir = tempfile::tempdir().expect("a directory");
    let copy = dir.path().join("data");
    copy_dir(&cluster.nodes[leader].data_dir(), &copy);
    cluster.nodes[leader].restart();
    cluster.make_leader(leader);
    later_copy_takes_over(&mut cluster.nodes[leader], &copy, dir.path());
    wait_until_writable(&cluster.nodes[(leader + 1) % 3]);
}

/// The node keeps its identity but loses its blobs. `SHOAL_TEST_FULL=1` uses 1 GiB.
#[test]
fn a_node_whose_blobs_were_wiped_gets_them_again_from_the_others() {
    let mut cluster = Cluster::start(3);
    let size = if tests::registry::is_full_run() { 1 << 30 } else { 16 << 20 };
    let contents: Vec<Vec<u8>> = (0..8).map(|_| unique_bytes(size / 8)).collect();
    for bytes in &contents {
        cluster.nodes[0].root().push_blob("team/wiped", bytes);
    }
    wait_for_copies(&mut cluster);
    let data = cluster.nodes[2].data_dir();
    assert_eq!(copies_in(&data), contents.len());
    cluster.nodes[2].stop();
    fs::remove_dir_all(data.join("blobs")).expect("removed");
    let began = Instant::now();
    cluster.nodes[2].restart();
    assert!(cluster.nodes[2].log().contains("its earlier copies no longer count"));
    // Once the cluster knows about the loss, the marker file is deleted, so that the next start does not report it
    // again.
    wait_until("the node to report its new disk", CLUSTER_TIMEOUT, || !data.join("new-disk").exists());
    wait_until("the copies to be restored", CLUSTER_TIMEOUT, || copies_in(&data) == contents.len());
    println!("    {} MiB copied again {:?} after the start", size >> 20, began.elapsed());
    wait_for_copies(&mut cluster);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    // The other nodes are down, so the blobs come from this node's disk.
    for bytes in &contents {
        let answer = cluster.nodes[2].root().get(format!("/v2/team/wiped/blobs/{}", sha256(bytes))).send();
        answer.assert_status(200);
        assert_eq!(&answer.body, bytes);
    }
}

/// A voter that lost its log must not vote again, because the cluster may rely on its earlier votes.
#[test]
fn a_node_that_lost_its_metadata_does_not_come_back_under_its_name() {
    let mut cluster = Cluster::start(3);
    let data = cluster.nodes[2].data_dir();
    cluster.nodes[2].stop();
    for lost in ["metadata", "blobs"] {
        fs::remove_dir_all(data.join(lost)).expect("removed");
    }
    // Its arguments still contain the join token.
    let refused = cluster.nodes[2].try_restart().expect_err("refused");
    assert!(format!("{refused:#}").contains("the metadata was lost"), "{refused:#}");
    wait_until_writable(&cluster.nodes[0]);
}

/// The whole data directory is lost, and with it the node's identity.
#[test]
fn a_node_that_lost_its_directory_joins_as_another_one() {
    let mut cluster = Cluster::start(3);
    let bytes = unique_bytes(1 << 20);
    cluster.nodes[0].root().push_blob("team/replaced", &bytes);
    let old = cluster.nodes[2].id();
    let mut dead = cluster.nodes.pop().expect("a node");
    dead.kill();
    fs::remove_dir_all(dead.data_dir()).expect("removed");
    cluster.join();
    let removed = cluster.run_shoal(&["node", "remove", &old, "--force"]);
    assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    wait_for_copies(&mut cluster);
    let listed = cluster.run_shoal(&["node", "list"]);
    assert!(!String::from_utf8_lossy(&listed.stdout).contains(&old));
    let client = cluster.nodes[2].root();
    let answer = client.get(format!("/v2/team/replaced/blobs/{}", sha256(&bytes))).send_until_available();
    assert_eq!(answer.body, bytes);
}

#[test]
fn a_node_of_one_cluster_is_not_taken_by_another() {
    let (mut ours, mut theirs) = (Cluster::start(1), Cluster::start(1));
    let token = theirs.token(&[]);
    ours.nodes[0].stop();
    let refused = serve(&ours.nodes[0].data_dir(), &["--join", &token]).assert_failure();
    assert!(refused.stderr.contains("belongs to another cluster"), "{}", refused.stderr);
    // The refused node still works in its own cluster.
    ours.nodes[0].restart();
    ours.nodes[0].root().push_image("team/still", "v1");
    assert_eq!(String::from_utf8_lossy(&theirs.run_shoal(&["node", "list"]).stdout).lines().count(), 2);
}

/// A new cluster in that directory would delete the blobs.
#[test]
fn a_single_node_without_its_metadata_does_not_start_anew() {
    let mut cluster = Cluster::start(1);
    let (node, mut refusals) = (&mut cluster.nodes[0], Vec::new());
    let (data, image) = (node.data_dir(), node.root().push_image("team/app", "v1"));
    let (metadata, moved) = (data.join("metadata"), node.file("moved"));
    node.stop();
    fs::rename(&metadata, &moved).expect("moved");
    refusals.push(node.try_restart().expect_err("missing"));
    fs::create_dir(&metadata).expect("created");
    refusals.push(node.try_restart().expect_err("not mounted"));
    // An interrupted restore leaves only blobs.
    fs::remove_dir(&metadata).expect("removed");
    fs::remove_file(data.join("member")).expect("removed");
    refusals.push(node.try_restart().expect_err("not restored"));
    for refused in refusals {
        assert!(format!("{refused:#}").contains("a restore did not finish"), "{refused:#}");
    }
    fs::rename(&moved, &metadata).expect("moved back");
    node.restart();
    node.root().assert_pulls(&image);
}
