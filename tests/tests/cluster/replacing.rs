//! Tests draining, replacing and removing nodes, dead ones too, while clients push. None of this may wait for new blobs.

use std::process::Output;
use std::sync::Arc;

use tests::cluster::{Cluster, node_id, run_shoal};
use tests::journal::Journal;
use tests::load::{Load, LoadOptions};

/// Longest time for a command that waits for copies, on a busy machine.
const TIMEOUT: [&str; 2] = ["--timeout", "5m"];

fn said(answer: &Output) -> String {
    String::from_utf8_lossy(&answer.stderr).into_owned()
}

fn ids(cluster: &Cluster) -> Vec<String> {
    cluster.nodes.iter().map(|node| node_id(node).expect("an id")).collect()
}

/// Runs `shoal` at the first node while clients push to the nodes `pushed_to`. The command must succeed, and all pushes
/// must be kept.
fn run_under_load(cluster: &Cluster, pushed_to: &[usize], arguments: &[&str]) -> Output {
    let journal = Arc::new(Journal::default());
    let options = LoadOptions { pushers: 2, pullers: 0, large_manifests: false };
    let loads: Vec<Load> =
        pushed_to.iter().map(|node| Load::start(&cluster.nodes[*node].root(), options, &journal)).collect();
    let answer = run_shoal(&cluster.nodes[0], &[arguments, &TIMEOUT].concat());
    let pushed: u64 = loads.into_iter().map(|load| load.stop_after(4, 0).pushed).sum();
    assert!(answer.status.success(), "{}", said(&answer));
    assert!(pushed > 0, "nothing was pushed meanwhile");
    journal.verify_until_available(&cluster.nodes[0].root(), 4).assert_intact(|| cluster.nodes[0].log());
    answer
}

fn push_images(cluster: &Cluster, node: usize) {
    (0..20).for_each(|_| drop(cluster.nodes[node].root().push_image("team/kept", "v1")));
}

#[test]
fn a_dead_node_is_replaced_while_clients_push() {
    let mut cluster = Cluster::start(4);
    push_images(&cluster, 2);
    let ids = ids(&cluster);
    cluster.nodes[2].kill();
    run_under_load(&cluster, &[0, 1], &["node", "replace", &ids[2], &ids[3]]);
    let refused = cluster.nodes[2].try_restart().expect_err("the node was removed");
    assert!(format!("{refused:#}").contains("was removed from the cluster"), "{refused:#}");
}

#[test]
fn a_running_node_is_drained_while_clients_push_through_it() {
    let mut cluster = Cluster::start(4);
    push_images(&cluster, 3);
    let ids = ids(&cluster);
    let drained = run_under_load(&cluster, &[0, 3], &["node", "drain", "--wait", &ids[3]]);
    assert!(String::from_utf8_lossy(&drained.stdout).contains("draining"));
    run_under_load(&cluster, &[0], &["node", "remove", "--drain", &ids[3]]);
    // Its data directory has the entry that removed it, and its arguments still have the join token.
    let refused = cluster.nodes[3].try_restart().expect_err("the node was removed");
    assert!(format!("{refused:#}").contains("was removed from the cluster"), "{refused:#}");
}

#[test]
fn a_dead_node_is_removed_without_force() {
    let mut cluster = Cluster::start(4);
    push_images(&cluster, 2);
    let ids = ids(&cluster);
    cluster.nodes[2].kill();
    let refused = run_shoal(&cluster.nodes[0], &["node", "remove", &ids[2]]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(said(&refused).contains("node remove --drain"), "{}", said(&refused));
    run_under_load(&cluster, &[0], &["node", "drain", "--wait", &ids[2]]);
    let removed = run_shoal(&cluster.nodes[0], &["node", "remove", &ids[2]]);
    assert!(removed.status.success(), "{}", said(&removed));
}

#[test]
fn a_pinned_node_does_not_take_the_vote_of_the_leader() {
    let mut cluster = Cluster::start(4);
    let leader = cluster.leader();
    let ids = ids(&cluster);
    let follower = cluster.wait_for_status("a node without a vote", |status| {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let learner = nodes.filter(|node| node["role"] == "learner").find_map(|node| node["id"].as_str());
        learner.map(str::to_owned).ok_or_else(|| status.to_string())
    });
    let pinned = run_shoal(&cluster.nodes[0], &["node", "pin", &follower]);
    assert!(pinned.status.success(), "{}", said(&pinned));
    cluster.wait_for_status("the pinned node to vote", |status| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        let votes = nodes.any(|node| node["id"] == follower.as_str() && node["role"] == "voter");
        if votes && status["voters"] == 3 { Ok(()) } else { Err(status.to_string()) }
    });
    // On a busy machine, another node may lead by now, but the first leader must still vote.
    cluster.wait_for_status("the vote of the first leader", |status| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        let votes = nodes.any(|node| node["id"] == ids[leader].as_str() && node["role"] != "learner");
        if votes { Ok(()) } else { Err(status.to_string()) }
    });
}
