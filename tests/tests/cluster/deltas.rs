//! Tests that updates reach edges and other regions as deltas, and that each delta is computed once.

use std::thread;

use proto::blob::LEAF_SIZE;
use serde_json::Value;
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, free_port, run_shoal};
use tests::content::{descriptor, index, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::registry::Image;
use tests::update::Application;
use tests::{Server, ServerOptions, wait_until};

pub(crate) const REPOSITORY: &str = "team/app";
/// An edge that asks for deltas although loopback is fast.
pub(crate) const FAR_EDGE: [&str; 4] = ["--region", "far", "--deltas", "always"];

pub(crate) fn received(node: &Server) -> u64 {
    node.metric("shoal_exchange_wide_area_received_bytes_total")
}

pub(crate) fn rebuilt(node: &Server) -> u64 {
    node.metric("shoal_delta_received_layer_bytes_total")
}

/// Checks that the whole layer of `image` is rebuilt at `node` during `fetch`, from less than a tenth of its bytes.
pub(crate) fn assert_comes_as_delta(node: &Server, image: &Image, fetch: impl FnOnce()) {
    let (before, size) = ((received(node), rebuilt(node)), image.layer.len() as u64);
    fetch();
    wait_until("the layer to be stored", CLUSTER_TIMEOUT, || has_layer(node, image));
    assert_eq!(rebuilt(node) - before.1, size, "{}", node.log());
    let bytes = received(node) - before.0;
    // A client that has waited for 8 s also gets one leaf, which happens on a very busy machine.
    assert!(bytes < size / 10 + LEAF_SIZE, "{bytes} bytes for a layer of {size}");
}

fn has_layer(node: &Server, image: &Image) -> bool {
    blob_file(&node.data_dir(), &sha256(&image.layer)).is_some()
}

/// Pulls an image, and waits until its layer can be a base.
pub(crate) fn pull_and_keep(node: &Server, image: &Image) {
    node.root().assert_pulls(image);
    wait_until("the layer to be stored", CLUSTER_TIMEOUT, || has_layer(node, image));
}

fn shoal(node: &Server, arguments: &[&str]) -> String {
    let output = run_shoal(node, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn json(node: &Server, arguments: &[&str]) -> Value {
    serde_json::from_str(&shoal(node, &[arguments, &["-o", "json"]].concat())).expect("a document")
}

#[test]
fn an_edge_on_a_slow_link_gets_a_delta_without_configuration_and_operators_see_it() {
    let mut cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(["--region-rate", "3MiB"].map(str::to_owned));
    });
    let edge = cluster.join_edge(&[]);
    let (node, mut application) = (&cluster.nodes[0], Application::new(7));
    let old = application.push(&node.root(), REPOSITORY);
    application.change().push(&node.root(), REPOSITORY);
    let new = application.change().push(&node.root(), REPOSITORY);
    pull_and_keep(&edge, &old);

    let expected = shoal(&edge, &["image", "explain-pull", "team/app:v3"]);
    assert!(
        expected.contains(&format!("asked for a delta from {}", &sha256(&old.layer)[..19])),
        "{expected}"
    );
    let cost = json(node, &["image", "update-cost", "team/app:v1", "team/app:v3"]);
    let cost = cost["platforms"][0]["blobs"][1]["link_bytes"].as_u64().expect("a size");

    create_user(node, DEFAULT_ACCOUNT, "alice");
    command_output(node, DEFAULT_ACCOUNT, &["grant", "alice", "pull", REPOSITORY]);
    let alice = Client::basic(edge.host(), "alice", "the password of alice");
    let layer = format!("/v2/{REPOSITORY}/blobs/{}", sha256(&new.layer));
    wait_until("the edge to know alice", CLUSTER_TIMEOUT, || alice.head(&layer).send().status == 200);
    alice.assert_pulls(&new);

    let (size, bytes) = (new.layer.len() as u64, edge.metric("shoal_delta_received_bytes_total"));
    assert_eq!(rebuilt(&edge), size, "{}", edge.log());
    assert!(bytes < size / 20, "{bytes} of {size}");
    assert!(bytes.abs_diff(cost) < 100, "{cost} bytes were announced, and {bytes} came");
    assert_eq!(node.metric("shoal_delta_sent_layer_bytes_total"), size);
    let explained = shoal(&edge, &["image", "explain-pull", "team/app:v3"]);
    assert!(explained.contains("MiB as a delta of "), "{explained}");
    let savings = &json(&edge, &["bandwidth"])["deltas"]["savings"]["received"];
    assert!(savings["layer_bytes"] == size && savings["delta_bytes"] == bytes, "{savings}");
    assert!(shoal(&edge, &["bandwidth"]).contains("auto; now for these links: site, region, wide area"));
    assert!(shoal(node, &["bandwidth"]).contains("KiB in place of "));
    wait_until("the node to report its savings", CLUSTER_TIMEOUT, || {
        let nodes = json(node, &["node", "list"]);
        nodes["nodes"]
            .as_array()
            .expect("nodes")
            .iter()
            .any(|node| node["deltas"]["sent"]["layer_bytes"] == size)
    });
}

#[test]
fn a_budget_counts_the_delta_and_a_setting_turns_deltas_off_at_either_end() {
    let mut cluster = Cluster::start(1);
    let metered = cluster.join_edge(&["--region", "metered", "--wide-area-budget", "7MiB/month"]);
    let without =
        cluster.join_edge(&["--region", "without", "--deltas", "never", "--wide-area-rate", "4MiB"]);
    let mut application = Application::new(3);
    let old = application.push(&cluster.nodes[0].root(), REPOSITORY);
    pull_and_keep(&metered, &old);
    pull_and_keep(&without, &old);
    // Whole, these would need twice the budget.
    for _ in 0..4 {
        let new = application.change().push(&cluster.nodes[0].root(), REPOSITORY);
        assert_comes_as_delta(&metered, &new, || metered.root().assert_pulls(&new));
    }
    let new = application.change().push(&cluster.nodes[0].root(), REPOSITORY);
    without.root().assert_pulls(&new);
    assert_eq!(rebuilt(&without), 0);

    let far = cluster.join_edge(&FAR_EDGE);
    pull_and_keep(&far, &old);
    cluster.nodes[0].options_mut().arguments.extend(["--deltas", "never"].map(str::to_owned));
    cluster.nodes[0].restart();
    far.root().assert_pulls(&new);
    assert_eq!(rebuilt(&far), 0);
}

#[test]
fn prefetch_rules_and_copies_in_a_second_region_use_deltas() {
    let mut cluster = Cluster::start_with(3, |index, options| {
        options
            .arguments
            .extend(FAR_EDGE.iter().filter(|_| index == 2).map(|argument| (*argument).to_owned()));
    });
    let edge = cluster.join_edge(&["--region", "farther", "--deltas", "always"]);
    let (near, far, mut application) = (&cluster.nodes[0], &cluster.nodes[2], Application::new(3));
    let old = application.push(&near.root(), REPOSITORY);
    shoal(near, &["repo", "two-regions", REPOSITORY]);
    shoal(near, &["prefetch", "set", "team/*:v*", "--edges"]);
    wait_until("the first version everywhere", CLUSTER_TIMEOUT, || {
        has_layer(far, &old) && has_layer(&edge, &old)
    });
    let new = application.change().image(REPOSITORY);
    assert_comes_as_delta(&edge, &new, || {
        assert_comes_as_delta(far, &new, || drop(application.push(&near.root(), REPOSITORY)));
    });
}

#[test]
fn the_platforms_of_a_cached_image_come_as_deltas_from_their_own_former_layers() {
    let mut cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(["--outgoing-networks", "127.0.0.0/8"].map(str::to_owned));
    });
    let upstream = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    shoal(&cluster.nodes[0], &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let edge = cluster.join_edge(&FAR_EDGE);
    let mut applications = [("amd64", Application::new(2)), ("arm64", Application::new(2))];
    for tag in ["v1", "v2"] {
        let images =
            applications.each_mut().map(|(platform, files)| files.change().image_for("app", platform));
        for image in &images {
            upstream.root().push_blobs_of(image);
            upstream.root().put_image("app", &image.digest, &image.manifest);
        }
        let entries = images.each_ref().map(|image| descriptor(media_type::IMAGE, &image.manifest));
        upstream
            .root()
            .put_manifest("app", tag, media_type::INDEX, &json_bytes(&index(&entries)))
            .assert_status(201);
        edge.root().get(format!("/v2/hub/app/manifests/{tag}")).send_until_available().assert_status(200);
        for image in images.map(|image| Image { repository: "hub/app".to_owned(), ..image }) {
            match tag {
                "v1" => pull_and_keep(&edge, &image),
                _ => assert_comes_as_delta(&edge, &image, || edge.root().assert_pulls(&image)),
            }
        }
    }
    let cost = json(&upstream, &["image", "update-cost", "app:v1", "app:v2", "--platform", "linux/arm64"]);
    let [cost] = cost["platforms"].as_array().expect("platforms").as_slice() else { panic!("{cost}") };
    assert!(cost["link_bytes"].as_u64() < cost["changed_bytes"].as_u64().map(|bytes| bytes / 10), "{cost}");
    let refused =
        run_shoal(&upstream, &["image", "update-cost", "app:v1", "app:v2", "--platform", "linux/s390x"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("its platforms are linux/amd64") && said.contains("linux/arm64"), "{said}");
}

#[test]
fn a_delta_is_computed_once_and_enters_each_region_once() {
    let (regions, sites) = (2, 3);
    let mut cluster = Cluster::start(3);
    let mut join = |region: usize, site: usize| {
        // The first two edges of each region are at one site.
        let (region, zone) = (format!("region-{region}"), format!("site-{}", site.max(1)));
        let (token, peers) = (cluster.token(&["--edge"]), format!("127.0.0.1:{}", free_port()));
        let arguments = [
            "--join",
            &token,
            "--peer-listen",
            &peers,
            "--region",
            &region,
            "--zone",
            &zone,
            "--deltas",
            "always",
        ];
        Server::start(ServerOptions {
            arguments: arguments.map(str::to_owned).into(),
            ..ServerOptions::default()
        })
    };
    let regions: Vec<Vec<Server>> =
        (0..regions).map(|region| (0..sites).map(|site| join(region, site)).collect()).collect();
    let mut application = Application::new(4);
    let old = application.push(&cluster.nodes[0].root(), REPOSITORY);
    let new = application.change().push(&cluster.nodes[0].root(), REPOSITORY);
    cluster.wait_for_status("all copies", |status| {
        (status["blobs_under_copied"] == 0).then_some(()).ok_or(status.to_string())
    });
    regions.iter().flatten().for_each(|edge| pull_and_keep(edge, &old));

    thread::scope(|scope| {
        for edge in regions.iter().flatten() {
            scope.spawn(|| edge.root().assert_pulls(&new));
        }
    });
    let total = |nodes: &[Server], name| nodes.iter().map(|node| node.metric(name)).sum::<u64>();
    assert_eq!(total(&cluster.nodes, "shoal_delta_computations_total"), 1);
    let copies = total(&cluster.nodes, "shoal_delta_sent_layer_bytes_total") as f64 / new.layer.len() as f64;
    assert!(copies < 1.6 * regions.len() as f64, "the cluster sent the delta {copies} times");
    for edges in &regions {
        assert!(total(edges, "shoal_delta_sent_bytes_total") > 0, "edges pass the delta on");
        // An edge that got leaves from its site has no delta to pass on, and computes one if it is asked.
        assert!(total(edges, "shoal_delta_computations_total") <= 1);
    }
}
