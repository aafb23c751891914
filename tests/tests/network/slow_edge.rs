//! An edge has a slow link that loses packets and fails for a while. The edge must always serve the blobs in its cache.
//! Other blobs may come late or not at all, but never with wrong bytes.

use std::thread;
use std::time::{Duration, Instant};

use tests::content::{sha256, unique_bytes};
use tests::http::Client;
use tests::wait_until;

use crate::network::partitions::{assert_pulls, wait_for_copies};
use crate::network::rig::{Rig, status};
use crate::network::{report, size};

const EDGE: usize = 3;
/// Time between two writes while the edge is disconnected. It must fetch them later through a link that carries only a
/// few kilobytes per second.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
/// The specification has no limit for this. The test reports the measured time.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

#[test]
fn an_edge_behind_a_bad_link_serves_what_it_has_and_nothing_wrong() {
    let cuts = size(1, 10);
    let cut = Duration::from_secs(size(2, 60));
    let mut rig = Rig::start(3, 3);
    rig.join_edge();
    let image = rig.client(0).push_image("team/cached", "v1");
    wait_for_copies(&rig);
    let edge = rig.client(EDGE);
    wait_until("the edge to know the image", tests::cluster::CLUSTER_TIMEOUT, || {
        edge.head(format!("/v2/team/cached/manifests/{}", image.digest)).send().status == 200
    });
    assert_pulls(&edge, &image);
    rig.network.limit_speed(EDGE, 256);
    rig.network.drop_packets_of(EDGE, 30);
    let (mut cached, mut lags) = (0, Vec::new());
    let (mut whole, mut absent) = (0, 0);
    for _ in 0..cuts {
        // A blob that only the other nodes have.
        let bytes = unique_bytes(20_000);
        rig.client(0).push_blob("team/cached", &bytes);
        match try_pull(&edge, &bytes) {
            true => whole += 1,
            false => absent += 1,
        }
        rig.network.cut_groups(&[EDGE], &[0, 1, 2]);
        let began = Instant::now();
        while began.elapsed() < cut {
            rig.client(1).push_blob("team/cached", &unique_bytes(1000));
            assert_pulls(&edge, &image);
            cached += 1;
            thread::sleep(WRITE_INTERVAL);
        }
        rig.network.restore_all();
        rig.network.drop_packets_of(EDGE, 30);
        let healed = Instant::now();
        let goal = status(&rig.client(0)).and_then(|status| status["applied_index"].as_u64()).unwrap_or(0);
        wait_until("the edge to catch up", CATCH_UP_TIMEOUT, || {
            assert_pulls(&edge, &image);
            cached += 1;
            status(&edge).and_then(|status| status["applied_index"].as_u64()) >= Some(goal)
        });
        lags.push(healed.elapsed());
    }
    report(
        "slow edge",
        &format!(
            "256 kbit/s, 30 % lost, {cuts} cuts of {cut:?}: {cached} cached pulls, all whole; {whole} blobs \
             fetched whole, {absent} not; caught up {lags:?} after the cut"
        ),
    );
    rig.network.restore_all();
    rig.assert_no_panics();
}

#[test]
fn a_cut_off_edge_soon_refuses_a_blob_that_it_lacks() {
    let mut rig = Rig::start(3, 3);
    rig.join_edge();
    let image = rig.client(0).push_image("team/far", "v1");
    let edge = rig.client(EDGE);
    wait_until("the edge to know the image", tests::cluster::CLUSTER_TIMEOUT, || {
        edge.head(format!("/v2/team/far/manifests/{}", image.digest)).send().status == 200
    });
    rig.network.cut_groups(&[EDGE], &[0, 1, 2]);
    let refused = edge.get(format!("/v2/team/far/blobs/{}", sha256(&image.layer))).send();
    refused.assert_error(503, "UNAVAILABLE");
    // A request that waits for the end of the fetch gets another message.
    assert!(refused.text().contains("this site cannot reach the cluster"), "{}", refused.text());
    rig.network.restore_all();
    rig.assert_no_panics();
}

#[test]
fn a_pull_at_an_edge_survives_a_short_loss_of_contact() {
    let mut rig = Rig::start(3, 3);
    rig.join_edge();
    let image = rig.client(0).push_image("team/far", "v1");
    let edge = rig.client(EDGE);
    // A read by tag renews the contact.
    let mut last_contact = Instant::now();
    wait_until("the edge to know the image", tests::cluster::CLUSTER_TIMEOUT, || {
        last_contact = Instant::now();
        edge.head("/v2/team/far/manifests/v1").send().status == 200
    });
    let count_failures = || rig.cluster.nodes[EDGE].log().matches("this edge is cut off").count();
    let failures_before = count_failures();
    rig.network.cut_groups(&[EDGE], &[0, 1, 2]);
    let path = format!("/v2/team/far/blobs/{}", sha256(&image.layer));
    let pull = std::thread::spawn(move || (edge.get(path).send(), last_contact.elapsed()));
    wait_until("a confirmation to fail", tests::cluster::CLUSTER_TIMEOUT, || {
        count_failures() > failures_before
    });
    rig.network.restore_all();
    let (response, waited) = pull.join().expect("the client");
    // On a very slow machine the contact returns too late, and then the refusal is right.
    let is_late = response.status == 503 && waited >= Duration::from_secs(7);
    assert!(is_late || response.assert_status(200).body == image.layer);
    rig.assert_no_panics();
}

#[test]
fn three_layers_at_once_arrive_over_a_slow_link() {
    let mut rig = Rig::start(3, 3);
    rig.join_edge();
    let layers = [0; 3].map(|_| unique_bytes(70_000));
    layers.iter().for_each(|layer| _ = rig.client(0).push_blob("team/cached", layer));
    rig.network.limit_speed(EDGE, 128);
    let edge = rig.client(EDGE);
    thread::scope(|scope| {
        layers.iter().for_each(|layer| _ = scope.spawn(|| assert!(try_pull(&edge, layer))))
    });
    let log = rig.cluster.nodes[EDGE].log();
    assert!(!log.contains("partly blocked") && !log.contains("is cut off"), "{log}");
}

#[test]
fn an_edge_that_reaches_only_a_follower_pulls_and_pushes() {
    let mut rig = Rig::start(3, 3);
    rig.join_edge();
    let leader = rig.cluster.leader();
    rig.network.cut_groups(&[EDGE], &[leader, (leader + 1) % 3]);
    let (image, edge) = (rig.client(leader).push_image("team/far", "v1"), rig.client(EDGE));
    wait_for_copies(&rig);
    wait_until("the tag", tests::cluster::CLUSTER_TIMEOUT, || {
        edge.head("/v2/team/far/manifests/v1").send().status == 200
    });
    assert_pulls(&edge, &image);
    edge.push_image("team/far", "v2");
}

#[test]
fn an_idle_edge_falls_quiet_and_still_gets_changes() {
    let mut rig = Rig::start(1, 1);
    rig.join_edge();
    let counters = format!("/proc/{}/net/dev", rig.cluster.nodes[1].pid());
    let carried = || -> u64 {
        let table = std::fs::read_to_string(&counters).expect("the counters of the interfaces");
        // The two nodes are alone on the loopback interface of their namespace.
        let received =
            table.split_once("lo:").and_then(|(_, row)| row.split_whitespace().next()?.parse().ok());
        received.expect("the bytes of the interface")
    };
    // One request a second would take more.
    wait_until("five seconds with less than 1,000 bytes", tests::cluster::CLUSTER_TIMEOUT, || {
        let before = carried();
        thread::sleep(Duration::from_secs(5));
        carried() - before < 1000
    });
    let image = rig.client(0).push_image("team/far", "v1");
    wait_until("the edge to know the image", tests::cluster::CLUSTER_TIMEOUT, || {
        rig.client(1).head(format!("/v2/team/far/manifests/{}", image.digest)).send().status == 200
    });
}

/// Pulls a blob. Returns whether it was complete. Wrong bytes fail the test.
fn try_pull(client: &Client, bytes: &[u8]) -> bool {
    let answer = client.get(format!("/v2/team/cached/blobs/{}", sha256(bytes))).try_send();
    match answer {
        Ok(answer) if answer.status == 200 && answer.complete => {
            assert!(answer.body == bytes, "the edge returned wrong bytes");
            true
        }
        Ok(answer) if answer.status == 200 => {
            assert!(bytes.starts_with(&answer.body), "the edge returned wrong bytes");
            false
        }
        Ok(answer) => {
            assert!(answer.status >= 500 || answer.status == 404, "{}", answer.status);
            false
        }
        Err(_) => false,
    }
}
