//! Tests adding, draining, removing and replacing nodes while clients push and pull (test 5 for clusters). Prints the
//! output of the commands.

use std::sync::Arc;
use std::time::Duration;

use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::journal::Journal;
use tests::load::{Load, LoadOptions, LoadResult};
use tests::wait_until;

/// Returns the time for which the load continues after each change.
fn load_time() -> Duration {
    Duration::from_secs(if tests::registry::is_full_run() { 30 } else { 1 })
}

/// Load on all nodes.
struct ClusterLoad {
    journal: Arc<Journal>,
    loads: Vec<Load>,
}

impl ClusterLoad {
    fn start(nodes: &[Server]) -> Self {
        let journal = Arc::new(Journal::default());
        let options = LoadOptions { pushers: 1, pullers: 1, large_manifests: false };
        let loads = nodes.iter().map(|node| Load::start(&node.root(), options, &journal)).collect();
        Self { journal, loads }
    }

    /// Stops the load. Returns the journal and the sum of all results. Panics if a pull returned wrong or missing
    /// content.
    fn stop(self) -> (Arc<Journal>, LoadResult) {
        let mut sum = LoadResult::default();
        for load in self.loads {
            let tally = load.stop_after(10, 20);
            assert!(tally.broken.is_empty(), "{:?}", tally.broken);
            sum.pushed += tally.pushed;
            sum.pulled += tally.pulled;
            sum.push_failures += tally.push_failures;
            sum.pull_failures += tally.pull_failures;
        }
        (self.journal, sum)
    }
}

/// Runs a `shoal` command that must succeed, and prints its output.
fn show(node: &Server, arguments: &[&str]) -> String {
    let answer = run_shoal(node, arguments);
    let said = String::from_utf8_lossy(&answer.stdout).into_owned();
    println!("$ shoal {}\n{said}{}", arguments.join(" "), String::from_utf8_lossy(&answer.stderr));
    assert!(answer.status.success(), "{}", answer.status);
    said
}

fn wait_for_copies(cluster: &mut Cluster) {
    cluster.wait_for_status("all copies to be made", |status| {
        if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });
}

#[test]
fn nodes_join_drain_leave_and_are_replaced_while_clients_push_and_pull() {
    let mut cluster = Cluster::start(3);
    let clients = ClusterLoad::start(&cluster.nodes);
    std::thread::sleep(load_time());

    // Add a node.
    cluster.join();
    show(&cluster.nodes[0], &["node", "list"]);
    std::thread::sleep(load_time());

    // Drain and remove it again. It keeps serving images until then.
    let leaving = cluster.nodes[3].id();
    show(&cluster.nodes[0], &["node", "drain", &leaving]);
    wait_until("the drained node to be removable", CLUSTER_TIMEOUT * 5, || {
        run_shoal(&cluster.nodes[0], &["node", "remove", &leaving]).status.success()
    });
    show(&cluster.nodes[0], &["node", "list"]);
    cluster.nodes[3].kill();
    std::thread::sleep(load_time());

    // Add a node in another region.
    cluster.join_in("far");
    show(&cluster.nodes[0], &["node", "list"]);
    std::thread::sleep(load_time());
    show(&cluster.nodes[0], &["status"]);

    let (journal, tally) = clients.stop();
    println!("    5: {tally:?}, {} promises", journal.len());
    assert!(tally.pushed > 0 && tally.pulled > 0, "{tally:?}");
    wait_for_copies(&mut cluster);
    for (place, node) in cluster.nodes.iter().enumerate().filter(|(place, _)| *place != 3) {
        journal
            .verify_until_available(&node.root(), 4)
            .assert_intact(|| format!("node {place}\n{}", node.log()));
    }
}

#[test]
fn a_lost_node_is_replaced_while_clients_push_and_pull() {
    let mut cluster = Cluster::start(3);
    let clients = ClusterLoad::start(&cluster.nodes[..2]);
    std::thread::sleep(load_time());
    let lost = cluster.nodes[2].id();
    cluster.nodes[2].kill();
    cluster.join();
    std::thread::sleep(load_time());
    // Its disk is lost, so it must be removed with force.
    wait_until("the lost node to be removed", CLUSTER_TIMEOUT, || {
        run_shoal(&cluster.nodes[0], &["node", "remove", &lost, "--force"]).status.success()
    });
    show(&cluster.nodes[0], &["node", "list"]);
    std::thread::sleep(load_time());
    let (journal, tally) = clients.stop();
    println!("    5: {tally:?}, {} promises", journal.len());
    wait_for_copies(&mut cluster);
    cluster.wait_for_status("the new node to vote", |status| {
        if status["voters"] == 3 { Ok(()) } else { Err(status.to_string()) }
    });
    show(&cluster.nodes[0], &["status"]);
    for node in [0, 1, 3].map(|place| &cluster.nodes[place]) {
        journal.verify_until_available(&node.root(), 4).assert_intact(|| node.log());
    }
}
