//! Tests exports of images to another registry, over a connection that fails.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{descriptor, descriptor_of, image, json_bytes, media_type, sha256, unique_bytes};
use tests::distribution::Distribution;
use tests::mock_server::{MockServer, respond};
use tests::proxy::breaking_proxy;
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::outside::Fixture;

#[test]
fn images_go_to_another_registry_over_a_link_that_breaks_and_go_there_when_they_go_here() {
    let outside = Distribution::start(true);
    let (link, _) = breaking_proxy(outside.host(), 40 << 20);
    let ground = Fixture::new(2, &[]);
    let run = |arguments: &[&str]| {
        let done = run_shoal(ground.node(), arguments);
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).expect("text")
    };
    let before = ground.root(0).push_image("team/old", "v1");

    let secret = ground.node().file("secret");
    std::fs::write(&secret, "secret").expect("a file");
    let url = format!("http://{link}");
    let secret = secret.to_str().expect("a path");
    run(&["credential", "set", "lan", &url, "--login", "user", "--secret", secret]);
    let set = ["export", "set", "lan", &url, "--prefix", "mirror", "--credential", "lan", "--deletes"];
    run(&[&set[..], &["--repository", "team/*", "--except-tag", "*-dev"]].concat());
    run(&["export", "test", "lan"]);

    let (layer, config) = (unique_bytes(50 << 20), unique_bytes(600));
    let manifest = json_bytes(&image(&config, &[&layer]));
    let root = ground.root(1);
    for blob in [&layer, &config] {
        root.push_blob("team/app", blob);
    }
    root.put_manifest("team/app", "v1", media_type::IMAGE, &manifest).assert_status(201);
    root.put_manifest("team/app", "v1-dev", media_type::IMAGE, &manifest).assert_status(201);
    root.push_image("other", "v1");
    let there = |name: &str| {
        outside
            .client()
            .get(format!("/v2/mirror/{name}"))
            .header("accept", "*/*, application/vnd.oci.image.manifest.v1+json")
            .send()
    };
    wait_until("the image to be exported", CLUSTER_TIMEOUT, || {
        there("team/app/manifests/v1").body == manifest
    });
    assert!(there(&format!("team/app/blobs/{}", sha256(&layer))).body == layer);
    assert_eq!(there("team/app/manifests/v1-dev").status, 404);
    assert_eq!(there("other/manifests/v1").status, 404);

    assert_eq!(there("team/old/manifests/v1").status, 404, "an export must not copy older images by itself");
    run(&["job", "run", "export/000000000000/local/lan", "--wait"]);
    assert_eq!(there("team/old/manifests/v1").body, before.manifest);

    root.delete(format!("/v2/team/app/manifests/{}", sha256(&manifest))).send().assert_status(202);
    wait_until("the image to be deleted there", CLUSTER_TIMEOUT, || {
        there("team/app/manifests/v1").status == 404
    });
    assert_eq!(run(&["export", "dead", "lan"]).lines().count(), 1, "the list of failed images must be empty");
    assert!(run(&["export", "list"]).contains("nothing waits"));
}

#[test]
fn a_layer_goes_on_where_the_link_broke() {
    const SIZE: u64 = 50 << 20;
    let outside = Server::start(ServerOptions::default());
    let (link, sent) = breaking_proxy(outside.host(), 40 << 20);
    let ground = Fixture::new(1, &[]);
    let password = outside.file("password");
    let (secret, url) = (password.to_str().expect("a path"), format!("http://{link}"));
    assert!(
        run_shoal(ground.node(), &["credential", "set", "lan", &url, "--login", "root", "--secret", secret])
            .status
            .success()
    );
    let set = ["export", "set", "lan", &url, "--credential", "lan"];
    assert!(run_shoal(ground.node(), &set).status.success());

    let (layer, config) = (unique_bytes(SIZE as usize), unique_bytes(600));
    let manifest = json_bytes(&image(&config, &[&layer]));
    for blob in [&layer, &config] {
        ground.root(0).push_blob("team/app", blob);
    }
    ground.root(0).put_manifest("team/app", "v1", media_type::IMAGE, &manifest).assert_status(201);
    let there = || outside.root().get("/v2/team/app/manifests/v1").send().body;
    wait_until("the image to be exported", CLUSTER_TIMEOUT, || there() == manifest);
    // At most one part of 16 MiB is sent again.
    assert!(
        sent.load(Relaxed) < SIZE + (20 << 20),
        "the export sent the layer again from its start: {sent:?} bytes"
    );
}

/// GitHub's registry takes chunks of 4 MiB at most, Google's none at all.
#[test]
fn a_layer_is_sent_with_one_request_without_a_range() {
    let outside = MockServer::start(|asked, stream| match asked.method.as_str() {
        "POST" | "PATCH" => respond(stream, "202 Accepted", &[("Location", "/upload")], b""),
        "PUT" => respond(stream, "201 Created", &[], b""),
        _ => respond(stream, "404 Not Found", &[], b""),
    });
    let ground = Fixture::new(1, &[]);
    let url = format!("http://{}", outside.host());
    assert!(run_shoal(ground.node(), &["export", "set", "lan", &url]).status.success());
    let (root, layer, config) = (ground.root(0), unique_bytes(20 << 20), unique_bytes(600));
    for blob in [&layer, &config] {
        root.push_blob("team/app", blob);
    }
    root.put_image("team/app", "v1", &json_bytes(&image(&config, &[&layer])));
    wait_until("the image to be exported", CLUSTER_TIMEOUT, || {
        outside
            .requests()
            .iter()
            .any(|asked| asked.method == "PUT" && asked.target.ends_with("/manifests/v1"))
    });
    let asked = outside.requests();
    assert!(asked.iter().all(|asked| asked.header("content-range").is_none()));
    let sent: Vec<_> =
        asked.iter().filter(|asked| asked.method == "PATCH").map(|asked| &asked.body).collect();
    assert_eq!(sent.len(), 2, "one request for each blob");
    assert!(sent.contains(&&layer) && sent.contains(&&config));
}

#[test]
fn an_interrupted_layer_begins_again_at_a_registry_that_refuses_chunks() {
    let has_failed = AtomicBool::new(false);
    let outside = MockServer::start(move |asked, stream| match asked.method.as_str() {
        "PATCH" if asked.header("content-range").is_some() => {
            respond(stream, "405 Method Not Allowed", &[], b"")
        }
        "PATCH" if !has_failed.swap(true, Relaxed) => respond(stream, "503 Service Unavailable", &[], b""),
        "POST" | "PATCH" => respond(stream, "202 Accepted", &[("Location", "/upload")], b""),
        "PUT" => respond(stream, "201 Created", &[], b""),
        _ => respond(stream, "404 Not Found", &[], b""),
    });
    let ground = Fixture::new(1, &[]);
    let url = format!("http://{}", outside.host());
    assert!(run_shoal(ground.node(), &["export", "set", "lan", &url]).status.success());
    ground.root(0).push_image("team/app", "v1");
    wait_until("the image to be exported", CLUSTER_TIMEOUT, || {
        outside
            .requests()
            .iter()
            .any(|asked| asked.method == "PUT" && asked.target.ends_with("/manifests/v1"))
    });
    assert_eq!(outside.requests().iter().filter(|asked| asked.header("content-range").is_some()).count(), 1);
}

#[test]
fn a_layer_of_two_images_is_sent_once() {
    let stored = Mutex::new(Vec::new());
    let outside = MockServer::start(move |asked, stream| {
        // The 64 digits of a digest end the targets of both requests that name one.
        let digest = asked.target[asked.target.len().saturating_sub(64)..].to_owned();
        match asked.method.as_str() {
            "HEAD" if stored.lock().expect("no panic").contains(&digest) => {
                respond(stream, "200 OK", &[], b"")
            }
            "POST" => respond(stream, "202 Accepted", &[("Location", "/upload")], b""),
            "PATCH" => {
                // Long enough for the other image to need the layer, too.
                std::thread::sleep(Duration::from_millis(500));
                respond(stream, "202 Accepted", &[("Location", "/upload")], b"")
            }
            "PUT" => {
                stored.lock().expect("no panic").push(digest);
                respond(stream, "201 Created", &[], b"")
            }
            _ => respond(stream, "404 Not Found", &[], b""),
        }
    });
    let ground = Fixture::new(1, &[]);
    let (root, layer) = (ground.root(0), unique_bytes(1 << 20));
    root.push_blob("team/app", &layer);
    for tag in ["v1", "v2"] {
        let config = unique_bytes(600);
        root.push_blob("team/app", &config);
        root.put_image("team/app", tag, &json_bytes(&image(&config, &[&layer])));
    }
    let url = format!("http://{}", outside.host());
    assert!(run_shoal(ground.node(), &["export", "set", "lan", &url]).status.success());
    let run = run_shoal(ground.node(), &["job", "run", "export/000000000000/local/lan", "--wait"]);
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
    let asked = outside.requests();
    for tag in ["v1", "v2"] {
        assert!(asked.iter().any(|asked| asked.method == "PUT" && asked.target.ends_with(tag)), "{tag}");
    }
    assert_eq!(asked.iter().filter(|asked| asked.method == "PATCH" && asked.body == layer).count(), 1);
}

#[test]
fn signatures_go_with_the_images_that_an_export_selects() {
    // This registry has no referrers API, so clients look for signatures under tags.
    let outside = Distribution::start(false);
    let ground = Fixture::new(1, &[]);
    let (root, url) = (ground.root(0), format!("http://{}", outside.host()));
    assert!(run_shoal(ground.node(), &["export", "set", "lan", &url, "--tag", "v*"]).status.success());
    let push = |reference: Option<&str>, subject: Option<&serde_json::Value>| {
        let (config, layer) = (unique_bytes(600), unique_bytes(600));
        let mut manifest = image(&config, &[&layer]);
        if let Some(subject) = subject {
            manifest["subject"] = descriptor_of(subject);
        }
        root.push_blob("team/app", &config);
        root.push_blob("team/app", &layer);
        let (bytes, digest) = (json_bytes(&manifest), sha256(&json_bytes(&manifest)));
        root.put_image("team/app", reference.unwrap_or(&digest), &bytes);
        (manifest, digest)
    };
    let there = |reference: &str| {
        let accept = [media_type::IMAGE, media_type::INDEX].join(", ");
        outside.client().get(format!("/v2/team/app/manifests/{reference}")).header("accept", &accept).send()
    };
    let (released, digest) = push(Some("v1"), None);
    wait_until("the image to be exported", CLUSTER_TIMEOUT, || there("v1").status == 200);
    let (test_build, _) = push(Some("test"), None);
    let (_, unwanted) = push(None, Some(&test_build));
    let referrers_tag = digest.replace(':', "-");
    let signature_tag = format!("{referrers_tag}.sig");
    let signatures = [push(None, Some(&released)).1, push(None, Some(&released)).1];
    let (signature, _) = push(Some(&signature_tag), None);
    wait_until("the signatures to be exported", CLUSTER_TIMEOUT, || {
        let listed = there(&referrers_tag).text();
        signatures.iter().all(|digest| listed.contains(digest))
            && there(&signature_tag).body == json_bytes(&signature)
    });
    assert_eq!(there(&unwanted).status, 404, "a signature of an image that is not exported");
}

#[test]
fn referrers_are_listed_although_others_were_deleted_there() {
    // This registry has no referrers API, and refuses lists with missing entries.
    let outside = Distribution::start(false);
    let ground = Fixture::new(1, &[]);
    let (root, url) = (ground.root(0), format!("http://{}", outside.host()));
    assert!(run_shoal(ground.node(), &["export", "set", "lan", &url]).status.success());
    let app = root.push_image("team/app", "v1");
    let attach = || {
        let document = unique_bytes(100);
        root.push_blob("team/app", &document);
        let mut manifest = image(&document, &[&document]);
        manifest["subject"] = descriptor(media_type::IMAGE, &app.manifest);
        let manifest = json_bytes(&manifest);
        root.put_image("team/app", &sha256(&manifest), &manifest)
    };
    let list = || {
        let target = format!("/v2/team/app/manifests/{}", app.digest.replace(':', "-"));
        outside.client().get(target).header("accept", media_type::INDEX).send().text()
    };
    let deleted = attach();
    wait_until("the first referrer to be listed", CLUSTER_TIMEOUT, || {
        let exports = run_shoal(ground.node(), &["export", "list"]);
        list().contains(&deleted) && String::from_utf8_lossy(&exports.stdout).contains("nothing waits")
    });
    outside.client().delete(format!("/v2/team/app/manifests/{deleted}")).send().assert_status(202);
    let added = attach();
    wait_until("the second referrer to be listed", CLUSTER_TIMEOUT, || list().contains(&added));
    assert!(!list().contains(&deleted), "{}", list());
}

#[test]
fn an_export_keeps_signatures_that_only_the_other_registry_has() {
    let outside = Distribution::start(false);
    let ground = Fixture::new(1, &[]);
    let run = |arguments: &[&str]| {
        let done = run_shoal(ground.node(), arguments);
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).expect("text")
    };
    run(&["export", "set", "lan", &format!("http://{}", outside.host())]);
    let root = ground.root(0);
    let [config, dev, qa, prod] = [(); 4].map(|()| unique_bytes(100));
    for blob in [&config, &dev, &qa, &prod] {
        root.push_blob("team/app", blob);
        outside.push_blob("team/app", blob);
    }
    let there = |reference: &str| {
        let target = format!("/v2/team/app/manifests/{reference}");
        outside.client().get(target).header("accept", media_type::IMAGE).send().body
    };
    let signatures = |layers: &[&[u8]]| json_bytes(&image(&config, layers));
    // Returns the signatures there after an export, and whether the job named their tag as not sent.
    let export = |ours: &[&[u8]], theirs: &[&[u8]]| {
        let app = root.push_image("team/app", "v1");
        let tag = format!("{}.sig", app.digest.replace(':', "-"));
        outside.client().put_image("team/app", &tag, &signatures(theirs));
        root.put_image("team/app", &tag, &signatures(ours));
        run(&["job", "run", "export/000000000000/local/lan", "--wait"]);
        // A run for the events of the push may follow at once, so the requested run need not be the last one.
        let said = run(&["job", "logs", "export/000000000000/local/lan"]);
        assert_eq!(there("v1"), app.manifest, "the image itself must be exported");
        (there(&tag), said.contains(&tag))
    };
    assert_eq!(export(&[&dev], &[&dev, &prod]), (signatures(&[&dev, &prod]), false));
    assert_eq!(export(&[&dev, &qa], &[&dev]), (signatures(&[&dev, &qa]), false));
    assert_eq!(export(&[&dev], &[&prod]), (signatures(&[&prod]), true));
    wait_until("the conflict to be listed", CLUSTER_TIMEOUT, || {
        run(&["export", "dead", "lan"]).contains("other signatures")
    });
}

#[test]
fn older_images_that_cannot_be_exported_are_listed() {
    let outside = Distribution::start(false);
    let ground = Fixture::new(1, &[]);
    let run = |arguments: &[&str]| {
        let done = run_shoal(ground.node(), arguments);
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).expect("text")
    };
    ground.root(0).push_image("team/app", "v1");
    // An image whose name begins with the prefix may have come from there.
    run(&["export", "set", "lan", &format!("http://{}", outside.host()), "--prefix", "team"]);
    for _ in 0..2 {
        let said = run(&["job", "run", "export/000000000000/local/lan", "--wait"]);
        assert!(said.contains("1 refused"), "{said}");
        let refused = run(&["export", "dead", "lan"]);
        assert_eq!(refused.lines().count(), 2, "a title and one image: {refused}");
        assert!(refused.contains("team/app"), "{refused}");
    }
    run(&["export", "set", "lan", &format!("http://{}", outside.host()), "--prefix", "copy"]);
    tests::advice::follow_advice(ground.node(), "incomplete-export");
}
