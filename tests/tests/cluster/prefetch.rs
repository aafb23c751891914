//! Tests prefetch rules: nodes fetch matching images before they are pulled, keep them, and report from which nodes
//! they came.

use std::process::Output;

use serde_json::Value;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::{descriptor, image, json_bytes, media_type, sha256, unique_bytes};
use tests::registry::Image;
use tests::wait::wait_for;
use tests::{Server, wait_until};

const MIB: usize = 1 << 20;

/// Pushes an image whose layer has `size` MiB.
fn push(node: &Server, repository: &str, tag: &str, size: usize) -> Image {
    let image = Image::with_layer(repository, unique_bytes(size * MIB));
    node.root().push(&image, tag);
    image
}

fn has(node: &Server, image: &Image) -> bool {
    blob_file(&node.data_dir(), &sha256(&image.layer)).is_some()
}

fn document(answer: &Output) -> Value {
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
    serde_json::from_slice(&answer.stdout).expect("a document")
}

#[test]
fn an_edge_has_what_a_rule_says_before_anybody_asks_and_keeps_it() {
    let mut cluster = Cluster::start(1);
    let chosen = cluster.join_edge(&["--cache-size", "5MiB"]);
    let other = cluster.join_edge(&[]);
    let [id, source] = [&chosen, &cluster.nodes[0]].map(|node| node_id(node).expect("an id"));
    let first = push(&cluster.nodes[0], "shop/till", "v1", 3);
    let unwanted = push(&cluster.nodes[0], "shop/till", "latest", 1);
    let json = ["--output", "json"];
    let rule = ["prefetch", "set", "shop/*:v*", "--edges", "--node", &id, "--for", "1h"];
    let trial = document(&cluster.run_shoal(&[&rule[..], &["--dry-run"], &json].concat()));
    let [node] = trial["nodes"].as_array().expect("nodes").as_slice() else { panic!("{trial}") };
    assert_eq!((&node["id"], &node["held_bytes"]), (&id.as_str().into(), &0.into()));
    assert_eq!(trial["blobs"], 2);
    let list =
        |cluster: &mut Cluster| document(&cluster.run_shoal(&[&["prefetch", "list"][..], &json].concat()));
    assert_eq!(list(&mut cluster)["rules"], serde_json::json!([]), "a dry run stores nothing");
    document(&cluster.run_shoal(&[&rule[..], &json].concat()));
    assert_eq!(list(&mut cluster)["rules"][0]["images"], "shop/*:v*");
    wait_until("the image to be fetched", CLUSTER_TIMEOUT, || has(&chosen, &first));
    // Matching images that are pushed later are fetched too, and all are kept even if they exceed the cache's limit.
    let second = push(&cluster.nodes[0], "shop/desk", "v2", 3);
    wait_until("the next image to be fetched", CLUSTER_TIMEOUT, || has(&chosen, &second));
    let show = ["prefetch", "show", "shop/*:v*"];
    wait_until("the node to report all images as complete", CLUSTER_TIMEOUT, || {
        let shown = document(&cluster.run_shoal(&[&show[..], &json].concat()));
        shown["nodes"][0]["held_bytes"] == shown["bytes"] && shown["blobs"] == 4
    });
    let passing = push(&cluster.nodes[0], "other/app", "v1", 2);
    let path = format!("/v2/other/app/blobs/{}", sha256(&passing.layer));
    assert_eq!(chosen.root().get(path).send().body, passing.layer);
    wait_until("the image without a rule to be deleted from the cache", CLUSTER_TIMEOUT, || {
        !has(&chosen, &passing)
    });
    assert!(has(&chosen, &first) && has(&chosen, &second), "kept beyond the cache's limit");
    assert!(!has(&chosen, &unwanted) && !has(&other, &first), "no rule covers these images");

    // Check which nodes have the layer, and from which node it was fetched.
    let layer = sha256(&first.layer);
    let (size, empty) = (Some(3 * MIB as u64), node_id(&other).expect("an id"));
    // A node on a busy machine may respond too late.
    wait_for("the nodes with the layer", CLUSTER_TIMEOUT, || {
        let peers = document(&run_shoal(&chosen, &[&["blob", "peers", &layer][..], &json].concat()));
        let held = |id: &str| {
            let nodes = peers["nodes"].as_array().expect("nodes");
            let node = nodes.iter().find(|node| node["id"] == id).expect("the node");
            (node["held_bytes"].as_u64(), node["is_counted"].as_bool())
        };
        let is_right = (held(&source), held(&id)) == ((size, Some(true)), (size, Some(false)));
        if is_right && held(&empty).0 == Some(0) { Ok(()) } else { Err(peers.to_string()) }
    });
    let explained = |node: &Server| {
        let pull =
            document(&run_shoal(node, &[&["image", "explain-pull", "shop/till:v1"][..], &json].concat()));
        let blobs = pull["blobs"].as_array().expect("blobs").clone();
        blobs.into_iter().find(|blob| blob["digest"] == layer.as_str()).expect("the layer")
    };
    let [here, elsewhere] = [&chosen, &other].map(explained);
    assert_eq!(
        (&here["came_from"][0]["id"], here["came_from"][0]["bytes"].as_u64()),
        (&source.clone().into(), size)
    );
    assert_eq!((&elsewhere["held_bytes"], &elsewhere["comes_from"][0]["id"]), (&0.into(), &source.into()));

    // Without the rule, the images belong to the cache again and its limit applies.
    document(&cluster.run_shoal(&[&["prefetch", "remove", "shop/*:v*"][..], &json].concat()));
    wait_until("the cache to shrink below its limit", CLUSTER_TIMEOUT, || {
        !(has(&chosen, &first) && has(&chosen, &second))
    });
    let again = cluster.run_shoal(&["prefetch", "remove", "shop/*:v*"]);
    assert_eq!(again.status.code(), Some(1), "{again:?}");
    let wrong = cluster.run_shoal(&["prefetch", "set", "shop"]);
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("team/app:v1"), "{wrong:?}");
}

#[test]
fn signatures_and_sboms_are_fetched_with_their_image() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&[]);
    let (node, repository) = (&cluster.nodes[0], "shop/till");
    let app = push(node, repository, "v1", 1);
    // Cosign finds signatures by this tag, and SBOMs by their subject.
    let signature = push(node, repository, &format!("{}.sig", app.digest.replace(':', "-")), 1);
    let document = unique_bytes(MIB);
    node.root().push_blob(repository, &document);
    let mut sbom = image(&app.config, &[&document]);
    sbom["subject"] = descriptor(media_type::IMAGE, &app.manifest);
    let sbom = json_bytes(&sbom);
    node.root().put_image(repository, &sha256(&sbom), &sbom);
    let set = cluster.run_shoal(&["prefetch", "set", "shop/*:v*", "--edges"]);
    assert!(set.status.success(), "{set:?}");
    wait_until("the image, its signature and its SBOM to be fetched", CLUSTER_TIMEOUT, || {
        let has_sbom = blob_file(&edge.data_dir(), &sha256(&document)).is_some();
        has(&edge, &app) && has(&edge, &signature) && has_sbom
    });
}

#[test]
fn a_cut_off_edge_serves_what_was_prefetched() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--stale-tags"]);
    let image = push(&cluster.nodes[0], "ship/chart", "v1", 2);
    let set = cluster.run_shoal(&["prefetch", "set", "ship/chart:v1", "--edges"]);
    assert!(set.status.success(), "{set:?}");
    wait_until("the image to be fetched", CLUSTER_TIMEOUT, || has(&edge, &image));
    cluster.nodes[0].kill();
    let pulled = edge.root().get("/v2/ship/chart/manifests/v1").send();
    assert_eq!(pulled.body, image.manifest);
    let layer = edge.root().get(format!("/v2/ship/chart/blobs/{}", sha256(&image.layer))).send();
    assert!(layer.status == 200 && layer.body == image.layer, "{}", layer.status);
}
