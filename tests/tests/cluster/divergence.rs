//! Tests nodes whose disks were rolled back or changed: no two ready nodes may have different metadata.

use std::fs;
use std::process::Command;

use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::server::shoal_binary;
use tests::{Server, ServerOptions, wait_until};

use crate::cluster::addresses::wait_until_writable;
use crate::cluster::identity::copy_dir;

const REPOSITORY: &str = "team/app";

/// Starts three nodes. Returns the leader, then the others.
fn start() -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].root().push_image(REPOSITORY, "first");
    cluster.nodes.iter().for_each(wait_until_writable);
    let leader = cluster.leader();
    (cluster, [0, 1, 2].map(|offset| (leader + offset) % 3))
}

fn save_disk(node: &Server) {
    copy_dir(&node.data_dir(), &node.file("copy"));
}

fn roll_back(node: &mut Server) {
    node.kill();
    fs::remove_dir_all(node.data_dir()).expect("removed");
    fs::rename(node.file("copy"), node.data_dir()).expect("renamed");
}

/// Starts a node that must end by itself, and checks that it says `reason`.
fn assert_ends(node: &mut Server, reason: &str) {
    // It may be ready for a moment.
    let _ = node.try_restart();
    wait_until("the node to end", CLUSTER_TIMEOUT, || !node.is_running());
    assert!(node.log().contains(reason), "{}", node.log());
}

fn wait_for_tags(node: &Server, tags: &[&str]) {
    wait_until(&format!("the tags {tags:?}"), CLUSTER_TIMEOUT, || {
        let answer = node.root().get(format!("/v2/{REPOSITORY}/tags/list")).send();
        answer.status == 200 && answer.strings("tags") == tags
    });
}

#[test]
fn a_copy_that_is_known_to_be_old_gets_no_vote() {
    let (mut cluster, [leader, restored, behind]) = start();
    let nodes = &mut cluster.nodes;
    nodes[restored].stop();
    save_disk(&nodes[restored]);
    let before = nodes[leader].metric("shoal_raft_last_log_index");
    nodes[restored].restart();
    // The states are compared at the entry that registers the start.
    nodes[behind].wait_until_verified_after(before);
    nodes[behind].stop();
    nodes[leader].root().push_image(REPOSITORY, "last");
    nodes[leader].kill();
    roll_back(&mut nodes[restored]);
    nodes[behind].restart_unready();
    assert_ends(&mut nodes[restored], "restored from an older copy");
    nodes[leader].restart();
    for node in [leader, behind] {
        wait_for_tags(&nodes[node], &["first", "last"]);
    }
}

#[test]
fn a_node_with_entries_that_the_cluster_lost_stops_and_keeps_them() {
    let (mut cluster, [leader, restored, behind]) = start();
    let limited = cluster.token(&["--edge", "--repositories", "team/*", "--admin-passwords"]);
    let edges = [cluster.join_edge(&[]), cluster.join_edge_with_token(&limited)];
    let (old_id, nodes) = (node_id(&cluster.nodes[leader]).expect("an id"), &mut cluster.nodes);
    nodes.iter().for_each(wait_until_writable);
    nodes[restored].pause();
    save_disk(&nodes[restored]);
    nodes[restored].resume();
    nodes[behind].kill();
    wait_until_writable(&nodes[leader]);
    let lost = nodes[leader].root().push_image(REPOSITORY, "lost");
    edges.iter().for_each(|edge| wait_for_tags(edge, &["first", "lost"]));
    roll_back(&mut nodes[restored]);
    nodes[leader].stop();
    nodes[behind].restart_unready();
    nodes[restored].restart();
    wait_until_writable(&nodes[behind]);
    nodes[behind].root().push_image(REPOSITORY, "new");

    assert_ends(&mut nodes[leader], "its log differs from the leader's");
    let refused = nodes[leader].try_restart().expect_err("the directory is refused");
    assert!(format!("{refused:#}").contains("`shoal recover`"), "{refused:#}");
    for edge in &edges {
        // An edge takes the state of the cluster once that has more entries than its own.
        wait_until("the edge to follow again", CLUSTER_TIMEOUT, || {
            wait_until_writable(&nodes[behind]);
            let answer = edge.root().get(format!("/v2/{REPOSITORY}/tags/list")).send();
            answer.status == 200 && answer.strings("tags") == ["first", "new"]
        });
    }

    // The steps of docs/guides/restore.md.
    let kept = nodes[leader].data_dir();
    cluster.join();
    assert!(cluster.run_shoal(&["node", "remove", &old_id, "--force"]).status.success());
    let mut recover = Command::new(shoal_binary());
    recover.args(["recover", "--accept-data-loss", "--data-dir"]).arg(&kept);
    assert!(recover.output().expect("shoal runs").status.success());
    let recovered = Server::start(ServerOptions { data: Some(kept), ..ServerOptions::default() });
    let manifest = recovered.root().get(format!("/v2/{REPOSITORY}/manifests/lost")).send();
    assert_eq!(tests::content::sha256(&manifest.assert_status(200).body), lost.digest);
}

#[test]
fn edges_take_the_state_of_a_single_node_that_was_rolled_back() {
    let mut cluster = Cluster::start(1);
    let limited = cluster.token(&["--edge", "--repositories", "team/*", "--admin-passwords"]);
    let edges = [cluster.join_edge(&[]), cluster.join_edge_with_token(&limited)];
    let node = &mut cluster.nodes[0];
    node.root().push_image(REPOSITORY, "first");
    node.pause();
    save_disk(node);
    node.resume();
    // Both starts from this disk get the same term, so their entries have the same ids.
    node.kill();
    node.restart();
    // The node needs as many entries to overtake the edges.
    (0..10).for_each(|_| drop(node.root().push_image(REPOSITORY, "lost")));
    edges.iter().for_each(|edge| wait_for_tags(edge, &["first", "lost"]));
    roll_back(node);
    node.restart();
    wait_until_writable(node);
    for edge in &edges {
        edge.root().get(format!("/v2/{REPOSITORY}/tags/list")).send().assert_status(503);
    }
    let recall =
        run_shoal(node, &["recall", "add", &format!("{REPOSITORY}:first"), "--reason", "bad", "--yes"]);
    assert_eq!(recall.status.code(), Some(4), "the edges have not confirmed it: {recall:?}");
    (0..15).for_each(|_| drop(node.root().push_image(REPOSITORY, "new")));
    edges.iter().for_each(|edge| wait_for_tags(edge, &["first", "new"]));
}

/// Deletes all tags from the state of a stopped node, as a bug or a damaged B-tree could.
fn lose_tags(node: &Server) {
    let database = redb::Database::open(node.data_dir().join("metadata/state.db")).expect("opened");
    let transaction = database.begin_write().expect("a transaction");
    let table = redb::TableDefinition::<&[u8], &[u8]>::new("data");
    transaction.open_table(table).expect("a table").retain(|key, _| key[0] != b't').expect("deleted");
    transaction.commit().expect("committed");
}

#[test]
fn a_state_that_differs_is_not_ready_and_stops_once_a_majority_agrees() {
    let (mut cluster, [leader, damaged, away]) = start();
    let nodes = &mut cluster.nodes;
    nodes[damaged].stop();
    lose_tags(&nodes[damaged]);
    // With this entry, the damaged node cannot win an election.
    wait_until_writable(&nodes[leader]);
    nodes[away].stop();
    nodes[damaged].restart_unready();
    // Of two nodes, the one that does not lead steps back.
    wait_until("one of the two not to be ready", CLUSTER_TIMEOUT, || {
        let says_so = |node: usize| {
            nodes[node].anonymous().get("/readyz").send().text().contains("differs from the leader")
        };
        says_so(damaged) || says_so(leader)
    });
    wait_until("the status to name the problem", CLUSTER_TIMEOUT, || {
        nodes[leader].root().get("/api/v1/status").send().text().contains("different-metadata")
    });
    nodes[away].restart_unready();
    wait_until("the damaged node to end", CLUSTER_TIMEOUT, || !nodes[damaged].is_running());
    assert_eq!(nodes[damaged].stop().code(), Some(1));
    assert!(nodes[damaged].log().contains("most voters have another hash"));
    for node in [leader, away] {
        wait_for_tags(&nodes[node], &["first"]);
    }
}
