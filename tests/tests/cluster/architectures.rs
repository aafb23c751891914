//! Tests that programs for two processor architectures work together, and open each other's data.
//!
//! `tests/arm64` sets `SHOAL_OTHER_BIN` to the program for arm64. Without it, all nodes run the same program.

use std::path::PathBuf;

use tests::Server;
use tests::cluster::Cluster;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::server::shoal_binary;
use tests::update::Application;

use crate::cluster::addresses::wait_until_writable;
use crate::cluster::deltas::{FAR_EDGE, REPOSITORY, assert_comes_as_delta, pull_and_keep};

fn programs() -> [PathBuf; 2] {
    [shoal_binary(), std::env::var_os("SHOAL_OTHER_BIN").map_or_else(shoal_binary, PathBuf::from)]
}

fn restart_as(node: &mut Server, program: &std::path::Path) {
    node.options_mut().binary = Some(program.to_owned());
    node.restart();
}

/// Stores something of most kinds that the state's hash covers.
fn change_state(node: &Server, team: &str) {
    wait_until_writable(node);
    for tag in ["v1", "v2"] {
        node.root().push_image(&format!("{team}/app"), tag);
    }
    create_user(node, DEFAULT_ACCOUNT, team);
    for command in [
        format!("grant {team} admin {team}/*"),
        format!("robot create {team} --push {team}/*"),
        format!("quota set bytes 1GiB --repository {team}/*"),
        format!("lifecycle set {team}/* --keep-last 10 --yes"),
        format!("image delete {team}/app:v1 --yes"),
    ] {
        command_output(node, DEFAULT_ACCOUNT, &Vec::from_iter(command.split(' ')));
    }
}

#[test]
fn nodes_of_both_architectures_have_the_same_state_and_open_each_others_data() {
    let programs = programs();
    let mut cluster =
        Cluster::start_with(3, |place, options| options.binary = Some(programs[place % 2].clone()));
    let image = cluster.nodes[1].root().push_image(REPOSITORY, "v1");
    for (place, team) in ["red", "green", "blue"].into_iter().enumerate() {
        cluster.make_leader(place);
        change_state(&cluster.nodes[place], team);
        // The states are compared at the entry that registers a start.
        let before = cluster.nodes[place].metric("shoal_raft_last_log_index");
        restart_as(&mut cluster.nodes[place], &programs[(place + 1) % 2]);
        cluster.nodes.iter().for_each(|node| node.wait_until_verified_after(before));
        cluster.nodes[place].root().assert_pulls(&image);
        assert_eq!(cluster.nodes[place].log_in(team, &format!("the password of {team}")), 200);
    }
}

#[test]
fn an_edge_applies_a_delta_from_the_other_architecture() {
    let [one, other] = programs();
    let (mut cluster, mut application) = (Cluster::start(1), Application::new(3));
    let mut edge = cluster.join_edge(&FAR_EDGE);
    pull_and_keep(&edge, &application.push(&cluster.nodes[0].root(), REPOSITORY));
    for (of_node, of_edge) in [(&one, &other), (&other, &one)] {
        restart_as(&mut cluster.nodes[0], of_node);
        restart_as(&mut edge, of_edge);
        let new = application.change().push(&cluster.nodes[0].root(), REPOSITORY);
        assert_comes_as_delta(&edge, &new, || edge.root().assert_pulls(&new));
    }
}
