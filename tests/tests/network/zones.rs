//! A node stops while another one fetches a blob from it; a whole zone fails, and then all nodes but one; the only
//! other zone is slow.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::ServerOptions;
use tests::blob_files::blob_file;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{media_type, sha256, unique_bytes};
use tests::raw::{Connection, read_some};
use tests::registry::Image;
use tests::wait_until;

use crate::network::partitions::{assert_pulls, wait_for_copies};
use crate::network::rig::Rig;
use crate::network::{report, size};

/// Zone of each node.
const ZONES: [&str; 5] = ["a", "a", "b", "b", "c"];
/// Size of the fetched blob, and bandwidth of the fetching node's link in kbit/s.
const BLOB_SIZE: usize = 24 << 20;
const KBITS: u32 = 64_000;

/// Starts the first `count` nodes of [`ZONES`].
fn rig(count: usize) -> Rig {
    Rig::start_with(count, count as u64, |node, options: &mut ServerOptions| {
        for (name, value) in options.arguments.clone().iter().zip(1..) {
            if name == "--zone" {
                options.arguments[value] = ZONES[node].to_owned();
            }
        }
    })
}

#[test]
fn pulls_go_on_without_a_zone_and_with_one_node_and_from_holders_that_stop() {
    let mut rig = rig(5);
    stalled_holders(&mut rig);
    zone_down(&mut rig);
    rig.assert_no_panics();
}

#[test]
fn a_push_waits_for_a_slow_second_zone_although_its_own_zone_is_fast() {
    let rig = rig(3);
    rig.client(0).push_blob("team/slow", b"creates the repository");
    rig.network.limit_speed(2, 900);
    // The copy takes 7 s, which is longer than a refused commit is repeated.
    let bytes = unique_bytes(800_000);
    let digest = sha256(&bytes);
    let path = format!("/v2/team/slow/blobs/uploads/?digest={digest}");
    rig.client(0).post(path).body(bytes).send().assert_status(201);
    assert!(blob_file(&rig.cluster.nodes[2].data_dir(), &digest).is_some());
}

fn stalled_holders(rig: &mut Rig) {
    let rounds = size(1, 10);
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        let (bytes, holders, fetching) = push_blob_that_one_node_lacks(rig);
        // Not the leader, because this test is not about elections.
        let leader = rig.leader(fetching);
        let victim = holders.iter().copied().find(|node| *node != leader).expect("a holder that follows");
        rig.network.limit_speed(fetching, KBITS);
        let client = rig.client(fetching);
        let mut connection = Connection::open(client.host()).expect("a connection");
        let request = client.get(format!("/v2/team/large/blobs/{}", sha256(&bytes)));
        connection.send(&request.bytes()).expect("a request");
        let (mut found, mut gap, mut paused) = (Vec::new(), Duration::ZERO, false);
        let mut buffer = vec![0; 256 << 10];
        let mut last = Instant::now();
        while let Ok(count @ 1..) = read_some(connection.stream(), &mut buffer) {
            found.extend_from_slice(&buffer[..count]);
            gap = gap.max(last.elapsed());
            last = Instant::now();
            if !paused && found.len() > BLOB_SIZE / 6 {
                rig.cluster.nodes[victim].pause();
                (paused, gap) = (true, Duration::ZERO);
            }
        }
        rig.cluster.nodes[victim].resume();
        rig.network.remove_speed_limit();
        assert!(paused, "the fetch ended before the holder was paused");
        assert!(found.ends_with(&bytes), "the blob was incomplete or wrong: {} bytes", found.len());
        gaps.push(gap);
    }
    gaps.sort();
    let worst = gaps[gaps.len() - 1];
    report(
        "zones",
        &format!("{rounds} holders stopped in the middle: nothing came for {worst:?} at most ({gaps:?})"),
    );
}

/// Returns the bytes of a new blob, the nodes with a copy, and a node without one. On a busy machine all nodes may get
/// a copy, because a push asks for one more than needed when a node is slow. Then the next blob is tried.
fn push_blob_that_one_node_lacks(rig: &Rig) -> (Vec<u8>, Vec<usize>, usize) {
    for _ in 0..20 {
        let before = copies(rig);
        let bytes = unique_bytes(BLOB_SIZE);
        rig.client(0).push_blob("team/large", &bytes);
        wait_for_copies(rig);
        let after = copies(rig);
        let holders: Vec<usize> = (0..5).filter(|node| after[*node] > before[*node]).collect();
        if let Some(fetching) = (1..5).find(|node| !holders.contains(node)) {
            return (bytes, holders, fetching);
        }
    }
    panic!("each of 20 blobs was copied to all nodes");
}

/// Returns the number of copies on each node.
fn copies(rig: &Rig) -> Vec<u64> {
    let listed = rig.client(0).get("/api/v1/nodes").send().json();
    let nodes = listed["nodes"].as_array().cloned().unwrap_or_default();
    let of =
        |id: &str| nodes.iter().find(|node| node["id"] == *id).map_or(&Value::Null, |node| &node["copies"]);
    rig.ids().iter().map(|id| of(id).as_u64().unwrap_or(0)).collect()
}

fn zone_down(rig: &mut Rig) {
    let wanted = size(6, 100);
    let push = |rig: &Rig, node: usize| rig.client(node).push_image("team/zones", "newest");
    let mut images: Vec<Image> = (0..wanted).map(|number| push(rig, number % 5)).collect();
    wait_for_copies(rig);
    for node in [0, 1] {
        rig.cluster.nodes[node].kill();
    }
    rig.leader(2);
    let down = Instant::now();
    for number in 0..wanted {
        images.push(push(rig, 2 + number % 3));
    }
    let pushed = down.elapsed();
    let mut retries = 0;
    for node in 2..5 {
        images.iter().for_each(|image| retries += pull_with_retry(rig, node, image));
    }
    // This node is the only one in its zone, so it must get a copy of every blob.
    let left = rig.client(4);
    let digests: BTreeSet<String> = images.iter().map(|image| sha256(&image.layer)).collect();
    let data = rig.cluster.nodes[4].data_dir();
    wait_until("the last node to have all copies", CLUSTER_TIMEOUT * 2, || {
        digests.iter().all(|digest| blob_file(&data, digest).is_some())
    });
    for node in [2, 3] {
        rig.cluster.nodes[node].kill();
    }
    wait_until("reads by tag to be refused", CLUSTER_TIMEOUT, || {
        left.get("/v2/team/zones/manifests/newest").send().status == 503
    });
    images.iter().for_each(|image| retries += pull_with_retry(rig, 4, image));
    let began = Instant::now();
    let refused = left.put_manifest("team/zones", "newest", media_type::IMAGE, &images[0].manifest);
    let refused_after = began.elapsed();
    refused.assert_error(503, "UNAVAILABLE");
    assert!(refused.header("retry-after").is_some());
    report(
        "zones",
        &format!(
            "a zone of two nodes down: {wanted} images pushed in {pushed:?}; then one node of five: all {} \
             images pulled by digest, {retries} pulls repeated; pushes refused after {refused_after:?}",
            images.len()
        ),
    );
    // Each image was pulled from three nodes, and then from the last one.
    let pulls = 4 * images.len();
    assert!(retries <= pulls / 10, "{retries} of {pulls} pulls had to be repeated, expected at most a tenth");
}

/// Pulls the image by digest. Returns 1 if the first try failed, otherwise 0.
fn pull_with_retry(rig: &Rig, node: usize, image: &Image) -> usize {
    let client = rig.client(node);
    let layer = client.get(format!("/v2/{}/blobs/{}", image.repository, sha256(&image.layer)));
    let works = || layer.try_send().is_ok_and(|answer| answer.status == 200 && answer.complete);
    let retried = usize::from(!works());
    wait_until("the layer to be served", CLUSTER_TIMEOUT, works);
    assert_pulls(&client, image);
    retried
}
