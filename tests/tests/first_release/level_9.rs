//! Tests the data of format level 9.

use tests::advice::follow_advice;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, free_port, run_shoal};
use tests::file_search::{is_in_files, password_hashes};
use tests::http::Client;
use tests::wait_until;

use crate::first_release::{LEVEL_9, assert_same_responses, run, start, unpack};

#[test]
fn a_data_directory_is_opened() {
    crate::first_release::open_data_directory(LEVEL_9);
}

#[test]
fn a_new_node_receives_the_state() {
    crate::first_release::join_new_node(LEVEL_9);
}

#[test]
fn a_backup_is_restored() {
    crate::first_release::restore_backup(LEVEL_9, true);
}

#[test]
fn a_stored_schedule_without_a_recovery_key_is_a_problem_until_it_gets_one() {
    let directory = unpack(LEVEL_9, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert!(follow_advice(&server, "no-recovery-key").contains("shoal-recovery1."));
}

#[test]
fn a_bundle_is_imported() {
    crate::first_release::import_bundle(LEVEL_9);
}

#[test]
fn stored_lifecycle_policies_delete_what_they_did_before() {
    let directory = unpack(LEVEL_9, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    let apply =
        |name| run(&server, &["job", "run", &format!("lifecycle/000000000000/local/kept/{name}"), "--wait"]);
    for name in ["last", "tags", "untagged", "unpulled"] {
        apply(name);
    }
    assert_same_responses(LEVEL_9, &server, "responses");
    server.root().push_image("kept/tags", "pr-3");
    run(&server, &["quota", "set", "in-use-days", "0"]);
    apply("tags");
    assert_eq!(server.root().tags("kept/tags"), ["pr-2", "pr-3", "v1"]);
}

#[test]
fn a_stored_gate_counts_unrated_findings_as_high() {
    let directory = unpack(LEVEL_9, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    let gates = server.root().get("/api/v1/gates").send_until_available().json();
    assert_eq!(gates["gates"][0]["unrated"], "HIGH");
}

#[test]
fn a_grant_in_the_policy_of_the_registry_can_be_revoked() {
    let directory = unpack(LEVEL_9, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    let other = Client::basic(server.host(), "111111111111/root", "password of payments");
    other.get("/v2/new/app/tags/list").send_until_available().assert_status(200);
    run(&server, &["revoke", "111111111111", "pull", "new/*"]);
    other.get("/v2/new/app/tags/list").send().assert_status(403);
}

#[test]
fn an_upgrade_takes_needless_hashes_from_an_edge_and_encrypts_webhook_urls() {
    let directory = unpack(LEVEL_9, "edge");
    let [full_data, edge_data] = ["full/data", "edge/data"].map(|name| directory.path().join(name));
    assert_eq!(password_hashes(&edge_data).len(), 3);
    let address = format!("127.0.0.1:{}", free_port());
    let full = start(Some(full_data), &["--peer-listen", &address]);
    let names_old_edge = || full.status()["problems"].to_string().contains("edge-releases");
    wait_until("the edge to be left behind", CLUSTER_TIMEOUT, names_old_edge);
    assert_eq!(full.status()["level"], cluster_core::format_level::NEXT);
    let edge = start(Some(edge_data.clone()), &["--peers", &address]);
    wait_until("the edge to count again", CLUSTER_TIMEOUT, || !names_old_edge());
    wait_until("a hash to leave the edge", CLUSTER_TIMEOUT, || password_hashes(&edge_data).len() == 2);
    let user = |name| Client::basic(edge.host(), name, &format!("password of {name}"));
    for (client, status) in [(edge.root(), 200), (user("till"), 200), (user("billing"), 401)] {
        client.get("/v2/shop/app/manifests/v1").send_until_available().assert_status(status);
    }

    wait_until("the encryption", CLUSTER_TIMEOUT, || full.log().contains("encrypted the URL of a webhook"));
    assert!(String::from_utf8_lossy(&run_shoal(&full, &["webhook", "list"]).stdout).contains("secret-path"));
    let mut cluster = Cluster { nodes: vec![full] };
    let mut later = cluster.join_edge(&[]);
    later.stop();
    assert!(is_in_files(&later.data_dir(), "shop/app") && !is_in_files(&later.data_dir(), "secret-path"));
}
