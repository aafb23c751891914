//! Runs both suites against a cluster: through an edge and a load balancer, and in the full run also through the leader
//! and a follower.

use tests::balancer::LoadBalancer;
use tests::cluster::Cluster;
use tests::registry::is_full_run;
use tests::sandbox::Sandbox;

use crate::conformance::{official, version_1_1};

#[test]
fn both_suites_pass_on_every_kind_of_node_and_through_a_load_balancer() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let edge = cluster.join_edge(&[]);
    cluster.nodes.push(edge);
    let balancer = LoadBalancer::start(&cluster.nodes);
    let node = |place: usize| cluster.nodes[place].host();
    let mut faces = vec![("edge", node(3)), ("balancer", balancer.host())];
    if is_full_run() {
        // The ordinary run covers these nodes too, because the load balancer sends a quarter of the requests to each
        // node.
        faces.extend([("leader", node(leader)), ("follower", node((leader + 1) % 3))]);
    }
    for (name, host) in faces {
        let sandbox = || Sandbox::through(&cluster.nodes[0], host);
        official::assert_passes(&sandbox(), &format!("new-{name}"));
        if name == "balancer" || is_full_run() {
            version_1_1::assert_passes(&sandbox(), &format!("old-{name}"));
        }
    }
}
