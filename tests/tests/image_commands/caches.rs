//! Tests pull-through caches. The upstream registry is another node on this machine.

use tests::amazon::access_key;
use tests::content::{descriptor, index, json_bytes, media_type, sha256, unique_bytes};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy};
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

use crate::image_commands::{json, node, refused, run};

fn upstream(anonymous_pull: bool) -> Server {
    Server::start(ServerOptions { anonymous_pull, ..ServerOptions::default() })
}

#[test]
fn a_cache_is_added_tested_refreshed_and_removed() {
    let (upstream, node) = (upstream(true), node());
    let old = upstream.root().push_image("library/alpine", "latest");
    let added = run(&node, &["cache", "add", &upstream.url(), "--prefix", "docker.io"]);
    let pull = format!("docker pull {}/docker.io/library/alpine", node.host());
    assert!(added.contains(&pull), "{added}");
    let manifest = || node.root().get("/v2/docker.io/library/alpine/manifests/latest").send().body;
    assert_eq!(manifest(), old.manifest);

    let new = upstream.root().push_image("library/alpine", "latest");
    assert_eq!(
        manifest(),
        old.manifest,
        "the cache must use a tag for a day before it asks the upstream registry"
    );
    let image = "docker.io/library/alpine:latest";
    let refreshed = json(&node, &["cache", "refresh", image]);
    assert_eq!(refreshed["digest"], new.digest.as_str());
    assert_eq!(refreshed["previous_digest"], old.digest.as_str());
    let images = json(&node, &["image", "list", "docker.io/library/alpine"]);
    assert_eq!(images[0]["artifact_type"], serde_json::Value::Null, "{images}");
    assert_eq!(manifest(), new.manifest);
    assert!(run(&node, &["cache", "refresh", image]).contains("newest already"));

    assert!(run(&node, &["cache", "test", "docker.io"]).contains("works"));
    assert!(run(&node, &["cache", "test", image]).contains(&new.digest));
    let caches = json(&node, &["cache", "list"]);
    assert_eq!(caches["caches"][0]["upstream"], upstream.url());
    run(&node, &["cache", "remove", "docker.io"]);
    assert_eq!(json(&node, &["cache", "list"])["caches"], serde_json::json!([]));
    assert_eq!(manifest(), new.manifest, "images in a removed cache must stay");
}

#[test]
fn a_cache_can_have_its_own_time_to_live_for_tags() {
    let (upstream, node) = (upstream(true), node());
    let url = upstream.url();
    run(&node, &["cache", "add", &url, "--prefix", "hub", "--tag-ttl", "0s"]);
    run(&node, &["cache", "add", &url, "--prefix", "slow", "--tag-ttl", "2h"]);
    let manifest = |prefix: &str| node.root().get(format!("/v2/{prefix}/app/manifests/v1")).send().body;
    let old = upstream.root().push_image("app", "v1");
    assert_eq!([manifest("hub"), manifest("slow")], [old.manifest.clone(), old.manifest.clone()]);
    let new = upstream.root().push_image("app", "v1");
    assert_eq!([manifest("hub"), manifest("slow")], [new.manifest, old.manifest]);
    let caches = json(&node, &["cache", "list"]);
    assert_eq!(caches["caches"][1]["tag_ttl_seconds"], 7200);
    assert!(run(&node, &["cache", "list"]).contains("2h"));
    let said = refused(&node, &["cache", "add", &url, "--prefix", "long", "--tag-ttl", "2years"]);
    assert!(said.contains("365 days"), "{said}");
}

#[test]
fn a_user_who_may_only_pull_what_is_cached_gets_the_reason() {
    let (upstream, node) = (upstream(true), node());
    let image = upstream.root().push_image("app", "v1");
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let user = create_user(&node, DEFAULT_ACCOUNT, "puller");
    for action in ["BatchGetImage", "GetDownloadUrlForLayer"] {
        put_policy(&node, DEFAULT_ACCOUNT, "user/puller", action, &allow(&format!("ecr:{action}"), "*"));
    }
    let pull = |client: &Client| client.get("/v2/hub/app/manifests/v1").send();
    let refused = pull(&user);
    refused.assert_error(403, "DENIED");
    assert!(refused.text().contains("user/puller may not fetch the image"), "{}", refused.text());
    assert!(refused.text().contains("ecr:BatchImportUpstreamImage"), "{}", refused.text());
    assert!(node.log().contains("user/puller may not fetch the image"));
    pull(&node.root()).assert_status(200);
    for blob in [&image.config, &image.layer] {
        node.root().get(format!("/v2/hub/app/blobs/{}", sha256(blob))).send().assert_status(200);
    }
    assert_eq!(pull(&user).assert_status(200).body, image.manifest);
    assert!(user.referrers("hub/app", &image.digest).is_empty());
}

#[test]
fn the_login_of_a_cache_is_used_and_goes_with_it() {
    let (upstream, node) = (upstream(false), node());
    let image = upstream.root().push_image("team/app", "v1");
    let (password, wrong) = (node.file("upstream-password"), node.file("wrong-password"));
    std::fs::write(&password, upstream.password()).expect("a file");
    std::fs::write(&wrong, "wrong").expect("a file");
    let url = upstream.url();
    let add = |prefix: &str, file: &std::path::Path| {
        let file = file.to_str().expect("a path");
        let login = ["--upstream-user", "root", "--upstream-password-file", file];
        run(&node, &[&["cache", "add", &url, "--prefix", prefix][..], &login].concat())
    };
    add("private", &password);
    let pulled = node.root().get("/v2/private/team/app/manifests/v1").send();
    assert_eq!(pulled.body, image.manifest, "{}", pulled.text());
    add("wrong", &wrong);
    let problem = refused(&node, &["cache", "test", "wrong"]);
    assert!(problem.contains("refuses the user name or password"), "{problem}");
    let credentials = || json(&node, &["credential", "list"])["credentials"].as_array().map(Vec::len);
    assert_eq!(credentials(), Some(2));
    run(&node, &["cache", "remove", "wrong"]);
    assert_eq!(credentials(), Some(1));

    // A cache that is refused leaves no credential, and does not change an older one.
    let name = "ecr-pullthroughcache/files";
    let file = wrong.to_str().expect("a path");
    let refused_cache = ["cache", "add", "ftp://127.0.0.1", "--prefix", "files"];
    let login = ["--upstream-user", "root", "--upstream-password-file", file];
    let add_refused = || refused(&node, &[&refused_cache[..], &login].concat());
    assert!(add_refused().contains("cannot be cached"));
    assert_eq!(credentials(), Some(1));
    run(&node, &["credential", "set", name, &url, "--login", "alice", "--secret", file]);
    assert!(add_refused().contains("cannot be cached"));
    let kept = json(&node, &["credential", "list"]);
    let mut kept = kept["credentials"].as_array().into_iter().flatten();
    assert!(kept.any(|kept| kept["name"] == name && kept["user"] == "alice"), "the older credential");
}

#[test]
fn each_problem_of_a_cache_is_told_with_its_remedy() {
    let (upstream, node) = (upstream(true), node());
    let url = upstream.url();
    run(&node, &["cache", "add", &url, "--prefix", "hub"]);
    let say = |arguments: &[&str], words: &str| {
        let said = refused(&node, arguments);
        assert!(said.contains(words), "{said}");
    };
    say(&["cache", "add", &url, "--prefix", "hub"], "--prefix");
    say(&["cache", "add", &url, "--prefix", "Hub"], "not the prefix of a cache");
    say(&["cache", "add", "ftp://127.0.0.1"], "cannot be cached");
    say(&["cache", "add", &format!("{url}/path"), "--prefix", "path"], "cannot be cached");
    say(&["cache", "remove", "other"], "shoal cache list");
    say(&["cache", "test", "other/app:v1"], "shoal cache list");
    say(&["cache", "refresh", "hub/no/image:v1"], "does not have this image");
    say(&["cache", "refresh", &format!("hub/app@sha256:{}", "0".repeat(64))], "name a tag");

    // A cache can be added before its upstream registry works.
    let closed = "http://127.0.0.1:1";
    assert!(run(&node, &["cache", "add", closed, "--prefix", "closed"]).contains("When it works"));
    say(&["cache", "test", "closed"], "no server listens");
    let without_tls = url.replace("http://", "https://");
    run(&node, &["cache", "add", &without_tls, "--prefix", "without-tls"]);
    say(&["cache", "test", "without-tls"], "does not speak TLS");
    let with_tls = Server::start(ServerOptions { tls: true, ..ServerOptions::default() });
    run(&node, &["cache", "add", &with_tls.url(), "--prefix", "self-signed"]);
    say(&["cache", "test", "self-signed"], "certificate");

    let closed_in = Server::start(ServerOptions::default());
    run(&closed_in, &["cache", "add", &url, "--prefix", "private"]);
    let said = refused(&closed_in, &["cache", "test", "private"]);
    assert!(said.contains("--outgoing-networks"), "{said}");
}

#[test]
fn a_quota_that_stops_a_fetch_is_named() {
    let (upstream, node) = (upstream(true), node());
    let image = upstream.root().push_image("app", "v1");
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    run(&node, &["quota", "set", "layer-bytes", "1"]);
    let pull = |path: &str| node.root().get(format!("/v2/hub/app/{path}")).send();
    pull("manifests/v1").assert_status(200);
    let refused = pull(&format!("blobs/{}", sha256(&image.layer)));
    refused.assert_error(403, "DENIED");
    assert!(refused.text().contains("shoal quota set layer-bytes"), "{}", refused.text());

    let ecr = SigningClient::new(&access_key(&node));
    let input = serde_json::json!({"repositoryName": "hub/app", "layerDigest": sha256(&image.layer)});
    let said = ecr.call(node.host(), "GetDownloadUrlForLayer", &input).text();
    assert!(said.contains("shoal quota set layer-bytes"), "{said}");
    run(&node, &["quota", "set", "layer-bytes", "1000000"]);
    node.root().push_image("hub/app", "own");
    run(&node, &["quota", "set", "images-per-repository", "1"]);
    upstream.root().push_image("app", "v2");
    let input = serde_json::json!({"repositoryName": "hub/app", "imageIds": [{"imageTag": "v2"}]});
    let said = ecr.call(node.host(), "BatchGetImage", &input).text();
    assert!(said.contains("shoal quota set images-per-repository"), "{said}");
}

#[test]
fn a_client_can_ask_for_the_newest_image() {
    let (upstream, node) = (upstream(true), node());
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let root = node.root();
    let pull = |tag: &str, directive: &str| {
        let request = root.get(format!("/v2/hub/app/manifests/{tag}"));
        request.header("Cache-Control", directive).send()
    };
    pull("v1", "max-age=60").assert_error(404, "MANIFEST_UNKNOWN");
    pull("v2", "max-age=60").assert_error(404, "MANIFEST_UNKNOWN");
    let mut newest = upstream.root().push_image("app", "v1");
    assert_eq!(pull("v1", "max-age=60").status, 404, "a missing image is not requested again for a while");
    for directive in ["no-cache", "No-Cache", "no-store, no-cache", "max-age=0"] {
        assert_eq!(pull("v1", directive).body, newest.manifest, "{directive}");
        newest = upstream.root().push_image("app", "v1");
        assert_ne!(pull("v1", "max-age=60").body, newest.manifest);
    }
    let other = upstream.root().push_image("app", "v2");
    assert_eq!(json(&node, &["cache", "refresh", "hub/app:v2"])["digest"], other.digest.as_str());
}

/// If a tag was also pushed to this cluster, the cache keeps that image. `refresh` must report this.
#[test]
fn a_tag_that_was_pushed_here_is_not_refreshed() {
    let (upstream, node) = (upstream(true), node());
    upstream.root().push_image("app", "v1");
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let own = node.root().push_image("hub/app", "v1");
    let said = refused(&node, &["cache", "refresh", "hub/app:v1"]);
    assert!(said.contains("was pushed here"), "{said}");
    assert_eq!(node.root().get("/v2/hub/app/manifests/v1").send().body, own.manifest);
}

#[test]
fn a_copy_of_a_cached_image_has_the_platforms_and_signatures_that_nobody_pulled() {
    let (upstream, node) = (upstream(true), node());
    let there = upstream.root();
    let platforms = ["amd64", "arm64"].map(|tag| there.push_image("app", tag));
    let entries = platforms.each_ref().map(|image| descriptor(media_type::IMAGE, &image.manifest));
    let whole = json_bytes(&index(&entries));
    there.put_manifest("app", "v1", media_type::INDEX, &whole).assert_status(201);
    let signature_tag = format!("{}.sig", sha256(&whole).replace(':', "-"));
    let signature = there.push_image("app", &signature_tag);
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let get = |path: &str| node.root().get(format!("/v2/{path}")).send();
    run(&node, &["image", "copy", "hub/app:v1", "prod/app"]);
    assert_eq!(get(&format!("prod/app/manifests/{signature_tag}")).body, signature.manifest);
    for image in platforms.iter().chain([&signature]) {
        assert_eq!(get(&format!("prod/app/manifests/{}", image.digest)).body, image.manifest);
        assert_eq!(get(&format!("prod/app/blobs/{}", sha256(&image.layer))).body, image.layer);
    }
}

#[test]
fn a_cache_fetches_only_what_its_patterns_allow() {
    let (upstream, node) = (upstream(true), node());
    let url = upstream.url();
    let said = refused(&node, &["cache", "add", &url, "--prefix", "hub", "--deny", "team/app:v1"]);
    assert!(said.contains("without a tag"), "{said}");
    run(&node, &["cache", "add", &url, "--prefix", "hub", "--allow", "team/*", "--deny", "team/secret*"]);
    assert_eq!(json(&node, &["cache", "list"])["caches"][0]["deny"], serde_json::json!(["team/secret*"]));
    for (name, status) in [("team/app", 200), ("team/secrets", 404), ("other/app", 404)] {
        let image = upstream.root().push_image(name, "v1");
        node.root().push_image(name, "v1");
        let get = |path: String| node.root().get(format!("/v2/{path}")).send();
        for path in
            ["manifests/v1".to_owned(), "tags/list".to_owned(), format!("blobs/{}", sha256(&image.layer))]
        {
            get(format!("hub/{name}/{path}")).assert_status(status);
            get(format!("{name}/{path}?ns={}", upstream.host())).assert_status(status);
        }
    }
    assert!(node.root().get("/v2/hub/other/app/manifests/v1").send().text().contains("excludes"));
    assert!(refused(&node, &["cache", "refresh", "hub/other/app:v1"]).contains("excludes"));
}

#[test]
fn a_mirror_serves_own_images_only_under_its_own_names() {
    let node = node();
    let status = |node: &Server, host: &str| {
        node.root().push_image("team/app", "v1");
        node.root().get(format!("/v2/team/app/manifests/v1?ns={host}")).send().status
    };
    assert_eq!(status(&node, "vendor.example"), 200);
    assert!(run(&node, &["status"]).contains("shoal host-name set"));
    assert!(refused(&node, &["host-name", "set", "https://registry.example"]).contains("no host name"));
    run(&node, &["host-name", "set", "registry.example", "*.sites.example"]);
    let hosts = ["registry.example", "a.sites.example", "vendor.example"];
    assert_eq!(hosts.map(|host| status(&node, host)), [200, 200, 404]);
    assert!(run(&node, &["status"]).contains("*.sites.example, registry.example"));
    run(&node, &["host-name", "clear"]);
    assert_eq!(status(&node, "vendor.example"), 200);

    // Only a new cluster takes the name from its public URL.
    let public = ["--public-url", "http://registry.example"].map(str::to_owned);
    let mut older = node;
    older.options_mut().arguments.extend(public.clone());
    older.restart();
    assert_eq!(older.root().get("/v2/team/app/manifests/v1?ns=vendor.example").send().status, 200);
    let new = Server::start(ServerOptions { arguments: public.into(), ..ServerOptions::default() });
    let hosts = ["registry.example", "000000000000.dkr.ecr.local.registry.example", "vendor.example"];
    assert_eq!(hosts.map(|host| status(&new, host)), [200, 200, 404]);
}

#[test]
fn a_layer_that_is_being_fetched_has_the_location_that_ollama_needs() {
    let (upstream, node) = (upstream(true), node());
    let digest = upstream.root().push_blob("app", &unique_bytes(1 << 20));
    run(&node, &["cache", "add", &upstream.url(), "--prefix", "hub"]);
    let path = format!("/v2/hub/app/blobs/{digest}");
    assert_eq!(node.root().get(&path).send().assert_status(200).header("location"), Some(path.as_str()));
}
