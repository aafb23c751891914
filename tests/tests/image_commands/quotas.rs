//! Tests what a team's quota counts, and who learns that it is nearly used up.

use tests::advice::{follow_advice, wait_for_problem};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{media_type, unique_bytes};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::registry::Image;
use tests::wait::wait_until;

use crate::image_commands::{node, run};

#[test]
fn a_quota_counts_a_shared_layer_once_and_no_trash_and_warns_the_lead_in_time() {
    let node = node();
    let lead = create_user(&node, DEFAULT_ACCOUNT, "lead");
    command_output(&node, DEFAULT_ACCOUNT, &["grant", "lead", "admin", "team/*"]);
    run(&node, &["quota", "set", "bytes", "100KiB", "--repository", "team/*"]);
    let base = unique_bytes(60 << 10);
    for service in ["a", "b", "c"] {
        lead.push(&Image::with_layer(&format!("team/{service}"), base.clone()), "v1");
    }
    let large = || Image::with_layer("team/a", unique_bytes(35 << 10));
    lead.push(&large(), "former");
    let next = large();
    lead.push_blobs_of(&next);
    assert!(
        lead.put_manifest("team/a", "next", media_type::IMAGE, &next.manifest)
            .assert_status(403)
            .text()
            .contains("quota")
    );
    run(&node, &["image", "delete", "team/a:former", "--yes"]);
    lead.push(&next, "next");
    assert!(run(&node, &["image", "trash", "team/a"]).contains("former"));

    let summary = "the quota bytes of team/* is 95 % used";
    assert!(wait_for_problem(&node, "quota-nearly-full")["summary"].to_string().contains(summary));
    assert!(lead.get("/api/v1/teams/show?team=team").send().assert_status(200).text().contains(summary));
    let metric =
        r#"shoal_quota_used_percent{registry="000000000000/local",quota="bytes",repositories="team/*"}"#;
    wait_until("the metric", CLUSTER_TIMEOUT, || {
        node.root().get("/metrics").send().text().contains(&format!("{metric} 95"))
    });
    follow_advice(&node, "quota-nearly-full");
}
