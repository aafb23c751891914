//! Tests edges: they serve images and forward changes without being voters or storing permanent copies, and keep
//! working offline.

use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::{media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::raw::HttpResponse;
use tests::registry::Image;
use tests::{Server, wait_until};

fn tag(node: &Server, image: &Image, tag: &str) -> HttpResponse {
    node.root().get(format!("/v2/{}/manifests/{tag}", image.repository)).send()
}

/// Like [`tag`], for a node that must respond in the end.
fn current_tag(node: &Server, image: &Image, tag: &str) -> HttpResponse {
    node.root().get(format!("/v2/{}/manifests/{tag}", image.repository)).send_until_available()
}

/// Pulls the manifest and all blobs of `image` by digest.
fn assert_content(node: &Server, image: &Image) {
    let manifest = current_tag(node, image, &image.digest);
    manifest.assert_status(200);
    assert_eq!(manifest.body, image.manifest);
    assert_eq!(manifest.header("warning"), None, "content pulled by digest cannot be stale");
    for bytes in [&image.config, &image.layer] {
        let path = format!("/v2/{}/blobs/{}", image.repository, sha256(bytes));
        let blob = node.root().get(path).send_until_available();
        blob.assert_status(200);
        assert_eq!(&blob.body, bytes);
    }
}

/// Like [`assert_content`], for an edge that is cut off. Its first response must be right: it waits for no other node.
fn assert_content_offline(edge: &Server, image: &Image) {
    tag(edge, image, &image.digest).assert_status(200);
    let layer = format!("/v2/{}/blobs/{}", image.repository, sha256(&image.layer));
    edge.root().get(layer).send().assert_status(200);
    assert_content(edge, image);
}

fn assert_stale(answer: &HttpResponse, status: u16) -> u64 {
    answer.assert_status(status);
    assert_eq!(answer.header("warning"), Some("299 - \"stale\""));
    let age = answer.header("age").expect("an age");
    age.parse().expect("whole seconds")
}

/// Checks that a request fails quickly with 503 and a `Retry-After` header.
fn assert_unavailable(answer: &HttpResponse) {
    answer.assert_error(503, "UNAVAILABLE");
    assert!(answer.header("retry-after").is_some());
}

const SCOPES: [&str; 1] = ["repository:team/store:pull"];

/// Pulls the tag `v1` with a bearer token and returns the status.
fn status_with(token: &str, node: &Server) -> u16 {
    Client::bearer(node.host(), token).get("/v2/team/store/manifests/v1").send_until_available().status
}

fn list_nodes(cluster: &mut Cluster) -> serde_json::Value {
    let answer = cluster.run_shoal(&["node", "list", "--output", "json"]);
    serde_json::from_slice(&answer.stdout).expect("a document")
}

fn metric(node: &Server, name: &str) -> Option<u64> {
    let metrics = String::from_utf8_lossy(&node.root().get("/metrics").send().body).into_owned();
    let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    line.parse().ok()
}

#[test]
fn an_edge_serves_and_takes_images_without_a_vote_or_a_share() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    let id = node_id(&edge).expect("an id");
    let image = cluster.nodes[1].root().push_image("team/far", "v1");
    let pulled = current_tag(&edge, &image, "v1");
    pulled.assert_status(200);
    assert_eq!(
        (pulled.header("warning"), pulled.header("age")),
        (None, None),
        "an online edge returns no stale data"
    );
    assert_content(&edge, &image);
    // After each move of a tag, the edge must return the new image.
    for round in 0..20 {
        let moved = cluster.nodes[round % 3].root().push_image("team/far", "moving");
        assert_eq!(current_tag(&edge, &moved, "moving").body, moved.manifest, "round {round}");
    }
    // The edge forwards pushes, in one request and in parts, and deletes.
    let pushed = edge.root().push_image("team/edge", "v1");
    let bytes = unique_bytes(3 << 20);
    let location = edge.root().start_upload("team/edge");
    edge.root().patch(&location).body(&bytes[..1 << 20]).send().assert_status(202);
    let digest = sha256(&bytes);
    let end = format!("{location}{}digest={digest}", if location.contains('?') { '&' } else { '?' });
    edge.root().put(end).body(&bytes[1 << 20..]).send().assert_status(201);
    for node in cluster.nodes.iter().chain([&edge]) {
        assert_content(node, &pushed);
        assert_eq!(node.root().get(format!("/v2/team/edge/blobs/{digest}")).send().body, bytes);
    }
    edge.root().delete("/v2/team/far/manifests/moving").send_until_available().assert_status(202);
    current_tag(&edge, &image, "moving").assert_error(404, "MANIFEST_UNKNOWN");
    // After all this, the edge still has no permanent copies and no vote.
    cluster.wait_for_status("all copies to be made", |status| {
        let figures = (&status["blobs_under_copied"], &status["voters"], &status["zones"]);
        if figures == (&0.into(), &3.into(), &3.into()) { Ok(()) } else { Err(status.to_string()) }
    });
    let listed = list_nodes(&mut cluster);
    let listed = listed["nodes"].as_array().expect("nodes");
    let own = listed.iter().find(|node| node["id"] == id.as_str()).expect("the edge");
    assert_eq!((&own["kind"], &own["role"], &own["copies"]), (&"edge".into(), &"learner".into(), &0.into()));
    assert!(metric(&edge, "shoal_edge_contact_age_seconds").is_some_and(|age| age < 20));
    assert_eq!(metric(&cluster.nodes[0], "shoal_edge_contact_age_seconds"), None);
}

#[test]
fn an_edge_that_is_cut_off_serves_what_it_knows_as_its_site_allows() {
    let mut cluster = Cluster::start(3);
    let mut open = cluster.join_edge(&["--stale-tags"]);
    let closed = cluster.join_edge(&[]);
    let image = cluster.nodes[0].root().push_image("team/store", "v1");
    [&open, &closed].into_iter().for_each(|edge| assert_content(edge, &image));
    // This is the last change before the cluster goes down. An edge that has returned it must still know it after a
    // crash.
    let last = cluster.nodes[0].root().push_image("team/store", "v1");
    for edge in [&open, &closed] {
        // An edge that may return stale tags does so when the cluster responds late.
        wait_until("the edge to return the last change", CLUSTER_TIMEOUT, || {
            current_tag(edge, &last, "v1").body == last.manifest
        });
        assert_content(edge, &last);
    }
    let issued = open.root().token(&SCOPES);
    assert_eq!([&open, &closed, &cluster.nodes[2]].map(|node| status_with(&issued, node)), [200; 3]);
    cluster.nodes.iter_mut().for_each(Server::kill);
    let before = assert_stale(&tag(&open, &last, "v1"), 200);
    assert_stale(&tag(&open, &last, "absent"), 404);
    let listed = open.root().get("/v2/team/store/tags/list").send();
    assert_stale(&listed, 200);
    // Without the cluster, the edge signs tokens itself. They are valid only on this edge.
    let signed_here = open.root().token(&SCOPES);
    assert_eq!([&issued, &signed_here].map(|token| status_with(token, &open)), [200; 2]);
    assert_eq!(status_with(&signed_here, &closed), 401);
    assert_unavailable(&tag(&closed, &last, "v1"));
    for edge in [&open, &closed] {
        assert_content_offline(edge, &image);
        assert_content_offline(edge, &last);
        assert_unavailable(&edge.root().post("/v2/team/store/blobs/uploads/").send());
        assert_unavailable(&edge.root().put_manifest("team/store", "v2", media_type::IMAGE, &image.manifest));
        assert_unavailable(&edge.root().delete("/v2/team/store/manifests/v1").send());
    }
    wait_until("the age of the data to grow", CLUSTER_TIMEOUT, || {
        assert_stale(&tag(&open, &last, "v1"), 200) > before
    });
    // After a crash while offline, the edge must return the same state, with an age that is not lower.
    open.kill();
    open.restart();
    let restarted = tag(&open, &last, "v1");
    let after = assert_stale(&restarted, 200);
    assert_eq!(restarted.body, last.manifest);
    assert!(after >= before, "{after} s after {before} s");
    assert_content_offline(&open, &last);
    assert!(metric(&open, "shoal_edge_contact_age_seconds").is_some_and(|age| age >= before));
    let status = run_shoal(&open, &["status"]);
    let shown = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(status.status.success() && shown.contains("NO:"), "{shown}");
    // Restart the cluster.
    std::thread::scope(|scope| {
        for node in &mut cluster.nodes {
            scope.spawn(|| node.restart());
        }
    });
    for edge in [&open, &closed] {
        wait_until("the edge to be online again", CLUSTER_TIMEOUT, || {
            let answer = tag(edge, &last, "v1");
            answer.status == 200 && answer.header("warning").is_none()
        });
    }
    for node in cluster.nodes.iter().chain([&closed]) {
        assert_eq!(status_with(&signed_here, node), 401, "tokens signed by an edge are valid only there");
        assert_eq!(status_with(&issued, node), 200);
    }
    let next = open.root().push_image("team/store", "v1");
    assert_eq!(current_tag(&closed, &next, "v1").body, next.manifest);
    println!("    age {before} s when cut off, {after} s after a crash");
}

#[test]
fn limits_of_an_edge_end_what_it_serves() {
    let mut cluster = Cluster::start(1);
    // For comparison: the test above runs edges with much higher limits.
    let strict = cluster.join_edge(&["--stale-tags", "--max-policy-age", "0s"]);
    let short = cluster.join_edge(&["--stale-tags", "--max-stale", "2s"]);
    let image = cluster.nodes[0].root().push_image("team/limits", "v1");
    for edge in [&strict, &short] {
        wait_until("the edge to return the image", CLUSTER_TIMEOUT, || {
            current_tag(edge, &image, "v1").body == image.manifest
        });
        assert_content(edge, &image);
    }
    cluster.nodes[0].kill();
    assert_unavailable(&tag(&strict, &image, &image.digest));
    assert_unavailable(&tag(&strict, &image, "v1"));
    wait_until("tags to exceed their maximum age", CLUSTER_TIMEOUT, || {
        tag(&short, &image, "v1").status == 503
    });
    assert_content_offline(&short, &image);
    cluster.nodes[0].restart();
    wait_until("the edge to serve images again", CLUSTER_TIMEOUT, || {
        tag(&strict, &image, &image.digest).status == 200
    });
}

#[test]
fn who_names_an_index_is_answered_from_no_older_state() {
    let mut cluster = Cluster::start(1);
    let edge = cluster.join_edge(&["--stale-tags"]);
    let image = Image::new("team/index");
    cluster.nodes[0].root().push_blobs_of(&image);
    let put = cluster.nodes[0].root().put_manifest("team/index", "v1", media_type::IMAGE, &image.manifest);
    put.assert_status(201);
    let index: u64 = put.header("shoal-index").expect("an index").parse().expect("a number");
    let client = edge.root();
    let request = |index: &str| {
        let path = format!("/v2/team/index/manifests/{}", image.digest);
        client.get(path).header("shoal-min-index", index)
    };
    let answer = request(&index.to_string()).send_until_available();
    answer.assert_status(200);
    let seen: u64 = answer.header("shoal-index").expect("an index").parse().expect("a number");
    assert!(seen >= index, "{seen} < {index}");
    // Waiting for an index that does not exist yet ends after a timeout.
    assert_unavailable(&request("18446744073709551615").send());
    for wrong in ["", "-1", "+1", "1e3", "0x10", "18446744073709551616", "000000000000000000001", "1,2"] {
        assert_eq!(request(wrong).send().status, 400, "{wrong:?}");
    }
}

/// Moves the tag to a manifest of about `size` bytes with this number.
fn put_newest(writer: &Client, image: &Image, number: usize, size: usize) {
    let manifest = image.padded_manifest(number, size);
    wait_until("the manifest to be accepted", CLUSTER_TIMEOUT, || {
        writer.put_manifest("team/behind", "newest", media_type::IMAGE, &manifest).status == 201
    });
}

fn wait_for_newest(edge: &Server, image: &Image, number: usize) {
    let number = number.to_string();
    wait_until("the edge to return the newest manifest", CLUSTER_TIMEOUT, || {
        tag(edge, image, "newest").json()["annotations"]["number"] == number
    });
}

#[test]
fn an_edge_follows_whichever_node_is_there() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    let image = cluster.nodes[0].root().push_image("team/behind", "v1");
    for node in 0..3 {
        // The edge may be following the node that is killed here.
        cluster.nodes[node].kill();
        put_newest(&cluster.nodes[(node + 1) % 3].root(), &image, node, 100);
        wait_for_newest(&edge, &image, node);
        cluster.nodes[node].restart();
    }
}

#[test]
fn an_edge_catches_up_from_far_behind() {
    let mut cluster = Cluster::start(1);
    let mut edge = cluster.join_edge(&[]);
    let image = cluster.nodes[0].root().push_image("team/behind", "v1");
    put_newest(&cluster.nodes[0].root(), &image, 0, 100);
    wait_for_newest(&edge, &image, 0);
    let earlier = edge.log().matches("installing a snapshot").count();
    edge.kill();
    // Otherwise the node would keep its log for a while, behind the snapshot that it has just sent.
    cluster.nodes[0].restart();
    // The cluster keeps at most this many bytes of its log.
    const MAX_LOG_BYTES: u64 = 64 << 20;
    (0..26).for_each(|number| put_newest(&cluster.nodes[0].root(), &image, number, 3 << 20));
    let is_cut = |node| metric(node, "shoal_metadata_log_bytes").is_some_and(|bytes| bytes < MAX_LOG_BYTES);
    wait_until("the node to discard old log entries", CLUSTER_TIMEOUT, || is_cut(&cluster.nodes[0]));
    edge.restart();
    wait_for_newest(&edge, &image, 25);
    let snapshots = edge.log().matches("installing a snapshot").count();
    assert!(snapshots > earlier, "no snapshot was needed, so nothing was tested");
}

/// An edge on a machine of Kubernetes listens on loopback, where Prometheus cannot read its metrics.
#[test]
fn the_leader_counts_that_an_edge_denied_a_pull_as_a_mirror() {
    let mut cluster = Cluster::start(1);
    assert!(cluster.run_shoal(&["cache", "add", "quay.io", "--prefix", "quay"]).status.success());
    let edge = cluster.join_edge(&[]);
    let path = "/v2/team/app/manifests/v1?ns=quay.io";
    edge.anonymous().head(path).send().assert_status(401);
    assert_eq!(edge.metric("shoal_mirror_refusals_total"), 0, "a client first asks without a login");
    let pod = Client::basic(edge.host(), "user-at-quay", "a password there");
    let token =
        pod.get("/token?mirror=true&scope=repository:quay/team/app:pull").send().assert_status(200).json();
    Client::bearer(edge.host(), token["token"].as_str().expect("a token"))
        .head(path)
        .send()
        .assert_status(401);
    assert_eq!(edge.metric("shoal_mirror_refusals_total"), 1);
    wait_until("the leader to count it", CLUSTER_TIMEOUT, || {
        cluster.nodes[0].metric("shoal_mirror_refusals_total") == 1
    });
    assert_ne!(cluster.nodes[0].anonymous().post("/mirror-refusals").send().status, 200, "only nodes report");
}

#[test]
fn the_edges_of_a_site_share_small_layers_in_an_outage() {
    let mut cluster = Cluster::start(1);
    let [first, second] = [(); 2].map(|()| cluster.join_edge(&["--region", "north"]));
    let image = cluster.nodes[0].root().push_image("team/app", "v1");
    assert_content(&first, &image);
    current_tag(&second, &image, "v1").assert_status(200);
    cluster.nodes[0].kill();
    assert_content(&second, &image);
}

#[test]
fn a_tag_names_the_last_image_that_a_cut_off_edge_has() {
    let mut cluster = Cluster::start(1);
    let token = cluster.token(&["--edge", "--repositories", "team/*", "--admin-passwords"]);
    let mut edge = cluster.join_edge_with_token(&token);
    edge.stop();
    edge.options_mut().arguments.push("--stale-tags".to_owned());
    edge.restart();
    let root = cluster.nodes[0].root();
    let [old, withdrawn] = ["stable", "again"].map(|name| root.push_image("team/app", name));
    [&old, &withdrawn].into_iter().for_each(|image| assert_content(&edge, image));
    root.delete("/v2/team/app/manifests/again").send().assert_status(202);
    let [again, _, new] = ["again", "stable", "stable"].map(|name| root.push_image("team/app", name));
    wait_until("the edge to know the move", CLUSTER_TIMEOUT, || {
        current_tag(&edge, &new, "stable").body == new.manifest
    });
    cluster.nodes[0].kill();
    wait_until("the earlier image", CLUSTER_TIMEOUT, || tag(&edge, &old, "stable").body == old.manifest);
    assert_stale(&tag(&edge, &old, "stable"), 200);
    assert_eq!(tag(&edge, &again, "again").body, again.manifest, "a deleted tag has no earlier image");
    cluster.nodes[0].restart();
    wait_until("the new image", CLUSTER_TIMEOUT, || tag(&edge, &new, "stable").body == new.manifest);
}

#[test]
fn a_limited_edge_shows_no_part_of_a_team_as_the_whole() {
    let mut cluster = Cluster::start(1);
    let lead = create_user(&cluster.nodes[0], DEFAULT_ACCOUNT, "ann");
    command_output(&cluster.nodes[0], DEFAULT_ACCOUNT, &["grant", "ann", "admin", "pay/*"]);
    let token = cluster.token(&["--edge", "--repositories", "pay/api"]);
    let edge = cluster.join_edge_with_token(&token);
    for path in ["teams/show?team=pay", "usage", "scans/search?package=x", "webhooks"] {
        lead.with_host(edge.host()).get(format!("/api/v1/{path}")).send_until_available().assert_status(409);
    }
}
