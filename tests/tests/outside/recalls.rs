//! Tests that a recall closes every way to an image, and that it reports where the image went.

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::console::{form_token_at, plain_text, sign_in_at, submit};
use tests::content::{self, descriptor, json_bytes, media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, create_user, write_file};
use tests::raw::HttpResponse;
use tests::registry::Image;
use tests::server::shoal_binary;
use tests::upstream::MockUpstream;
use tests::{Server, ServerOptions, wait_until};

use super::Fixture;

const REASON: &str = "steals-tokens";

fn recall(fixture: &Fixture, target: &str) -> Value {
    fixture.json(&format!("recall add {target} --reason {REASON} --yes"))
}

#[track_caller]
fn assert_recalled(response: &HttpResponse) {
    assert!(response.assert_error(403, "DENIED").text().contains(REASON), "{}", response.text());
}

fn create_key(path: &str) {
    let output = std::process::Command::new(shoal_binary()).args(["bundle", "key", path]).output();
    assert!(output.expect("it runs").status.success());
}

/// Returns the paths of an image with the tag `v1`: by that tag, by its digest, and of its layer.
fn paths(image: &Image) -> [String; 3] {
    let ends = [
        "manifests/v1".to_owned(),
        format!("manifests/{}", image.digest),
        format!("blobs/{}", sha256(&image.layer)),
    ];
    ends.map(|end| format!("/v2/{}/{end}", image.repository))
}

fn assert_ecr_refuses(fixture: &Fixture, bad: &Image, of_layer: &Value) {
    let node = fixture.node();
    let manifest = String::from_utf8_lossy(&bad.manifest);
    for (operation, input) in [
        ("BatchGetImage", &json!({"repositoryName": "team/app", "imageIds": [{"imageTag": "v1"}]})),
        ("PutImage", &json!({"repositoryName": "team/app", "imageTag": "again", "imageManifest": manifest})),
        ("GetDownloadUrlForLayer", of_layer),
    ] {
        assert!(fixture.signed.call(node.host(), operation, input).text().contains(REASON), "{operation}");
    }
    assert!(!fixture.call("BatchCheckLayerAvailability", of_layer).to_string().contains("\"AVAILABLE"));
}

#[test]
fn a_recalled_layer_is_refused_through_every_api_until_the_recall_is_removed() {
    let (fixture, upstream) = (Fixture::new(1, &[]), MockUpstream::start());
    let (root, node) = (fixture.root(0), fixture.node());
    let [bad, other] = ["v1", "other"].map(|tag| root.push_image("team/app", tag));
    let index = json_bytes(&content::index(&[descriptor(media_type::IMAGE, &bad.manifest)]));
    root.put_manifest("team/app", "multi", media_type::INDEX, &index).assert_status(201);
    let (layer, [bundle, key]) =
        (sha256(&bad.layer), ["bundle", "key"].map(|name| node.file(name).display().to_string()));
    let of_layer = json!({"repositoryName": "team/app", "layerDigest": layer, "layerDigests": [layer]});
    let url = fixture.call("GetDownloadUrlForLayer", &of_layer)["downloadUrl"]
        .as_str()
        .expect("a URL")
        .replace(&node.url(), "");
    create_key(&key);
    fixture.run(&format!("bundle export {bundle} --image team/app:v1 --sign {key}"));
    fixture.run(&format!("cache add {} --prefix hub --tag-ttl 0s", upstream.url()));
    upstream.publish("old", &other);
    fixture.run("cache refresh hub/app:old");
    // The node keeps the response to a repeated read with a token.
    let puller = Client::bearer(node.host(), &root.token(&["repository:team/app:pull"]));
    let all = [&paths(&bad)[..], &["/v2/team/app/manifests/multi".to_owned(), url]].concat();
    all.iter().chain(&all).for_each(|path| _ = puller.get(path).send().assert_status(200));

    recall(&fixture, &layer);
    for path in &all {
        assert_recalled(&puller.get(path).send());
        assert_recalled(&root.get(path).header("range", "bytes=0-9").send());
        puller.head(path).send().assert_status(403);
    }
    assert!(
        !create_user(node, DEFAULT_ACCOUNT, "stranger")
            .get(&all[0])
            .send()
            .assert_status(403)
            .text()
            .contains(REASON)
    );
    assert_recalled(&root.post(format!("/v2/new/blobs/uploads/?mount={layer}&from=team/app")).send());
    assert_recalled(
        &root.post(format!("/v2/new/blobs/uploads/?digest={layer}")).body(bad.layer.clone()).send(),
    );
    assert_recalled(&root.put_manifest("team/app", "again", media_type::INDEX, &index));
    assert_ecr_refuses(&fixture, &bad, &of_layer);
    fixture.assert_fails("image copy team/app:multi prod/app", REASON);
    fixture.assert_fails(&format!("bundle export {bundle}2 --image team/app:v1 --sign {key}"), REASON);
    fixture.assert_fails(&format!("bundle import {bundle} --key {key}.pub"), REASON);
    ["old", "v1"].into_iter().for_each(|tag| upstream.publish(tag, &bad));
    paths(&Image { repository: "hub/app".to_owned(), ..bad.clone() })
        .iter()
        .for_each(|path| assert_recalled(&root.get(path).send()));
    assert_eq!(
        (root.get("/v2/hub/app/manifests/old").send().body, upstream.count("GET", &layer)),
        (other.manifest.clone(), 0)
    );
    root.assert_pulls(&other);
    Client::bearer(node.host(), &root.token(&["repository:team/app:pull,push"]))
        .head(&all[0])
        .send()
        .assert_status(404);
    fixture.run(&format!("backup save {bundle}.state --blobs {bundle}.blobs"));
    let restored =
        fixture.json(&format!("backup restore-repository {bundle}.state team/app --blobs {bundle}.blobs"));
    assert_eq!((&restored["images"], &restored["tags"][0]["tag"]), (&json!(1), &json!("other")));
    fixture.run(&format!("bundle export {bundle}3 --repository team/app --sign {key}"));
    fixture.assert_fails("gate check team/app:v1", REASON);
    fixture.run("image delete team/app:multi --yes");
    fixture.run("image undo team/app:multi");
    assert_recalled(&puller.get(&all[3]).send());
    assert!(node.metric("shoal_recalls") == 1 && node.metric("shoal_recall_refused_total") > 20);

    fixture.run(&format!("recall remove {layer}"));
    all.iter().for_each(|path| _ = puller.get(path).send().assert_status(200));
    fixture.run("image copy hub/app:v1 prod/app");
}

#[test]
fn the_report_names_each_image_and_caller_and_a_dry_run_changes_nothing() {
    let fixture = Fixture::new(1, &[]);
    let (root, node) = (fixture.root(0), fixture.node());
    let receiver = MockServer::start(|_, stream| respond(stream, "204 No Content", &[], b""));
    fixture.run(&format!(
        "webhook set chat http://{} --tag other --kind image.recalled --kind recall.removed",
        receiver.host()
    ));
    let bad = root.push_image("team/app", "v1");
    for line in
        ["image copy team/app:v1 prod/app", "image copy team/app:v1 old/app", "image delete old/app:v1 --yes"]
    {
        fixture.run(line);
    }
    let blobs = [unique_bytes(20), bad.layer.clone(), unique_bytes(20)];
    blobs.iter().for_each(|blob| _ = root.push_blob("team/ci", blob));
    root.put_image("team/ci", "v8", &json_bytes(&content::image(&blobs[0], &[&blobs[1], &blobs[2]])));
    let alice = create_user(node, DEFAULT_ACCOUNT, "alice");
    fixture.run("grant alice admin prod/*");
    alice.get("/v2/prod/app/manifests/v1").send().assert_status(200);
    let preview = || fixture.run("recall add team/app:v1 --reason test --dry-run");
    wait_until("the pull in the audit trail", CLUSTER_TIMEOUT, || preview().contains("user/alice"));
    let text = preview();
    for part in [
        "3 repositories",
        "old/app:v1 (in the trash)",
        "prod/app:v1",
        "recalled:\n  team/ci:v8",
        &sha256(&bad.layer),
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    fixture.assert_fails("recall add team/app:v1 --reason test", "--yes");
    fixture.assert_fails(&format!("recall add {:.19} --reason test --yes", bad.digest), "whole digest");
    let request = json!({"target": "prod/app:v1", "reason": "mine"}).to_string();
    alice
        .post("/api/v1/recalls")
        .header("content-type", "application/json")
        .body(request)
        .send()
        .assert_status(403);

    let browser = node.anonymous();
    let cookie = sign_in_at(&browser, "root", node.password());
    let (token, image) = (form_token_at(&browser, &cookie), format!("team/app@{}", bad.digest));
    let page = |path: &str| browser.get(path).header("cookie", &cookie).send().assert_status(200).text();
    assert!(page("/repositories/team/app:v1").contains("/settings/recalls?do=add"));
    let command = format!("shoal recall add {image} --reason {REASON}");
    let fields = [
        ("token", token.as_str()),
        ("do", "add"),
        ("image", &image),
        ("reason", REASON),
        ("previewed", &command),
    ];
    let shown = plain_text(&submit(&browser, "/settings/recalls", &cookie, &fields[..4]).text());
    assert!(shown.contains("prod/app:v1") && shown.contains("alice"), "{shown}");
    assert_eq!(
        (fixture.json("recall list")["recalls"].clone(), fixture.run("events").contains("recall")),
        (json!([]), false)
    );
    submit(&browser, "/settings/recalls", &cookie, &fields).assert_status(200);
    assert!(
        page("/repositories/prod/app").contains(">recalled<")
            && page("/repositories/prod/app:v1").contains(REASON)
    );
    assert!(page(&format!("/settings/recalls?digest={}", bad.digest)).contains("team/ci:v8"));
    assert!(fixture.run("image list prod/app").contains("RECALLED"));

    // Another manifest with the same configuration is the same image.
    assert_recalled(&root.put_manifest("team/app", "v2", media_type::IMAGE, &bad.padded_manifest(1, 8)));
    root.get("/v2/team/ci/manifests/v8").send().assert_status(200);
    fixture.assert_fails(&format!("recall remove {}", sha256(&bad.config)), &bad.digest);
    assert!(recall(&fixture, content::ZERO_DIGEST)["warnings"].to_string().contains("no image here"));
    fixture.run(&format!("recall remove {}", bad.digest));
    wait_until("two events for two images", CLUSTER_TIMEOUT, || receiver.requests().len() == 4);
    assert!(String::from_utf8_lossy(&receiver.requests()[0].body).contains(REASON));

    let pulled = root.push_image("prod/gone", "v1");
    alice.assert_pulls(&pulled);
    recall(&fixture, &sha256(&pulled.layer));
    fixture.run("image delete prod/gone:v1 --permanent --yes");
    let show = format!("recall show {}", sha256(&pulled.layer));
    wait_until("the caller of a deleted image", CLUSTER_TIMEOUT, || {
        fixture.run(&show).contains("user/alice")
    });
}

#[test]
fn jobs_set_a_recalled_image_aside_and_continue() {
    let (fixture, outside) = (Fixture::new(1, &[]), Server::start(ServerOptions::default()));
    let (root, url, secret) =
        (fixture.root(0), outside.url(), write_file(&outside, "secret", outside.password()));
    let rules = json!({"rules": [{"destinations": [{"region": "far", "registryId": DEFAULT_ACCOUNT}]}]});
    fixture.call("PutReplicationConfiguration", &json!({"replicationConfiguration": rules}));
    let replication = format!("replication/{DEFAULT_ACCOUNT}/local/{DEFAULT_ACCOUNT}/far");
    fixture.run(&format!("job pause {replication}"));
    let [bad, good] = ["v1", "v2"].map(|tag| root.push_image("team/app", tag));
    outside.root().push(&Image::with_layer("moved/app", bad.layer.clone()), "v1");
    outside.root().push_image("moved/app", "v2");
    recall(&fixture, &sha256(&bad.layer));

    fixture.run(&format!("job resume {replication}"));
    fixture.run(&format!("credential set outside {url} --login root --secret {secret}"));
    fixture.run(&format!("export set copy {url} --credential outside --repository team/*"));
    fixture.run(&format!("job run export/{DEFAULT_ACCOUNT}/local/copy"));
    fixture.run(&format!("import set old {url} --credential outside --repository moved/*"));
    let is_replicated = |tag: &str, status: &str| {
        let input = json!({"repositoryName": "team/app", "imageId": {"imageTag": tag}});
        fixture.call("DescribeImageReplicationStatus", &input).to_string().contains(status)
    };
    wait_until("the replication", CLUSTER_TIMEOUT, || {
        is_replicated("v1", "ImageRecalled") && is_replicated("v2", "COMPLETE")
    });
    for list in ["export dead copy", "import dead old"] {
        wait_until(list, CLUSTER_TIMEOUT, || fixture.run(list).contains(REASON));
    }
    wait_until("the other images", CLUSTER_TIMEOUT, || {
        fixture
            .run("recall add team/app:v2 --reason test --dry-run")
            .contains(&format!("{url}/team/app@{}", good.digest))
            && run_shoal(fixture.node(), &["image", "show", "moved/app:v2"]).status.success()
    });
    outside.root().head(&paths(&bad)[2]).send().assert_status(404);
    fixture.run("prefetch set team/app:*");
    let prefetched = root.get("/api/v1/prefetches/progress?images=team/app:*").send().json();
    assert_eq!(prefetched["bytes"], good.layer.len() + good.config.len(), "{prefetched}");

    fixture.run(&format!("recall remove {}", sha256(&bad.layer)));
    wait_until("the image", CLUSTER_TIMEOUT, || {
        is_replicated("v1", "COMPLETE") && outside.root().has_manifest("team/app", "v1")
    });
}

#[test]
fn a_recall_reaches_three_nodes_and_a_limited_edge_that_returns() {
    let mut fixture = Fixture::new(3, &[]);
    let bad = fixture.root(0).push_image("team/app", "v1");
    let token = fixture.cluster.token(&["--edge", "--repositories", "team/*", "--admin-passwords"]);
    let mut edge = fixture.cluster.join_edge_with_token(&token);
    edge.root().assert_pulls(&bad);
    edge.kill();
    let layer = sha256(&bad.layer);
    let output = run_shoal(fixture.node(), &["recall", "add", &layer, "--reason", REASON, "--yes"]);
    assert!(
        output.status.code() == Some(4) && String::from_utf8_lossy(&output.stdout).contains("not yet: "),
        "{output:?}"
    );
    for node in &fixture.cluster.nodes {
        paths(&bad).iter().for_each(|path| assert_recalled(&node.root().get(path).send_until_available()));
    }
    edge.restart();
    wait_until("the edge", CLUSTER_TIMEOUT, || {
        fixture.run(&format!("recall show {layer}")).contains("at 3 nodes and 1 edge\n")
    });
    paths(&bad).iter().for_each(|path| assert_recalled(&edge.root().get(path).send_until_available()));
}

#[test]
fn a_cached_tag_that_is_moving_is_not_recalled_by_name_and_returns_from_a_recalled_platform() {
    let (fixture, upstream) = (Fixture::new(1, &[]), MockUpstream::start());
    let [good, bad] = [(); 2].map(|()| Image::new("hub/app"));
    let get = |path: &str| fixture.root(0).get(path).send();
    fixture.run(&format!("cache add {} --prefix hub --tag-ttl 0s", upstream.url()));
    upstream.publish("v1", &good);
    fixture.run("cache refresh hub/app:v1");
    let index = json_bytes(&content::index(&[descriptor(media_type::IMAGE, &bad.manifest)]));
    upstream.publish("v1", &bad);
    upstream.put("v1", &index);
    let [tag, platform, _] = paths(&bad);
    assert_eq!(get(&tag).body, index);
    fixture.assert_fails("recall add hub/app:v1 --reason test --yes", &sha256(&index));
    recall(&fixture, &sha256(&bad.layer));
    assert_recalled(&get(&platform));
    assert_eq!(get(&tag).body, good.manifest);
}

#[test]
fn a_bundle_of_the_fix_leaves_out_a_recalled_base_and_a_recalled_signature() {
    let (fixture, mut application) = (Fixture::new(1, &[]), tests::update::Application::new(1));
    let (root, [first, second, key]) = (
        fixture.root(0),
        ["first", "second", "key"].map(|name| fixture.node().file(name).display().to_string()),
    );
    create_key(&key);
    let bad = root.push(&application.image("team/app"), "v1");
    fixture.run(&format!("bundle export {first} --image team/app:v1 --sign {key}"));
    recall(&fixture, &bad);
    let fix = root.push(&application.change().image("team/app"), "v1");
    recall(&fixture, &root.push_image("team/app", &(fix.replace(':', "-") + ".sig")).digest);
    fixture.run(&format!("bundle export {second} --image team/app:v1 --sign {key} --since {first} --deltas"));
    assert_eq!(fixture.json(&format!("bundle import {second} --key {key}.pub"))["tags"][0]["digest"], fix);
}
