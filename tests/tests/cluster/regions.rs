//! Tests that a repository's images survive the loss of a region, and that the status says what would be lost.

use serde_json::Value;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::unique_bytes;
use tests::{Server, wait_until};

const REPOSITORY: &str = "team/app";

fn json(node: &Server, arguments: &[&str]) -> Value {
    let answer = run_shoal(node, &[arguments, &["--output", "json"]].concat());
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
    serde_json::from_slice(&answer.stdout).expect("JSON")
}

/// Waits until the status lists `blobs` that would be lost with the region of the first two nodes.
fn wait_for_lost_blobs(node: &Server, blobs: u64) {
    wait_until(&format!("{blobs} blobs only in the first region"), CLUSTER_TIMEOUT, || {
        let status = json(node, &["status"]);
        let losses = status["region_losses"].as_array().cloned().unwrap_or_default();
        let local = losses.iter().find(|loss| loss["region"] == "local");
        local.is_some_and(|local| local["blobs"] == blobs && local["stops_writes"] == true)
    });
}

#[test]
fn a_repository_in_two_regions_survives_the_loss_of_one() {
    let mut cluster = Cluster::start(2);
    let (old, new, other) = (unique_bytes(3 << 20), unique_bytes(1 << 20), unique_bytes(1000));
    let old_digest = cluster.nodes[0].root().push_blob(REPOSITORY, &old);
    cluster.nodes[0].root().push_blob("team/other", &other);
    let two_regions = ["repo", "two-regions", REPOSITORY];
    let alone = json(&cluster.nodes[0], &[&two_regions[..], &["--dry-run"]].concat());
    assert!(alone["has_second_region"] == false && alone["bytes_to_copy"] == 0, "{alone}");

    cluster.join_in("far");
    cluster.wait_for_voters(3);
    let [near, _, far] = &cluster.nodes[..] else { panic!("three nodes") };
    wait_for_lost_blobs(near, 2);
    let planned = json(near, &[&two_regions[..], &["--dry-run"]].concat());
    assert!(planned["has_second_region"] == true && planned["bytes_to_copy"] == old.len(), "{planned}");
    let copied = || far.metric("shoal_region_loss_copied_bytes_total");
    assert_eq!(copied(), 0, "a dry run changes nothing");

    json(near, &two_regions);
    wait_for_lost_blobs(near, 1);
    let new_digest = near.root().push_blob(REPOSITORY, &new);
    wait_until("the new blob to be copied", CLUSTER_TIMEOUT, || copied() == (old.len() + new.len()) as u64);
    wait_until("all copies to be confirmed", CLUSTER_TIMEOUT, || {
        json(near, &["status"])["blobs_in_one_region"] == 0
    });

    for node in &mut cluster.nodes[..2] {
        node.kill();
    }
    for (digest, content) in [(old_digest, old), (new_digest, new)] {
        let answer = cluster.nodes[2].root().get(format!("/v2/{REPOSITORY}/blobs/{digest}")).send();
        answer.assert_status(200);
        assert!(answer.body == content, "wrong or missing bytes: {}", answer.body.len());
    }
}
