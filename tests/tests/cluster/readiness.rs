//! Tests that `/readyz`, the metrics and `shoal status --check` of a node agree with what clients get from it.

use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::wait::wait_for;
use tests::{Server, wait_until};

fn status(node: &Server, path: &str) -> u16 {
    node.anonymous().get(path).send().status
}

/// Waits until `/readyz` gives this reason.
fn wait_for_reason(node: &Server, reason: &str) {
    wait_for(reason, CLUSTER_TIMEOUT, || {
        let answer = node.anonymous().get("/readyz").send();
        let is_given = answer.status == 503 && answer.text().lines().any(|line| line.contains(reason));
        if is_given { Ok(()) } else { Err(format!("{}: {}", answer.status, answer.text())) }
    });
}

fn has_metric(node: &Server, line: &str) -> bool {
    node.root().get("/metrics").send().text().lines().any(|found| found == line)
}

#[test]
fn a_node_is_ready_as_long_as_there_is_a_quorum() {
    let mut cluster = Cluster::start(3);
    let image = cluster.nodes[0].root().push_image("team/app", "v1");
    for node in &cluster.nodes {
        wait_until("a node to be ready", CLUSTER_TIMEOUT, || {
            ["/readyz", "/readyz/pulls", "/healthz"].map(|path| status(node, path)) == [200; 3]
        });
        wait_for("the check to succeed", CLUSTER_TIMEOUT, || {
            let checked = run_shoal(node, &["status", "--check"]);
            let said = String::from_utf8_lossy(&checked.stderr).into_owned();
            if checked.status.success() { Ok(()) } else { Err(said) }
        });
    }
    // Keeps a follower, which must not take the killed leader for a living one.
    let leader = cluster.leader();
    let (other, left) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[other].kill();
    cluster.nodes[leader].kill();
    let node = &cluster.nodes[left];
    wait_for_reason(node, "no leader with a majority");
    assert_eq!(["/readyz/pulls", "/healthz"].map(|path| status(node, path)), [200; 2]);
    assert_eq!(node.root().get("/v2/team/app/manifests/v1").send().status, 503);
    let digest = format!("/v2/team/app/manifests/{}", image.digest);
    assert_eq!(node.root().get(digest).send().status, 200);
    wait_until("the metrics to say so", CLUSTER_TIMEOUT, || {
        has_metric(node, "shoal_ready 0") && has_metric(node, "shoal_raft_ready 0")
    });
    assert!(has_metric(node, "shoal_ready_pulls 1") && has_metric(node, "shoal_alive 1"));
    assert!(has_metric(node, r#"shoal_task_alive{task="repair"} 1"#));
    assert!(has_metric(node, r#"shoal_task_consecutive_failures{task="readiness"} 0"#));
    let checked = run_shoal(node, &["status", "--check"]);
    let said = String::from_utf8_lossy(&checked.stderr).into_owned();
    assert_eq!(checked.status.code(), Some(1), "{said}");
    assert!(said.contains("no leader with a majority"), "{said}");
    assert!(String::from_utf8_lossy(&checked.stdout).contains("NO: "), "the status is shown, too");
    wait_until("the status to name no dead leader", CLUSTER_TIMEOUT, || {
        node.root().get("/api/v1/status").send().assert_status(200).json()["leader"].is_null()
    });
    cluster.nodes[leader].restart();
    let node = &cluster.nodes[left];
    wait_until("the node to be ready again", CLUSTER_TIMEOUT, || status(node, "/readyz") == 200);
    node.root().push_image("team/app", "v2");
}

fn remove(cluster: &mut Cluster, id: &str) {
    let answer = cluster.run_shoal(&["node", "remove", "--force", id]);
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
}

#[test]
fn a_removed_node_is_not_ready_even_if_it_was_away_meanwhile() {
    let mut cluster = Cluster::start(4);
    let (away, left) = if cluster.leader() == 3 { (2, 3) } else { (3, 2) };
    let [away_id, running_id] = [away, 1].map(|place| node_id(&cluster.nodes[place]).expect("an id"));
    cluster.nodes[away].pause();
    remove(&mut cluster, &away_id);
    cluster.nodes[away].resume();
    cluster.wait_for_voters(3);
    remove(&mut cluster, &running_id);
    for removed in [away, 1] {
        wait_for_reason(&cluster.nodes[removed], "was removed from the cluster");
        assert_eq!(status(&cluster.nodes[removed], "/readyz/pulls"), 503);
    }
    wait_until("the other nodes to be ready", CLUSTER_TIMEOUT, || {
        [0, left].map(|place| status(&cluster.nodes[place], "/readyz")) == [200; 2]
    });
}
