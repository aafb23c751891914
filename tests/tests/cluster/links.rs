//! Tests bandwidth limits and budgets between nodes.

use std::thread;
use std::time::Instant;

use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::unique_bytes;
use tests::{Server, wait_until};

const REPOSITORY: &str = "linked/blobs";
/// Rate limit between regions, in bytes a second.
const WIDE_AREA_RATE: u64 = 512 << 10;

fn pull(node: &Server, digest: &str, content: &[u8]) {
    let answer = node.root().get(format!("/v2/{REPOSITORY}/blobs/{digest}")).send();
    answer.assert_status(200);
    assert!(answer.body == content, "wrong or missing bytes: {}", answer.body.len());
}

#[test]
fn a_limited_wide_area_keeps_its_rate_and_near_nodes_are_not_limited() {
    let mut cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(["--wide-area-rate", "512KiB"].map(str::to_owned));
    });
    let far = cluster.join_edge(&["--region", "far"]);
    let near = cluster.join_edge(&[]);
    let holder = &cluster.nodes[0];
    let content = unique_bytes(3 << 20);
    let digest = holder.root().push_blob(REPOSITORY, &content);
    let size = content.len() as u64;

    let began = Instant::now();
    pull(&far, &digest, &content);
    let sent = holder.metric("shoal_exchange_wide_area_sent_bytes_total");
    let seconds = began.elapsed().as_secs_f64();
    assert!(sent >= size, "the holder sent the whole blob: {sent}");
    // After an idle time, a burst of a tenth of a second is allowed.
    let most = WIDE_AREA_RATE as f64 * (seconds + 0.1) + 65_536.0;
    assert!(sent as f64 <= most, "{sent} bytes in {seconds} s");
    assert!(holder.metric("shoal_exchange_wide_area_rate_waits_total") > 0);
    assert!(far.metric("shoal_exchange_wide_area_received_bytes_total") >= size);

    pull(&near, &digest, &content);
    // This edge is in another zone of the same region. It may have received some of the blob from the other edge.
    assert!(holder.metric("shoal_exchange_region_sent_bytes_total") > 0);
    assert!(near.metric("shoal_exchange_region_received_bytes_total") > 0);
    for class in ["site", "region"] {
        assert_eq!(holder.metric(&format!("shoal_exchange_{class}_rate_waits_total")), 0, "{class}");
    }
    println!("    links: {sent} bytes in {seconds:.1} s at {WIDE_AREA_RATE} a second");
}

#[test]
fn a_pull_goes_on_when_the_same_blob_is_pushed_to_its_node() {
    let cluster = Cluster::start_with(3, |node, options| {
        let far = ["--region", "far", "--wide-area-rate", "512KiB"].map(str::to_owned);
        options.arguments.extend(far.into_iter().filter(|_| node == 2));
    });
    let [near, far] = [0, 2].map(|node| &cluster.nodes[node]);
    // Large enough that the push ends before the pull, on a busy machine too.
    let content = unique_bytes(16 << 20);
    let digest = near.root().push_blob(REPOSITORY, &content);
    let received = || far.metric("shoal_exchange_wide_area_received_bytes_total");
    thread::scope(|scope| {
        let pulling = scope.spawn(|| pull(far, &digest, &content));
        wait_until("the first MiB to arrive", CLUSTER_TIMEOUT, || received() > 1 << 20);
        let uploads = format!("/v2/{REPOSITORY}/blobs/uploads/?digest={digest}");
        far.root().post(uploads).body(&*content).send().assert_status(201);
        pulling.join().expect("all of it");
    });
    assert!(received() < content.len() as u64, "the push provided the rest");
}

fn bandwidth_status(node: &Server) -> serde_json::Value {
    let answer = run_shoal(node, &["link", "--output", "json"]);
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
    serde_json::from_slice(&answer.stdout).expect("JSON")
}

#[test]
fn a_metered_edge_takes_no_faster_than_its_rate_and_no_more_than_its_budget() {
    let mut cluster = Cluster::start(1);
    let slow = cluster.join_edge(&["--region", "far", "--wide-area-rate", "512KiB"]);
    let mut metered = cluster.join_edge(&["--region", "farther", "--wide-area-budget", "8MiB/month"]);
    let holder = &cluster.nodes[0];
    let blobs: Vec<(String, Vec<u8>)> = (0..4)
        .map(|_| {
            let content = unique_bytes(3 << 20);
            (holder.root().push_blob(REPOSITORY, &content), content)
        })
        .collect();

    pull(&slow, &blobs[0].0, &blobs[0].1);
    assert!(slow.metric("shoal_exchange_wide_area_rate_waits_total") > 0);
    assert_eq!(holder.metric("shoal_exchange_wide_area_rate_waits_total"), 0, "the holder has no rate limit");

    let open = |node: &Server| bandwidth_status(node)["budget"]["open"].as_str().map(str::to_owned);
    assert_eq!(open(&metered).as_deref(), Some("for_all"));
    for (digest, content) in &blobs[..2] {
        pull(&metered, digest, content);
    }
    // The budget ends within the third blob. Bytes are counted at intervals, so this pull may or may not be cut.
    drop(metered.root().get(format!("/v2/{REPOSITORY}/blobs/{}", blobs[2].0)).try_send());
    wait_until("the budget to be used up", CLUSTER_TIMEOUT, || {
        open(&metered).as_deref() == Some("for_nobody")
    });
    let refused = |node: &Server| {
        let answer = node.root().get(format!("/v2/{REPOSITORY}/blobs/{}", blobs[3].0)).send();
        answer.assert_status(503);
        assert!(answer.text().contains("budget"), "{}", answer.text());
    };
    refused(&metered);
    // Blobs that are already on the node need no budget.
    pull(&metered, &blobs[0].0, &blobs[0].1);
    let used = |node: &Server| bandwidth_status(node)["budget"]["used_bytes"].as_u64().expect("a number");
    let before = used(&metered);
    assert!(before >= 8 << 20, "{before}");

    // A crash may lose the count of the last second and a thousandth of the budget.
    wait_until("the used budget to be saved", CLUSTER_TIMEOUT, || {
        let text = std::fs::read(metered.data_dir().join("link.json")).unwrap_or_default();
        let saved: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
        saved["bytes"].as_u64() >= Some(before - (64 << 10))
    });
    metered.kill();
    metered.restart();
    wait_until("the used budget to be restored", CLUSTER_TIMEOUT, || used(&metered) >= before - (64 << 10));
    refused(&metered);
    println!("    links: {before} bytes of 8 MiB used");
}
