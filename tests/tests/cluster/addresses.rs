//! Tests nodes that restart with other addresses.

use std::thread;

use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, change_ports, node_id, run_shoal};
use tests::content::{sha256, unique_bytes};
use tests::wait_until;

/// Starts all nodes in parallel, because none becomes ready before a majority runs.
fn start_all<'a>(nodes: impl IntoIterator<Item = &'a mut Server>) {
    thread::scope(|scope| {
        for node in nodes {
            scope.spawn(move || node.restart());
        }
    });
}

/// Waits until all nodes know the new address of `node`.
fn wait_until_known(cluster: &Cluster, node: &Server, place: &str) {
    let id = node_id(node).expect("an id");
    for asked in &cluster.nodes {
        wait_until("the new address to be known", CLUSTER_TIMEOUT, || {
            let shown = run_shoal(asked, &["node", "show", &id, "-o", "json"]);
            let shown: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap_or_default();
            shown["addresses"] == serde_json::json!([place])
        });
    }
}

/// Waits until a write succeeds. The first ones may fail, because a restarted node reconnects only after a delay.
pub(crate) fn wait_until_writable(node: &Server) {
    let bytes = unique_bytes(1000);
    let path = format!("/v2/team/after/blobs/uploads/?digest={}", sha256(&bytes));
    wait_until("a write to succeed", CLUSTER_TIMEOUT, || {
        node.root().post(&path).body(bytes.clone()).send().status == 201
    });
}

#[test]
fn all_nodes_move_at_once_and_find_each_other_by_what_one_is_told() {
    let mut cluster = Cluster::start(3);
    let image = cluster.nodes[0].root().push_image("team/moved", "v1");
    for told in [2, 0] {
        for node in &mut cluster.nodes {
            node.stop();
        }
        let places: Vec<String> = cluster.nodes.iter_mut().map(change_ports).collect();
        let others = places.iter().enumerate().filter(|(place, _)| *place != told);
        let others: Vec<&str> = others.map(|(_, place)| place.as_str()).collect();
        let usual = cluster.nodes[told].options_mut().arguments.clone();
        cluster.nodes[told].options_mut().arguments.extend(["--peers".to_owned(), others.join(",")]);
        start_all(&mut cluster.nodes);
        for (node, place) in cluster.nodes.iter().zip(&places) {
            wait_until_known(&cluster, node, place);
            let path = format!("/v2/team/moved/blobs/{}", sha256(&image.layer));
            let answer = node.root().get(path).send_until_available();
            answer.assert_status(200);
            assert_eq!(answer.body, image.layer);
        }
        // Now all nodes know the new addresses and need no `--peers`.
        cluster.nodes[told].options_mut().arguments = usual;
        for node in &mut cluster.nodes {
            node.stop();
        }
        start_all(&mut cluster.nodes);
    }
    wait_until_writable(&cluster.nodes[1]);
}

#[test]
fn two_of_three_move_at_once_and_are_found_through_the_third() {
    let mut cluster = Cluster::start(3);
    for stays in [0, 1] {
        for node in &mut cluster.nodes {
            node.stop();
        }
        let moving = (0..3).filter(|place| *place != stays);
        let places: Vec<_> = moving.map(|place| (place, change_ports(&mut cluster.nodes[place]))).collect();
        start_all(&mut cluster.nodes);
        for (node, place) in &places {
            wait_until_known(&cluster, &cluster.nodes[*node], place);
        }
    }
    wait_until_writable(&cluster.nodes[2]);
}

/// A learner starts no election and contacts no other node by itself, while the new leader only knows its old address.
#[test]
fn a_learner_that_was_away_while_the_leader_changed_comes_back_at_a_new_address() {
    let mut cluster = Cluster::start(4);
    let listed = cluster.run_shoal(&["node", "list", "-o", "json"]);
    let listed: serde_json::Value = serde_json::from_slice(&listed.stdout).expect("a document");
    let nodes = listed["nodes"].as_array().expect("nodes");
    let learner = nodes.iter().find(|node| node["role"] == "learner").expect("a learner");
    let learner = learner["id"].as_str().expect("an id");
    let learner = cluster.nodes.iter().position(|node| node_id(node).as_deref() == Some(learner));
    let mut learner = cluster.nodes.remove(learner.expect("one of ours"));
    learner.stop();
    let leader = cluster.leader();
    cluster.make_leader((leader + 1) % 3);
    let place = change_ports(&mut learner);
    learner.restart();
    wait_until_known(&cluster, &learner, &place);
    wait_until_writable(&learner);
}

#[test]
fn a_node_comes_back_at_a_new_address_to_a_leader_that_joined_while_it_was_away() {
    let mut cluster = Cluster::start(3);
    let mut away = cluster.nodes.pop().expect("a node");
    let id = node_id(&away).expect("an id");
    away.stop();
    cluster.join();
    let joined = node_id(&cluster.nodes[2]).expect("an id");
    for arguments in [["node", "pin", "--never", id.as_str()].as_slice(), &["node", "pin", joined.as_str()]] {
        wait_until("the vote to be pinned", CLUSTER_TIMEOUT, || {
            cluster.run_shoal(arguments).status.success()
        });
    }
    wait_until("the joined node to vote", CLUSTER_TIMEOUT, || {
        let shown = cluster.run_shoal(&["node", "show", &joined, "-o", "json"]);
        let shown: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap_or_default();
        shown["role"] == "voter"
    });
    cluster.make_leader(2);
    let place = change_ports(&mut away);
    away.restart();
    wait_until_known(&cluster, &away, &place);
    wait_until_writable(&away);
}
