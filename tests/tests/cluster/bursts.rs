//! More pushes than the nodes or their links take at once are slower, but do not fail.

use std::thread;
use std::time::Duration;

use tests::cluster::Cluster;
use tests::content::{sha256, unique_bytes};
use tests::raw::Connection;

const REPOSITORY: &str = "busy/app";

#[test]
fn a_burst_of_small_blobs_takes_turns_and_needs_no_fetch() {
    let cluster = Cluster::start(2);
    let (node, clients, size) = (&cluster.nodes[0], 100, 5000);
    node.root().push_image(REPOSITORY, "first");
    let received = || cluster.nodes[1].metric("shoal_exchange_region_received_bytes_total");
    let before = received();
    thread::scope(|scope| {
        for _ in 0..clients {
            scope.spawn(|| node.root().push_blob(REPOSITORY, &unique_bytes(size)));
        }
    });
    assert_eq!(node.metric("shoal_peer_bulk_sent_bytes_total"), 0);
    assert!(received() - before >= (clients * size) as u64);
    let queue = ["shoal_uploads_finishing", "shoal_uploads_waiting", "shoal_uploads_throttled_total"];
    assert_eq!(queue.map(|name| node.metric(name)), [0; 3]);
}

#[test]
fn a_copy_may_take_as_long_as_its_bytes_arrive() {
    let cluster = Cluster::start_with(2, |_, options| {
        options.arguments.extend(["--region-rate", "64KiB"].map(str::to_owned));
    });
    // They take 24 s together. Larger ones would be sent during their upload.
    let blobs = [0, 1].map(|_| unique_bytes(768 << 10));
    let root = cluster.nodes[0].root();
    let pushes = blobs.map(|blob| {
        let post = root.post(format!("/v2/{REPOSITORY}/blobs/uploads/?digest={}", sha256(&blob))).body(blob);
        let mut connection = Connection::open(root.host()).expect("a connection");
        connection.stream().set_read_timeout(Some(Duration::from_secs(120))).expect("a timeout");
        connection.send(&post.bytes()).expect("sent");
        connection
    });
    for mut push in pushes {
        push.read_response("POST").expect("a response").assert_status(201);
    }
    assert!(!cluster.nodes[0].log().contains("copy request failed"));
}
