//! Tests replication between regions over a link that fails in the middle of a layer.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{image, json_bytes, media_type, sha256, unique_bytes};
use tests::signing_client::SigningClient;
use tests::wait::wait_until;

use crate::network::report;
use crate::network::rig::Rig;

/// The only node in the other region.
const REMOTE_NODE: usize = 3;
/// Longer than the time after which a node gives up on a connection without data.
const CUT_DURATION: Duration = Duration::from_secs(15);

fn received(rig: &Rig) -> u64 {
    let metrics = rig.client(REMOTE_NODE).get("/metrics").send().text();
    let line =
        metrics.lines().find_map(|line| line.strip_prefix("shoal_exchange_wide_area_received_bytes_total "));
    line.and_then(|value| value.parse().ok()).unwrap_or(0)
}

#[test]
fn a_layer_goes_on_to_the_other_region_where_the_link_broke() {
    let rig = Rig::start_with(4, 3, |place, options| {
        let region = if place == REMOTE_NODE { "eu-west-1" } else { "local" };
        let arguments = ["--region", region, "--wide-area-rate", "2MiB"];
        options.arguments.extend(arguments.map(str::to_owned));
    });
    let signed = SigningClient::new(&access_key(&rig.cluster.nodes[0]));
    let call = |operation: &str, input: Value| {
        let answer = signed.call(rig.cluster.nodes[0].host(), operation, &input);
        assert_eq!(answer.status, 200, "{operation}: {}", answer.text());
        answer.json()
    };
    let destination = json!({ "region": "eu-west-1", "registryId": "000000000000" });
    let rules = json!({ "rules": [{ "destinations": [destination] }] });
    call("PutReplicationConfiguration", json!({ "replicationConfiguration": rules }));

    let (layer, config) = (unique_bytes(40 << 20), unique_bytes(600));
    let manifest = json_bytes(&image(&config, &[&layer]));
    let root = rig.client(0);
    for blob in [&layer, &config] {
        root.push_blob("team/app", blob);
    }
    root.put_manifest("team/app", "v1", media_type::IMAGE, &manifest).assert_status(201);
    let status = || {
        let input = json!({ "repositoryName": "team/app", "imageId": { "imageTag": "v1" } });
        let told = call("DescribeImageReplicationStatus", input);
        told["replicationStatuses"][0]["status"].as_str().unwrap_or("none").to_owned()
    };
    wait_until("a part of the layer to arrive", CLUSTER_TIMEOUT, || received(&rig) > 10 << 20);
    rig.network.cut_groups(&[REMOTE_NODE], &[0, 1, 2]);
    let before = received(&rig);
    thread::sleep(CUT_DURATION);
    assert_eq!(status(), "IN_PROGRESS");
    rig.network.restore_all();
    wait_until("the image to be replicated", CLUSTER_TIMEOUT * 2, || status() == "COMPLETE");
    let all = received(&rig);
    let size = layer.len() as u64;
    report(
        "replication",
        &format!(
            "{} MiB came before the cut of {CUT_DURATION:?}, {} MiB in all for 40 MiB",
            before >> 20,
            all >> 20
        ),
    );
    assert!(all < size + (8 << 20), "the node fetched data again: {all} bytes for a layer of {size}");
    rig.network.cut_groups(&[REMOTE_NODE], &[0, 1, 2]);
    let away = rig.client(REMOTE_NODE).with_host_header("000000000000.dkr.ecr.eu-west-1.example");
    let found = away.get(format!("/v2/team/app/blobs/{}", sha256(&layer))).send();
    assert!(found.status == 200 && found.body == layer, "{}", found.status);
    rig.network.restore_all();
    rig.assert_no_panics();
}
