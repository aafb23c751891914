//! Tests what clients of a cache get when its upstream registry refuses, limits or contradicts itself.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use serde_json::json;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{media_type, sha256, unique_bytes};
use tests::http::{Client, basic};
use tests::mock_server::{MockServer, ReceivedRequest, respond};
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy};
use tests::registry::Image;
use tests::upstream::MockUpstream;
use tests::wait::wait_until;

use crate::outside::Fixture;

/// Adds a cache with a login.
fn add_with_login(ground: &Fixture, prefix: &str, url: &str) {
    let password = ground.node().file("upstream-password");
    std::fs::write(&password, "secret").expect("a file");
    let password = password.to_str().expect("a path");
    let login = ["--upstream-user", "alice", "--upstream-password-file", password];
    let added = run_shoal(ground.node(), &[&["cache", "add", url, "--prefix", prefix][..], &login].concat());
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
}

/// Creates a user who may pull, but not push. Pushes look for a manifest first, so their `HEAD` always gets 404.
fn puller(ground: &Fixture) -> Client {
    let user = create_user(ground.node(), DEFAULT_ACCOUNT, "puller");
    for action in ["BatchGetImage", "GetDownloadUrlForLayer", "BatchImportUpstreamImage"] {
        let policy = allow(&format!("ecr:{action}"), "*");
        put_policy(ground.node(), DEFAULT_ACCOUNT, "user/puller", action, &policy);
    }
    user
}

/// Answers as registries do for images that they do not have or do not show. The repository's name says how.
fn refuse(asked: &ReceivedRequest, stream: &mut std::net::TcpStream) -> std::io::Result<()> {
    let host = asked.header("host").unwrap_or_default();
    let has_token = asked.header("authorization").is_some_and(|value| value.starts_with("Bearer "));
    let is_named = |name: &str| asked.target.contains(name);
    if asked.target.starts_with("/token") {
        let (status, body) = if is_named("no-token") {
            ("403 Forbidden", "")
        } else if is_named("no-server") {
            ("404 Not Found", "")
        } else {
            ("200 OK", r#"{"token":"","access_token":"x"}"#)
        };
        return respond(stream, status, &[], body.as_bytes());
    }
    if is_named("forbidden") && has_token || is_named("closed") {
        return respond(stream, "403 Forbidden", &[], b"");
    }
    let challenge = format!("Bearer realm=\"http://{host}/token\",service=\"x\"");
    respond(stream, "401 Unauthorized", &[("WWW-Authenticate", &challenge)], b"")
}

#[test]
fn a_missing_image_is_404_and_a_wrong_login_is_502() {
    let upstream = MockServer::start(refuse);
    let ground = Fixture::new(1, &[]);
    let url = format!("http://{}", upstream.host());
    ground.rule("open", &url, None);
    add_with_login(&ground, "login", &url);
    let user = puller(&ground);
    for (name, status) in [
        ("open/unauthorized", 404),
        ("open/forbidden", 404),
        ("open/closed", 404),
        ("open/no-token", 404),
        ("open/no-server", 502),
        ("login/unauthorized", 404),
        ("login/forbidden", 404),
        ("login/no-token", 502),
        ("login/no-server", 502),
    ] {
        let path = format!("/v2/{name}/manifests/v1");
        assert_eq!(user.head(&path).send().status, status, "HEAD {name}");
        let code = if status == 404 { "MANIFEST_UNKNOWN" } else { "UNAVAILABLE" };
        user.get(&path).send().assert_error(status, code);
    }
    let tested = run_shoal(ground.node(), &["cache", "test", "open/no-server:v1"]);
    let said = String::from_utf8_lossy(&tested.stderr).into_owned();
    assert!(said.contains("token server"), "{said}");
}

#[test]
fn a_forbidden_repository_does_not_pause_the_others() {
    let (image, ground) = (Image::new("app"), Fixture::new(1, &[]));
    for (prefix, has_open_base) in [("closed", false), ("open", true)] {
        let (manifest, login) = (image.manifest.clone(), basic("alice", "secret"));
        let upstream = MockServer::start(move |asked, stream| {
            if has_open_base && asked.target == "/v2/" {
                return respond(stream, "200 OK", &[], b"");
            }
            if asked.header("authorization") != Some(login.as_str()) || asked.target.contains("forbidden") {
                let challenge = [("WWW-Authenticate", "Basic realm=\"x\"")];
                return respond(stream, "401 Unauthorized", &challenge, b"");
            }
            let body: &[u8] = if asked.method == "HEAD" { &[] } else { &manifest };
            respond(stream, "200 OK", &[("Content-Type", media_type::IMAGE)], body)
        });
        add_with_login(&ground, prefix, &format!("http://{}", upstream.host()));
        let pull = |name: &str| ground.root(0).get(format!("/v2/{prefix}/{name}/manifests/v1")).send();
        let refused = pull("forbidden");
        refused.assert_error(404, "MANIFEST_UNKNOWN");
        assert!(refused.text().contains("lacks it or refuses it"), "{}", refused.text());
        assert_eq!(pull("app").assert_status(200).body, image.manifest, "{prefix}");
    }
}

/// The tag moves to a manifest whose body is not the one that the header names.
#[test]
fn a_body_that_contradicts_its_digest_is_not_stored() {
    let image = Image::new("app");
    let (manifest, digest) = (image.manifest.clone(), image.digest.clone());
    let is_honest = Arc::new(AtomicBool::new(false));
    let honest = is_honest.clone();
    let upstream = MockServer::start(move |_, stream| {
        let mut body = manifest.clone();
        if !honest.load(Ordering::Relaxed) {
            body.push(b'\n');
        }
        let headers = [("Content-Type", media_type::IMAGE), ("Docker-Content-Digest", digest.as_str())];
        respond(stream, "200 OK", &headers, &body)
    });
    let ground = Fixture::new(1, &[]);
    ground.rule("lan", &format!("http://{}", upstream.host()), None);
    let pull = || ground.root(0).get("/v2/lan/app/manifests/v1").send();
    pull().assert_error(502, "UNAVAILABLE");
    is_honest.store(true, Ordering::Relaxed);
    assert_eq!(pull().assert_status(200).body, image.manifest);
}

#[test]
fn a_rate_limit_holds_for_all_images_and_tells_clients_when_to_return() {
    let upstream = MockServer::start(|_, stream| {
        respond(stream, "429 Too Many Requests", &[("Retry-After", "Fri, 31 Dec 9999 23:59:59 GMT")], b"")
    });
    let ground = Fixture::new(1, &[]);
    ground.rule("hub", &format!("http://{}", upstream.host()), None);
    for name in ["nginx", "redis", "alpine"] {
        let answer = ground.root(0).get(format!("/v2/hub/library/{name}/manifests/latest")).send();
        answer.assert_error(429, "TOOMANYREQUESTS");
        let seconds = answer.header("retry-after").and_then(|text| text.parse::<u32>().ok());
        assert!(seconds.is_some_and(|seconds| (3000..=3600).contains(&seconds)), "{seconds:?}");
    }
    assert_eq!(upstream.requests().len(), 1, "the node must not use up more of the limit");
}

/// The upstream registry sends the second half of the layer only after the client has its response.
#[test]
fn head_with_a_range_does_not_wait_for_the_layer() {
    let layer = unique_bytes(1 << 20);
    let (go, gone) = mpsc::channel::<()>();
    let (served, gone) = (layer.clone(), Mutex::new(gone));
    let upstream = MockServer::start(move |_, stream| {
        write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", served.len())?;
        let (first, second) = served.split_at(served.len() / 2);
        stream.write_all(first)?;
        let waited = gone.lock().expect("one request").recv_timeout(Duration::from_secs(30));
        waited.map_err(std::io::Error::other)?;
        stream.write_all(second)
    });
    let ground = Fixture::new(1, &[]);
    ground.rule("lan", &format!("http://{}", upstream.host()), None);
    let (user, path) = (puller(&ground), format!("/v2/lan/app/blobs/{}", sha256(&layer)));
    let found = user.head(&path).header("Range", "bytes=0-9").send();
    assert_eq!(found.assert_status(200).header("content-length"), Some(layer.len().to_string().as_str()));
    go.send(()).expect("upstream waits");
    assert!(user.get(&path).send().assert_status(200).body == layer);
    assert_eq!(upstream.requests().len(), 1, "the layer must be fetched once");
}

/// containerd and BuildKit look for the manifest before they push it.
#[test]
fn a_push_below_the_prefix_works_whether_the_other_registry_answers_or_not() {
    let ground = Fixture::new(1, &[]);
    let upstream = MockServer::start(|_, stream| respond(stream, "404 Not Found", &[], b""));
    ground.rule("away", "http://127.0.0.1:1", None);
    // A slash at the end changes nothing.
    ground.rule("lan/", &format!("http://{}", upstream.host()), None);
    let root = ground.root(0);
    root.get("/v2/away/own/app/manifests/v1").send().assert_error(502, "UNAVAILABLE");
    for prefix in ["away", "lan"] {
        let path = format!("/v2/{prefix}/own/app/manifests/v1");
        root.head(&path).send().assert_status(404);
        let pushed = root.push_image(&format!("{prefix}/own/app"), "v1");
        let pulled = root.get(&path).send();
        assert_eq!((pulled.status, &pulled.body), (200, &pushed.manifest), "{prefix}");
        assert_eq!(pulled.header("warning"), None, "{prefix}");
        let removed = run_shoal(ground.node(), &["cache", "remove", prefix]);
        assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    }
}

#[test]
fn an_adopted_tag_asks_the_new_registry_and_keeps_its_image_if_a_layer_is_missing_there() {
    let (ground, [first, second]) = (Fixture::new(1, &[]), [(); 2].map(|()| MockUpstream::start()));
    let [old, new] = [(); 2].map(|()| Image::new("lan/app"));
    first.publish("v1", &old);
    second.publish("v1", &new);
    second.delete(&sha256(&new.layer));
    ground.run(&format!("cache add {} --prefix lan", first.url()));
    ground.run("cache refresh lan/app:v1");
    ground.run("cache remove lan");
    ground.run(&format!("cache add {} --prefix lan --adopt", second.url()));
    let pull = || ground.root(0).get("/v2/lan/app/manifests/v1").send().body;
    assert!(pull() == new.manifest);
    wait_until("the last complete image", CLUSTER_TIMEOUT, || pull() == old.manifest);
}

#[test]
fn commands_take_the_pending_image_after_a_failed_layer_and_say_if_theirs_is_stale() {
    let (ground, upstream) = (Fixture::new(1, &[]), MockUpstream::start());
    let [first, second, third] = [(); 3].map(|()| Image::new("lan/app"));
    let (refresh, copy) = ("cache refresh lan/app:v1", "image copy lan/app:v1 own/app");
    ground.run(&format!("cache add {} --prefix lan --tag-ttl 0s", upstream.url()));
    upstream.publish("v1", &first);
    ground.run(refresh);
    let fail_once = |image: &Image, commands: &[&str]| {
        let layer = sha256(&image.layer);
        upstream.publish("v1", image);
        upstream.delete(&layer);
        commands.iter().for_each(|command| ground.assert_fails(command, &format!("not its layer {layer}")));
        upstream.publish("v1", image);
    };
    fail_once(&second, &[refresh]);
    ground.assert_fails("image protect lan/app:v1", &format!("image protect lan/app@{}", second.digest));
    assert_eq!(ground.json(refresh)["previous_digest"], first.digest);
    fail_once(&third, &[refresh, copy, refresh]);
    assert_eq!(ground.json(copy), json!({"image": "own/app:v1", "digest": third.digest}));
    upstream.delete("v1");
    assert_eq!(ground.json(copy), json!({"image": "own/app:v1", "digest": third.digest, "is_stale": true}));
}

#[test]
fn a_cached_image_gets_its_layers_before_a_client_tags_it() {
    let (ground, upstream, image) = (Fixture::new(1, &[]), MockUpstream::start(), Image::new("lan/app"));
    ground.rule("lan", &upstream.url(), None);
    upstream.publish("v1", &image);
    puller(&ground).head("/v2/lan/app/manifests/v1").send().assert_status(200);
    ground.root(0).put_image("lan/app", "approved", &image.manifest);
    assert_eq!(upstream.count("GET", &sha256(&image.layer)), 1);
}

#[test]
fn a_tag_whose_layers_arrive_after_the_removal_of_its_cache_follows_upstream_when_that_is_added_again() {
    let (ground, upstream) = (Fixture::new(1, &[]), MockUpstream::start());
    let (add, root) = (format!("cache add {} --prefix lan --tag-ttl 0s", upstream.url()), ground.root(0));
    let assert_follows = || {
        let image = Image::new("lan/app");
        upstream.publish("v1", &image);
        ground.run(&add);
        assert!(root.get("/v2/lan/app/manifests/v1").send().assert_status(200).body == image.manifest);
    };
    let held = upstream.blobs.lock();
    assert_follows();
    ground.run("cache remove lan");
    drop(held);
    wait_until("the tag", CLUSTER_TIMEOUT, || root.has_manifest("lan/app", "v1"));
    assert_follows();
}
