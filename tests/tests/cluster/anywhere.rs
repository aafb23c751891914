//! Tests that images can be pushed to any node and pulled from any node.

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::{sha256, unique_bytes};
use tests::registry::{Image, with_query};
use tests::{Server, shared, wait_until};

#[test]
fn what_one_node_acknowledged_every_other_serves_at_once() {
    let cluster = shared::cluster();
    for (place, node) in cluster.nodes.iter().enumerate() {
        let image = node.root().push_image("team/anywhere", "v1");
        for other in &cluster.nodes {
            let client = other.root();
            let manifest = client.get("/v2/team/anywhere/manifests/v1").send_until_available();
            manifest.assert_status(200);
            assert_eq!(manifest.body, image.manifest, "pushed to node {place}");
            for bytes in [&image.config, &image.layer] {
                let blob = client.get(format!("/v2/team/anywhere/blobs/{}", sha256(bytes)));
                let blob = blob.send_until_available();
                blob.assert_status(200);
                assert_eq!(&blob.body, bytes);
            }
        }
    }
}

/// Each node must return a moved tag's new image immediately. `SHOAL_TEST_FULL=1` runs 10 000 rounds.
#[test]
fn a_tag_that_was_moved_is_never_seen_where_it_was() {
    let cluster = shared::cluster();
    let images: Vec<Image> =
        (0..2).map(|_| cluster.nodes[0].root().push_image("team/tags", "base")).collect();
    let rounds = if tests::registry::is_full_run() { 10_000 } else { 60 };
    for round in 0..rounds {
        let image = &images[round % images.len()];
        let writer = cluster.nodes[round % 3].root();
        writer.put_image("team/tags", "moving", &image.manifest);
        for step in 0..3 {
            let reader = cluster.nodes[(round + step) % 3].root();
            let found = reader.head("/v2/team/tags/manifests/moving").send_until_available();
            found.assert_status(200);
            assert_eq!(found.header("docker-content-digest"), Some(image.digest.as_str()), "round {round}");
        }
    }
}

#[test]
fn an_upload_begun_on_one_node_continues_on_the_others() {
    let cluster = shared::cluster();
    let bytes = unique_bytes(3 << 20);
    let digest = sha256(&bytes);
    let [first, second, third] = [0, 1, 2].map(|place| cluster.nodes[place].root());
    let location = first.start_upload("team/parts");
    let parts = [&bytes[..1 << 20], &bytes[1 << 20..]];
    let sent = second.patch(&location).header("content-range", "0-1048575").body(parts[0]).send();
    sent.assert_status(202);
    assert_eq!(sent.header("range"), Some("0-1048575"));
    let status = third.get(&location).send();
    status.assert_status(204);
    assert_eq!(status.header("range"), Some("0-1048575"));
    // The node that has the upload refuses parts out of order, also when the request comes through another node.
    let gap =
        second.patch(&location).header("content-range", "2097152-3145727").body(&bytes[2 << 20..]).send();
    gap.assert_error(416, "RANGE_INVALID");
    third
        .patch(&location)
        .header("content-range", "1048576-3145727")
        .body(parts[1])
        .send()
        .assert_status(202);
    second.put(with_query(&location, &format!("digest={digest}"))).send().assert_status(201);
    for node in &cluster.nodes {
        let answer = node.root().get(format!("/v2/team/parts/blobs/{digest}")).send_until_available();
        assert_eq!(answer.body, bytes);
    }
}

#[test]
fn the_second_copy_is_under_way_while_the_upload_arrives() {
    let cluster = Cluster::start(3);
    // A node sends no more bytes early when the other one is slow, which can happen on a busy machine. The first MiB is
    // not copied early, and neither are some bytes where the two parts meet.
    assert!((0..5).any(|_| push_in_two_parts(&cluster) >= 18 << 20), "too few bytes were copied early");
    // Cancelling an upload must work after bytes were copied early.
    let client = cluster.nodes[0].root();
    let abandoned = client.start_upload("team/ahead");
    client.patch(&abandoned).body(unique_bytes(4 << 20)).send().assert_status(202);
    client.delete(&abandoned).send().assert_status(204);
}

/// Pushes a blob of 20 MiB and checks it at all nodes. Returns how many of its bytes were copied early.
fn push_in_two_parts(cluster: &Cluster) -> u64 {
    let ahead = || cluster.nodes.iter().map(|node| node.metric("shoal_blob_ahead_bytes_total")).sum::<u64>();
    let before = ahead();
    let bytes = unique_bytes(20 << 20);
    let digest = sha256(&bytes);
    let client = cluster.nodes[0].root();
    let location = client.start_upload("team/ahead");
    // Send two parts, to check that the second copy continues where the first part ended.
    let sent = client.patch(&location).body(&bytes[..12 << 20]).send();
    sent.assert_status(202);
    client.patch(&location).body(&bytes[12 << 20..]).send().assert_status(202);
    client.put(with_query(&location, &format!("digest={digest}"))).send().assert_status(201);
    let copied = ahead() - before;
    for node in &cluster.nodes {
        let answer = node.root().get(format!("/v2/team/ahead/blobs/{digest}")).send_until_available();
        assert_eq!(answer.body, bytes);
    }
    copied
}

#[test]
fn every_node_comes_to_have_a_copy_of_what_was_pushed_before_it_joined() {
    let mut cluster = Cluster::start(1);
    let images: Vec<Image> =
        (0..10).map(|_| cluster.nodes[0].root().push_image("team/early", "v1")).collect();
    cluster.join();
    cluster.join();
    cluster.wait_for_status("all copies to be made", |status| {
        let missing = status["blobs_under_copied"].as_u64();
        let wanted = status["copies_wanted"].as_u64();
        if (missing, wanted) == (Some(0), Some(3)) { Ok(()) } else { Err(status.to_string()) }
    });
    // Blobs must now be served without the first node's disk.
    cluster.nodes[0].kill();
    for node in &cluster.nodes[1..] {
        for image in &images {
            for bytes in [&image.config, &image.layer] {
                let path = format!("/v2/team/early/blobs/{}", sha256(bytes));
                wait_until("the blob to be served", CLUSTER_TIMEOUT, || {
                    let answer = node.root().get(&path).send();
                    answer.status == 200 && answer.body == *bytes
                });
            }
        }
    }
}

#[test]
fn a_node_without_a_copy_serves_ranges_while_it_fetches() {
    let mut cluster = Cluster::start(3);
    // With more nodes than copies, one node has no copy.
    cluster.join();
    let bytes = unique_bytes(5 << 20);
    let digest = cluster.nodes[0].root().push_blob("team/far", &bytes);
    for node in &cluster.nodes {
        let path = format!("/v2/team/far/blobs/{digest}");
        let client = node.root();
        let part = client.get(&path).header("range", "bytes=4194000-4195000").send_until_available();
        part.assert_status(206);
        assert_eq!(part.body, bytes[4_194_000..=4_195_000]);
        let whole = client.get(&path).send_until_available();
        whole.assert_status(200);
        assert_eq!(whole.body, bytes);
    }
    let fetched = |node: &Server| node.metric("shoal_blob_fetched_bytes_total");
    let all: u64 = cluster.nodes.iter().map(fetched).sum();
    // Every node except the one that received the push.
    assert!(all >= 3 * bytes.len() as u64, "{all} bytes");
}
