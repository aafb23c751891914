//! Tests that the other features treat a cached image like a pushed one.

use std::io::{Read as _, Write as _};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, mpsc};

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{self, descriptor, json_bytes, media_type, sha256, unique_bytes};
use tests::distribution::Distribution;
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::raw::Connection;
use tests::registry::Image;
use tests::upstream::MockUpstream;
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::outside::Fixture;
use crate::outside::unusual::Contents;

#[track_caller]
fn run(node: &Server, arguments: &[&str]) -> String {
    let done = run_shoal(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).expect("text")
}

/// Returns an upstream registry, and a switch that makes it fail for paths that contain a text.
fn upstream(contents: &Contents) -> (String, Arc<Mutex<Option<&'static str>>>) {
    let (contents, failing) = (contents.clone(), Arc::new(Mutex::new(None)));
    let switch = failing.clone();
    let server = MockServer::start(move |asked, stream| {
        let failing: Option<&str> = *failing.lock().expect("no test thread has failed");
        if failing.is_some_and(|text| asked.target.contains(text)) {
            return respond(stream, "503 Service Unavailable", &[], b"");
        }
        contents.respond(asked, stream)
    });
    (format!("http://{}", server.host()), switch)
}

/// Adds an index of two new platforms under `tag`.
fn add_index(contents: &Contents, tag: &str) -> (Vec<u8>, [Image; 2]) {
    let images = [Image::new("app"), Image::new("app")];
    let entry = |(image, architecture): (&Image, &str)| {
        contents.add_image(&image.digest, image);
        let mut entry = descriptor(media_type::IMAGE, &image.manifest);
        entry["platform"] = json!({"os": "linux", "architecture": architecture});
        entry
    };
    let entries: Vec<Value> = images.iter().zip(["amd64", "arm64"]).map(entry).collect();
    let index = json_bytes(&content::index(&entries));
    contents.add(format!("manifests/{tag}"), &index);
    (index, images)
}

#[track_caller]
fn assert_pulls(client: &Client, repository: &str, reference: &str, image: &Image) {
    let get = |path: String| {
        client.get(format!("/v2/{repository}/{path}")).header("Accept", media_type::IMAGE).send()
    };
    assert_eq!(get(format!("manifests/{reference}")).assert_status(200).body, image.manifest);
    for blob in [&image.config, &image.layer] {
        assert!(get(format!("blobs/{}", sha256(blob))).assert_status(200).body == *blob);
    }
}

fn stored_tags(ground: &Fixture, repository: &str) -> Vec<String> {
    let images = ground.call("ListImages", &json!({ "repositoryName": repository }));
    let ids = images["imageIds"].as_array().into_iter().flatten();
    let mut tags: Vec<_> = ids.filter_map(|id| id["imageTag"].as_str().map(str::to_owned)).collect();
    tags.sort();
    tags
}

#[test]
fn a_tag_is_stored_last_and_serves_its_last_complete_image_in_an_outage() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    let (url, failing) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan", "--tag-ttl", "0s"]);
    let root = ground.root(0);
    let (old_index, old) = add_index(&contents, "latest");
    let pull = || root.get("/v2/lan/app/manifests/latest").send();
    assert_eq!(pull().body, old_index);
    assert_eq!(stored_tags(&ground, "lan/app"), [""; 0], "no platform has arrived");
    assert_pulls(&root, "lan/app", &old[1].digest, &old[1]);
    assert_eq!(stored_tags(&ground, "lan/app"), ["latest"]);

    // The platform in use follows the tag, although the client only looks.
    let (new_index, new) = add_index(&contents, "latest");
    root.head("/v2/lan/app/manifests/latest").send().assert_status(200);
    wait_until("the tag to move", CLUSTER_TIMEOUT, || {
        let id = json!({ "repositoryName": "lan/app", "imageIds": [{ "imageTag": "latest" }] });
        ground.call("DescribeImages", &id)["imageDetails"][0]["imageDigest"] == sha256(&new_index)
    });

    // Upstream names a third image, but sends none of its layers.
    *failing.lock().expect("a switch") = Some("/blobs/");
    add_index(&contents, "latest");
    wait_until("the last complete image", CLUSTER_TIMEOUT, || pull().body == new_index);
    *failing.lock().expect("a switch") = Some("/");
    let stale = pull();
    assert_eq!((&stale.body, stale.header("warning")), (&new_index, Some("299 - \"stale\"")));
    assert_pulls(&root, "lan/app", &new[1].digest, &new[1]);
}

#[test]
fn a_layer_is_downloaded_once_for_all_repositories_that_have_it_upstream() {
    let (ground, upstream, image) = (Fixture::new(1, &[]), MockUpstream::start(), Image::new("app"));
    ground.rule("lan", &upstream.url(), None);
    upstream.publish("v1", &image);
    let (root, layer) = (ground.root(0), sha256(&image.layer));
    ["lan/a", "lan/b"].into_iter().for_each(|name| assert_pulls(&root, name, "v1", &image));
    assert_eq!(["GET", "HEAD"].map(|method| upstream.count(method, &layer)), [1, 1]);
    assert_eq!(stored_tags(&ground, "lan/b"), ["v1"]);
    upstream.delete(&layer);
    root.get(format!("/v2/lan/c/blobs/{layer}")).send().assert_status(404);
}

#[test]
fn an_edge_keeps_what_it_served_or_prefetched_from_a_cache() {
    let (contents, mut ground) = (Contents::default(), Fixture::new(1, &[]));
    let (url, _) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan"]);
    let edge = ground.cluster.join_edge(&["--stale-tags"]);
    let site = ground.root(0).with_host(edge.host());
    // No manifest has named these layers yet, so the cluster cannot have fetched them in the background.
    let (image, large) = (Image::new("app"), unique_bytes(1 << 20));
    contents.add_image("v1", &image);
    contents.add(format!("blobs/{}", sha256(&large)), &large);
    let get = |blob: &[u8]| site.get(format!("/v2/lan/app/blobs/{}", sha256(blob)));
    assert!(get(&large).header("Range", "bytes=10-").send().assert_status(206).body == large[10..]);
    assert_eq!(get(&image.layer).send().body, image.layer);
    assert_pulls(&site, "lan/app", "v1", &image);

    let (index, platforms) = add_index(&contents, "v2");
    let said = run(ground.node(), &["prefetch", "set", "lan/app:v9", "--edges", "--dry-run"]);
    assert!(said.contains("does not have this image"), "{said}");
    let said = run(ground.node(), &["prefetch", "set", "lan/app:v2", "--edges", "--dry-run"]);
    assert!(said.contains("yet to fetch, not counted above: 1"), "{said}");
    run(ground.node(), &["prefetch", "set", "lan/app:v2", "--edges"]);
    wait_until("the edge to have both platforms", CLUSTER_TIMEOUT, || {
        let shown = run(ground.node(), &["prefetch", "show", "lan/app:v2", "--output", "json"]);
        let shown: Value = serde_json::from_str(&shown).expect("JSON");
        shown["upstream_images"] == 0
            && shown["blobs"] == 4
            && shown["nodes"][0]["held_bytes"] == shown["bytes"]
    });

    ground.cluster.nodes[0].kill();
    assert!(get(&large).send().assert_status(200).body == large);
    assert_pulls(&site, "lan/app", "v1", &image);
    assert_eq!(site.get("/v2/lan/app/manifests/v2").send().body, index);
    for platform in &platforms {
        assert_pulls(&site, "lan/app", &platform.digest, platform);
    }
    assert_eq!(site.tags("lan/app"), ["v1", "v2"]);
}

#[test]
fn replications_and_exports_carry_the_tag_and_all_platforms() {
    let (contents, ground, outside) = (Contents::default(), Fixture::new(1, &[]), Distribution::start(false));
    let (url, _) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan"]);
    run(ground.node(), &["export", "set", "out", &format!("http://{}", outside.host())]);
    let rule = json!({ "destinations": [{ "region": "eu-west-1", "registryId": "000000000000" }] });
    ground.call("PutReplicationConfiguration", &json!({ "replicationConfiguration": { "rules": [rule] } }));
    let (index, platforms) = add_index(&contents, "v1");
    let root = ground.root(0);
    root.get("/v2/lan/app/manifests/v1").send().assert_status(200);
    assert_pulls(&root, "lan/app", &platforms[0].digest, &platforms[0]);
    for target in [root.with_host_header("000000000000.dkr.ecr.eu-west-1.registry.example"), outside.client()]
    {
        wait_until("the tag to arrive", CLUSTER_TIMEOUT, || {
            target.get("/v2/lan/app/manifests/v1").header("Accept", media_type::INDEX).send().body == index
        });
        for platform in &platforms {
            assert_pulls(&target, "lan/app", &platform.digest, platform);
        }
    }
    assert!(!ground.node().log().contains("completely"), "no attempt may fail");
    // Images of a repository arrive in order, so the export is done with the others when this one is there.
    root.push_image("lan/app", "last");
    wait_until("the last image to arrive", CLUSTER_TIMEOUT, || {
        outside.request_count("PUT /v2/lan/app/manifests/last") == 1
    });
    let pushes =
        |image: &Image| outside.request_count(&format!("PUT /v2/lan/app/manifests/{}", image.digest));
    assert_eq!(platforms.each_ref().map(pushes), [1, 1], "a repeated push would count as a use there");
}

#[test]
fn a_quota_evicts_cached_images_and_never_pushed_ones() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    let (url, _) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan"]);
    let root = ground.root(0);
    // An image has a little over 2 KiB. So each quota has room for three.
    for (name, quota, limit) in
        [("lan/a", "bytes-per-repository", "7000"), ("lan/b", "images-per-repository", "3")]
    {
        run(ground.node(), &["quota", "set", quota, limit, "--repository", name]);
        let own = root.push_image(name, "own");
        for tag in ["v1", "v2", "v3", "v4"] {
            let image = Image::new("app");
            contents.add_image(tag, &image);
            assert_pulls(&root, name, tag, &image);
        }
        assert_eq!(stored_tags(&ground, name), ["own", "v3", "v4"], "{quota}");
        assert_pulls(&root, name, "own", &own);
    }
    // A layer that can never fit passes through, and displaces nothing.
    let large = unique_bytes(1 << 20);
    contents.add(format!("blobs/{}", sha256(&large)), &large);
    assert!(root.get(format!("/v2/lan/a/blobs/{}", sha256(&large))).send().assert_status(200).body == large);
    // Nor does the copy of an index of which only one platform would fit.
    add_index(&contents, "multi");
    ground.run("image protect lan/a:v4");
    ground.assert_fails("image copy lan/a:multi own/app", "bytes-per-repository");
    assert_eq!(stored_tags(&ground, "lan/a"), ["own", "v3", "v4"]);
    assert_eq!(ground.node().metric("shoal_upstream_evicted_images_total"), 4);
}

#[test]
fn an_index_fits_into_the_room_for_the_platforms_that_upstream_has() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    ground.run(&format!("cache add {} --prefix lan", upstream(&contents).0));
    ground.run("quota set images-per-repository 2");
    let (index, [present, absent]) = add_index(&Contents::default(), "v1");
    contents.add("manifests/v1".to_owned(), &index);
    contents.add_image(&present.digest, &present);
    ground.run("cache refresh lan/app:v1");
    let protection = ground.json(&format!("image protect lan/app@{}", sha256(&index)));
    assert_eq!(protection["missing_platforms"], json!([absent.digest]));
}

#[test]
fn a_moved_tag_gets_its_platforms_although_its_new_index_evicts_the_previous_one() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    ground.run(&format!("cache add {} --prefix lan --tag-ttl 0s", upstream(&contents).0));
    ground.run("quota set images-per-repository 2");
    let (root, (_, [platform, _])) = (ground.root(0), add_index(&contents, "v1"));
    root.get("/v2/lan/app/manifests/v1").send().assert_status(200);
    assert_pulls(&root, "lan/app", &platform.digest, &platform);
    let (index, _) = add_index(&contents, "v1");
    root.head("/v2/lan/app/manifests/v1").send().assert_status(200);
    wait_until("the tag to move", CLUSTER_TIMEOUT, || {
        root.get("/api/v1/images/show?image=lan/app:v1").send().json()["digest"] == sha256(&index)
    });
}

#[test]
fn a_signature_is_evicted_only_with_its_image() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    let (url, _) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan"]);
    run(ground.node(), &["quota", "set", "images-per-repository", "3", "--repository", "lan/app"]);
    let (root, signed) = (ground.root(0), Image::new("app"));
    let signature = format!("{}.sig", signed.digest.replace(':', "-"));
    let pull = |tag: &str, image: &Image| {
        contents.add_image(tag, image);
        assert_pulls(&root, "lan/app", tag, image);
    };
    pull(&signature, &Image::new("app"));
    pull("old", &Image::new("app"));
    pull("signed", &signed);
    pull("v1", &Image::new("app"));
    assert_eq!(stored_tags(&ground, "lan/app"), [&signature, "signed", "v1"]);
    pull("v2", &Image::new("app"));
    assert_eq!(stored_tags(&ground, "lan/app"), ["v1", "v2"]);
}

#[test]
fn parallel_pulls_each_get_room_under_a_quota() {
    let (contents, ground) = (Contents::default(), Fixture::new(1, &[]));
    let (url, _) = upstream(&contents);
    run(ground.node(), &["cache", "add", &url, "--prefix", "lan"]);
    run(ground.node(), &["quota", "set", "images-per-repository", "16", "--repository", "lan/app"]);
    let root = ground.root(0);
    // From the third round on, the quota is used up, and the oldest images are not those being pulled.
    for round in 0..5 {
        std::thread::scope(|scope| {
            for number in 0..8 {
                let (root, tag, image) = (&root, format!("v{round}.{number}"), Image::new("app"));
                contents.add_image(&tag, &image);
                scope.spawn(move || assert_pulls(root, "lan/app", &tag, &image));
            }
        });
    }
}

/// The upstream registry sends the second half of the layer only after the client has bytes of its range.
#[test]
fn a_range_streams_while_the_layer_arrives_and_ends_only_if_that_is_right() {
    let layer = unique_bytes(4 << 20);
    let (go, gone) = mpsc::channel::<()>();
    let (served, gone) = (layer.clone(), Mutex::new(gone));
    let upstream = MockServer::start(move |_, stream| {
        write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", served.len())?;
        let (first, second) = served.split_at(served.len() / 2);
        stream.write_all(first)?;
        let waited = gone.lock().expect("one request").recv_timeout(CLUSTER_TIMEOUT);
        waited.map_err(std::io::Error::other)?;
        stream.write_all(second)
    });
    let ground = Fixture::new(1, &[]);
    ground.rule("lan", &format!("http://{}", upstream.host()), None);
    let root = ground.root(0);
    let wanted = &layer[1000..1 << 20];
    for (digest, is_right) in [(sha256(&layer), true), (sha256(b"other"), false)] {
        let request = root.get(format!("/v2/lan/app/blobs/{digest}")).header("Range", "bytes=1000-1048575");
        let mut connection = Connection::open(ground.node().host()).expect("a connection");
        connection.send(&request.bytes()).expect("sent");
        let mut first = vec![0; 100_000];
        connection.stream().read_exact(&mut first).expect("the first bytes come");
        go.send(()).expect("upstream waits");
        let mut body =
            first.split_off(first.windows(4).position(|end| end == b"\r\n\r\n").expect("a head") + 4);
        let head = String::from_utf8_lossy(&first).to_lowercase();
        assert!(head.contains(" 206 ") && head.contains("bytes 1000-1048575/4194304"), "{head}");
        let mut rest = vec![0; wanted.len() - body.len()];
        assert_eq!(connection.stream().read_exact(&mut rest).is_ok(), is_right);
        body.append(&mut rest);
        assert_eq!(body == wanted, is_right);
    }
}

#[test]
fn one_refusal_pauses_briefly_and_a_silent_registry_lets_pushes_go_on() {
    let (contents, image, ground) = (Contents::default(), Image::new("app"), Fixture::new(1, &[]));
    contents.add_image("v1", &image);
    let is_first = AtomicBool::new(true);
    let limited = MockServer::start(move |asked, stream| match is_first.swap(false, Relaxed) {
        true => respond(stream, "429 Too Many Requests", &[], b""),
        false => contents.respond(asked, stream),
    });
    ground.rule("limited", &format!("http://{}", limited.host()), None);
    let root = ground.root(0);
    let pull = root.get("/v2/limited/app/manifests/v1");
    assert_eq!(pull.send().assert_status(429).header("retry-after"), Some("1"));
    assert_eq!(pull.send_until_available().body, image.manifest);

    // It holds each connection until the node closes it.
    let silent = MockServer::start(|_, stream| stream.read(&mut [0]).map(drop));
    ground.rule("silent", &format!("http://{}", silent.host()), None);
    for tag in ["v1", "v2"] {
        root.head(format!("/v2/silent/own/manifests/{tag}")).send().assert_status(404);
    }
    let log = ground.node().log();
    assert_eq!(
        log.matches("requests to another server fail").count(),
        1,
        "only the rate limit: no request has timed out"
    );
}

#[test]
fn tag_lists_have_the_tags_of_upstream_page_by_page_at_every_node() {
    let mut upstream = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    let images = ["1.0.0", "1.1.0", "2.0.0"].map(|tag| upstream.root().push_image("chart", tag));
    let ground = Fixture::new(2, &[]);
    run(ground.node(), &["cache", "add", &upstream.url(), "--prefix", "lan", "--tag-ttl", "0s"]);
    assert_eq!(ground.root(0).tags("lan/chart"), ["1.0.0", "1.1.0", "2.0.0"]);
    ground.root(0).get("/v2/lan/other/tags/list").send().assert_error(404, "NAME_UNKNOWN");
    assert_pulls(&ground.root(1), "lan/chart", "1.0.0", &images[0]);
    ground.root(0).push_image("lan/chart", "1.0.5");
    for node in 0..2 {
        let (mut pages, mut next) = (Vec::new(), Some("/v2/lan/chart/tags/list?n=3".to_owned()));
        while let Some(path) = next {
            let page = ground.root(node).get(path).send();
            pages.push(page.assert_status(200).strings("tags").join(" "));
            next = page.next_page();
        }
        assert_eq!(pages, ["1.0.0 1.0.5 1.1.0", "2.0.0"]);
    }
    upstream.kill();
    let stale = ground.root(0).get("/v2/lan/chart/tags/list").send();
    assert_eq!(stale.strings("tags"), ["1.0.0", "1.0.5"]);
    assert_eq!(stale.header("warning"), Some("299 - \"stale\""));
}
