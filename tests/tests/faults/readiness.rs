//! Tests the probes of one node while its disk is full, while its data directory is gone, and after SIGTERM.

use std::fs;

use rustix::process::Signal;
use tests::volume::{FileSystem, Volume};

use crate::faults::node::{NODE_TIMEOUT, Node, NodeSetup, wait_until};

const VOLUME_MIB: u64 = 60;
/// Bytes that stay free: fewer than uploads leave for the metadata, so that these can still be written.
const LEFT_BYTES: u64 = 2 << 20;

/// Waits until `/readyz` gives this reason. Returns the statuses of `/readyz/pulls` and `/healthz`.
fn wait_for_reason(node: &Node, reason: &str) -> [u16; 2] {
    wait_until(reason, NODE_TIMEOUT, || {
        node.probe("/readyz").is_some_and(|answer| answer.status == 503 && answer.text().contains(reason))
    });
    ["/readyz/pulls", "/healthz"].map(|path| node.probe(path).expect("an answer").status)
}

#[test]
fn a_node_is_not_ready_while_others_fill_its_disk() {
    let volume = Volume::new(FileSystem::Ext4, VOLUME_MIB);
    let place = NodeSetup::at(&volume.path().join("data"));
    let node = place.start();
    let image = place.root().push_image("full/app", "v1");
    let ballast = volume.fill(LEFT_BYTES);
    assert_eq!(wait_for_reason(&node, "the disk is full"), [200, 200]);
    assert_eq!(node.probe("/readyz/started").expect("an answer").status, 200);
    let pulled = place.root().get(format!("/v2/full/app/manifests/{}", image.digest)).send();
    pulled.assert_status(200);
    fs::remove_file(&ballast).expect("freed");
    wait_until("the node to be ready again", NODE_TIMEOUT, || node.is_ready());
    place.root().push_image("full/app", "v2");
}

#[test]
fn a_node_notices_that_its_data_directory_is_gone() {
    let place = NodeSetup::new();
    let node = place.start();
    fs::rename(&place.data, place.file("elsewhere")).expect("moved");
    assert_eq!(wait_for_reason(&node, "deleted or unmounted"), [503, 200]);
    wait_until("the log to say so", NODE_TIMEOUT, || {
        node.log().contains("this node is not ready for clients: ")
    });
    fs::rename(place.file("elsewhere"), &place.data).expect("moved back");
    wait_until("the node to be ready again", NODE_TIMEOUT, || node.is_ready());
}

#[test]
fn after_sigterm_a_node_says_so_before_it_closes_its_port() {
    let mut place = NodeSetup::new();
    place.arguments = ["--stop-delay", "1h"].map(str::to_owned).into();
    let mut node = place.start();
    node.signal(Signal::TERM);
    assert_eq!(wait_for_reason(&node, "shutting down"), [503, 200]);
    assert_eq!(node.probe("/readyz/started").expect("an answer").status, 503);
    // Load balancers may still send clients.
    place.root().push_image("late/app", "v1");
    // A second signal ends the delay.
    node.signal(Signal::TERM);
    let status = node.ended(NODE_TIMEOUT).expect("the node to end");
    assert!(status.success(), "{status}: {}", node.log());
}
