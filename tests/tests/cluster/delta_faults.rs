//! Tests that clients get the right bytes when a delta cannot be used.

use std::fs;
use std::path::PathBuf;

use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::wire::exchange as wire;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::sha256;
use tests::malicious_peer::{MaliciousPeer, peer_address};
use tests::registry::Image;
use tests::update::Application;
use tests::volume::{FileSystem, Volume, flip_bit};
use tests::{Server, wait_until};

use crate::cluster::deltas::{FAR_EDGE, REPOSITORY, assert_comes_as_delta, pull_and_keep, rebuilt, received};
use crate::cluster::parts::request_blob;

/// Pushes two versions, and lets the edges pull the first.
fn prepare(node: &Server, edges: &[&Server]) -> [Image; 2] {
    let mut application = Application::new(2);
    let old = application.push(&node.root(), REPOSITORY);
    edges.iter().for_each(|edge| pull_and_keep(edge, &old));
    [old, application.change().push(&node.root(), REPOSITORY)]
}

fn layer_file(node: &Server, image: &Image) -> PathBuf {
    blob_file(&node.data_dir(), &sha256(&image.layer)).expect("a copy")
}

#[test]
fn a_damaged_base_gives_an_ordinary_fetch_and_so_does_unrelated_content() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&FAR_EDGE);
    let [old, new] = prepare(&cluster.nodes[0], &[&edge]);
    flip_bit(&layer_file(&edge, &old), 100_000);
    pull_and_keep(&edge, &new);
    assert_eq!(edge.metric("shoal_delta_failures_total"), 1, "{}", edge.log());
    assert!(edge.log().contains("cannot use a delta"), "{}", edge.log());

    let (before, other) = (received(&edge), Application::new(2).push(&cluster.nodes[0].root(), REPOSITORY));
    edge.root().assert_pulls(&other);
    assert_eq!(cluster.nodes[0].metric("shoal_delta_unrelated_layers_total"), 1);
    assert_eq!((edge.metric("shoal_delta_failures_total"), rebuilt(&edge)), (1, 0));
    assert!(received(&edge) - before < other.layer.len() as u64 * 102 / 100);
}

#[test]
fn a_kept_delta_that_changed_on_the_disk_is_not_sent() {
    let mut cluster = Cluster::start(1);
    let edges =
        ["one", "two", "three"].map(|region| cluster.join_edge(&["--region", region, "--deltas", "always"]));
    let node = &cluster.nodes[0];
    let [_, new] = prepare(node, &edges.each_ref());
    assert_comes_as_delta(&edges[0], &new, || edges[0].root().assert_pulls(&new));
    // The file has no name, but the process has it open.
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.pid())).expect("descriptors").flatten();
    let is_delta = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|to| to.starts_with(node.data_dir().join("blobs/uploads")))
    };
    let kept: Vec<PathBuf> = descriptors.map(|entry| entry.path()).filter(is_delta).collect();
    let [kept] = kept.as_slice() else { panic!("{kept:?}") };
    flip_bit(kept, 500);

    edges[1].root().assert_pulls(&new);
    assert_eq!(rebuilt(&edges[1]), 0);
    assert!(node.log().contains("cannot read a kept delta"), "{}", node.log());
    assert_comes_as_delta(&edges[2], &new, || edges[2].root().assert_pulls(&new));
    assert_eq!(node.metric("shoal_delta_computations_total"), 2);
}

#[test]
fn when_any_holder_is_dead_or_lacks_the_base_the_delta_still_comes() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&FAR_EDGE);
    let mut application = Application::new(1);
    let mut old = application.push(&cluster.nodes[0].root(), REPOSITORY);
    pull_and_keep(&edge, &old);
    for dead in 0..3 {
        let new = application.change().push(&cluster.nodes[0].root(), REPOSITORY);
        wait_until("all copies", CLUSTER_TIMEOUT, || {
            let has =
                |node: &Server, image: &Image| blob_file(&node.data_dir(), &sha256(&image.layer)).is_some();
            cluster.nodes.iter().all(|node| has(node, &old) && has(node, &new))
        });
        cluster.nodes[dead].kill();
        fs::remove_file(layer_file(&cluster.nodes[(dead + 1) % 3], &old)).expect("removed");
        assert_comes_as_delta(&edge, &new, || edge.root().assert_pulls(&new));
        cluster.nodes[dead].restart();
        old = new;
    }
}

#[test]
fn a_limited_edge_gets_no_delta_from_a_layer_of_another_repository() {
    let mut cluster = Cluster::start(1);
    let token = cluster.token(&["--edge", "--repositories", "team/*"]);
    let node = &cluster.nodes[0];
    let mut application = Application::new(1);
    let [secret, old] = ["secret/app", REPOSITORY].map(|name| application.change().push(&node.root(), name));
    let new = application.change().push(&node.root(), REPOSITORY);
    let thief = MaliciousPeer::new();
    thief.join(&token.parse().expect("a token"), "site");
    let is_offered = |base: &Image, blob: &Image| {
        let bases = vec![Digest::of(Algorithm::Sha256, &base.layer).to_bytes()];
        let delta = wire::request::What::Delta(wire::Delta { bases, offset: 0, direct: true });
        let copy = (blob.layer.len() as u64, *blake3::hash(&blob.layer).as_bytes());
        let reply = request_blob(&thief, &peer_address(node), node, &blob.layer, (copy, delta));
        wire::DeltaMessage::decode(reply.as_slice()).expect("a message").what.is_some()
    };
    assert!(is_offered(&old, &new));
    assert!(!is_offered(&secret, &new) && !is_offered(&old, &secret));
}

#[test]
fn a_delta_continues_when_its_sender_has_restarted() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&FAR_EDGE);
    let mut application = Application::new(8);
    pull_and_keep(&edge, &application.push(&cluster.nodes[0].root(), REPOSITORY));
    // A delta of several segments, which takes some seconds at the rate below.
    (0..120).for_each(|_| _ = application.change());
    let new = application.push(&cluster.nodes[0].root(), REPOSITORY);
    cluster.nodes[0].options_mut().arguments.extend(["--wide-area-rate", "256KiB"].map(str::to_owned));
    cluster.nodes[0].restart();
    let before = received(&edge);
    // Unlike a client, a prefetch rule tries again if the restart takes long.
    assert!(cluster.run_shoal(&["prefetch", "set", "team/app:v121", "--edges"]).status.success());
    wait_until("the first segment", CLUSTER_TIMEOUT, || rebuilt(&edge) > 0);
    cluster.nodes[0].kill();
    assert!(rebuilt(&edge) < new.layer.len() as u64, "the transfer was interrupted");
    cluster.nodes[0].restart();
    wait_until("the layer", CLUSTER_TIMEOUT, || blob_file(&edge.data_dir(), &sha256(&new.layer)).is_some());
    edge.root().assert_pulls(&new);
    let bytes = received(&edge) - before;
    assert!(bytes < new.layer.len() as u64 / 2, "{bytes} bytes: {}", edge.log());
}

#[test]
#[ignore = "needs root: tests/run"]
fn a_sender_with_a_nearly_full_disk_deletes_its_deltas_and_sends_layers_whole() {
    let volume = Volume::new(FileSystem::Ext4, 256);
    let mut cluster = Cluster::start_with(1, |_, options| options.data = Some(volume.path().join("data")));
    let edges = ["one", "two"].map(|region| cluster.join_edge(&["--region", region, "--deltas", "always"]));
    let node = &cluster.nodes[0];
    let [_, new] = prepare(node, &edges.each_ref());
    assert_comes_as_delta(&edges[0], &new, || edges[0].root().assert_pulls(&new));
    assert!(node.metric("shoal_delta_cache_bytes") > 0);

    // Above the reserve for the metadata, but below the room that is kept for pushes.
    volume.fill(20 << 20);
    wait_until("the deltas to be deleted", CLUSTER_TIMEOUT, || node.metric("shoal_delta_cache_bytes") == 0);
    edges[1].root().assert_pulls(&new);
    assert_eq!((rebuilt(&edges[1]), node.metric("shoal_delta_cache_bytes")), (0, 0));
    assert!(node.log().contains("cannot compute a delta"), "{}", node.log());
}
