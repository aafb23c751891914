//! Tests that an image arrives with everything that belongs to it when it is copied, moved, or carried in a bundle.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{descriptor, descriptor_of, image, index, json_bytes, media_type, sha256, unique_bytes};
use tests::distribution::Distribution;
use tests::http::Client;
use tests::server::shoal_binary;
use tests::wait::wait_until;

use crate::image_commands::{json, node, refused, run};

fn digest_of(manifest: &Value) -> String {
    sha256(&json_bytes(manifest))
}

/// Pushes a new manifest to `team/app` by its digest. With a subject, it is attached to that manifest.
fn push(root: &Client, subject: Option<&Value>) -> Value {
    let (config, layer) = (b"{}".as_slice(), unique_bytes(100));
    root.push_blob("team/app", config);
    root.push_blob("team/app", &layer);
    let mut manifest = image(config, &[&layer]);
    if let Some(subject) = subject {
        manifest["subject"] = descriptor_of(subject);
    }
    root.put_image("team/app", &digest_of(&manifest), &json_bytes(&manifest));
    manifest
}

#[test]
fn an_image_is_copied_and_moved_with_its_signatures() {
    let node = node();
    let root = node.root();
    let platform = push(&root, None);
    let provenance = push(&root, Some(&platform));
    let countersignature = push(&root, Some(&provenance));
    let cached = unique_bytes(100);
    root.push_blob("team/app", &cached);
    let whole = index(&[descriptor_of(&platform), descriptor(media_type::LAYER, &cached)]);
    root.put_manifest("team/app", "v1", media_type::INDEX, &json_bytes(&whole)).assert_status(201);
    let sbom = push(&root, Some(&whole));
    let signature = push(&root, None);
    let signature_tag = format!("{}.sig", digest_of(&whole).replace(':', "-"));
    root.put_image("team/app", &signature_tag, &json_bytes(&signature));

    run(&node, &["image", "copy", "team/app:v1", "prod/app"]);
    for manifest in [&platform, &provenance, &countersignature, &whole, &sbom, &signature] {
        let there = root.get(format!("/v2/prod/app/manifests/{}", digest_of(manifest))).send();
        assert_eq!(there.assert_status(200).body, json_bytes(manifest));
    }
    root.get(format!("/v2/prod/app/blobs/{}", sha256(&cached))).send().assert_status(200);
    assert_eq!(root.tags("prod/app"), [signature_tag.as_str(), "v1"]);
    assert_eq!(root.referrers("prod/app", &digest_of(&whole))[0]["digest"], digest_of(&sbom));

    // A copy must not replace signatures that the target repository has got since.
    run(&node, &["image", "copy", &format!("team/app@{}", digest_of(&platform)), "prod/app:other"]);
    let other = root.get("/v2/prod/app/manifests/other").send().body;
    root.put_image("prod/app", &signature_tag, &other);
    let reason = refused(&node, &["image", "copy", "team/app:v1", "prod/app"]);
    assert!(reason.contains(&signature_tag) && reason.contains("delete that tag"), "{reason}");

    run(&node, &["image", "move", "team/app:v1", "archive/app"]);
    root.get(format!("/v2/archive/app/manifests/{}", digest_of(&provenance))).send().assert_status(200);
    for manifest in [&platform, &provenance, &countersignature, &whole, &sbom, &signature] {
        root.get(format!("/v2/team/app/manifests/{}", digest_of(manifest))).send().assert_status(404);
    }
    run(&node, &["image", "undo", &format!("team/app@{}", digest_of(&whole))]);
    assert_eq!(root.tags("team/app"), [signature_tag.as_str(), "v1"]);
}

#[test]
fn a_move_ends_although_its_client_is_gone() {
    let node = node();
    let root = node.root();
    let images: Vec<Value> = (0..200).map(|_| push(&root, None)).collect();
    let whole = index(&images.iter().map(descriptor_of).collect::<Vec<_>>());
    root.put_manifest("team/app", "v1", media_type::INDEX, &json_bytes(&whole)).assert_status(201);
    let wanted = json!({"from": "team/app:v1", "to": "prod/app", "removes": true}).to_string();
    let request = root.post("/api/v1/copies").header("content-type", "application/json").body(wanted).bytes();
    let mut client = TcpStream::connect(root.host()).expect("a connection");
    client.write_all(&request).expect("sent");
    let is_gone = |digest: String| root.get(format!("/v2/team/app/manifests/{digest}")).send().status == 404;
    wait_until("the deletion to begin", CLUSTER_TIMEOUT, || is_gone(digest_of(&whole)));
    drop(client);
    wait_until("the deletion to end", CLUSTER_TIMEOUT, || images.iter().map(digest_of).all(is_gone));
}

#[test]
fn a_repeated_move_has_the_result_of_the_first() {
    let node = node();
    let app = node.root().push_image("team/app", "v1");
    let by_digest = format!("team/app@{}", app.digest);
    for source in ["team/app:v1", "team/app:v1", &by_digest] {
        let said = run(&node, &["image", "move", source, "prod/app:v1"]);
        assert!(said.contains(&app.digest), "{source}: {said}");
    }
    node.root().push_image("prod/app", "v1");
    for source in ["team/app:v1", "team/app:v2", &by_digest] {
        let reason = refused(&node, &["image", "move", source, "prod/app:v1"]);
        assert!(reason.contains("no such image"), "{source}: {reason}");
    }
}

#[test]
fn lists_of_signatures_are_joined() {
    let (node, other) = (node(), node());
    let root = node.root();
    let app = root.push_image("team/app", "v1");
    let tag = format!("{}.sig", app.digest.replace(':', "-"));
    let (config, payload) = (b"{}".as_slice(), unique_bytes(100));
    // Two keys sign the same payload.
    let sign = |client: &Client, repository: &str, signatures: &[&str]| {
        client.push_blob(repository, config);
        client.push_blob(repository, &payload);
        let layer = |signature: &&str| {
            let mut layer = descriptor("application/vnd.dev.cosign.simplesigning.v1+json", &payload);
            layer["annotations"] = json!({"dev.cosignproject.cosign/signature": signature});
            layer
        };
        let mut manifest = image(config, &[]);
        manifest["layers"] = signatures.iter().map(layer).collect();
        client.put_image(repository, &tag, &json_bytes(&manifest));
    };
    let signatures = |client: &Client, repository: &str| -> Vec<String> {
        let manifest =
            client.get(format!("/v2/{repository}/manifests/{tag}")).send().assert_status(200).json();
        let config = manifest["config"]["digest"].as_str().expect("a digest");
        let config = client.get(format!("/v2/{repository}/blobs/{config}")).send().assert_status(200).json();
        assert_eq!(config["rootfs"]["diff_ids"], json!([sha256(&payload), sha256(&payload)]));
        let layers = manifest["layers"].as_array().expect("layers").iter();
        let signature =
            |layer: &Value| layer["annotations"]["dev.cosignproject.cosign/signature"].to_string();
        layers.map(signature).collect()
    };
    sign(&root, "team/app", &["dev"]);
    sign(&root, "prod/app", &["prod"]);
    run(&node, &["image", "copy", "team/app:v1", "prod/app"]);
    assert_eq!(signatures(&root, "prod/app"), ["\"prod\"", "\"dev\""]);
    // The list itself is copied when a replication follows its push.
    run(&node, &["image", "copy", &format!("team/app:{tag}"), "prod/app"]);
    assert_eq!(signatures(&root, "prod/app").len(), 2, "a shorter list must not replace a longer one");

    sign(&other.root(), "team/app", &["qa"]);
    let file = node.file("bundle");
    let file = file.to_str().expect("a path");
    run(&node, &["bundle", "export", file, "--image", "team/app:v1"]);
    run(&other, &["bundle", "import", file, "--insecure-unsigned"]);
    assert_eq!(signatures(&other.root(), "team/app"), ["\"qa\"", "\"dev\""]);
}

#[test]
fn signatures_that_arrive_during_a_copy_keep_their_tag() {
    let node = node();
    let root = node.root();
    let app = root.push_image("team/app", "v1");
    let tag = format!("{}.sig", app.digest.replace(':', "-"));
    // The copy compares the tags first, and moves them after it has linked all layers, in several steps.
    let mut layers: Vec<Vec<u8>> = (0..200).map(|_| unique_bytes(10)).collect();
    layers.sort_by_cached_key(|layer| sha256(layer));
    let layers: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    let (config, newer) = (b"{}".as_slice(), unique_bytes(10));
    for blob in layers.iter().chain([&config]) {
        root.push_blob("team/app", blob);
    }
    root.put_image("team/app", &tag, &json_bytes(&image(config, &layers)));
    root.push_blob("prod/app", config);
    root.push_blob("prod/app", &newer);
    let signatures = json_bytes(&image(config, &[layers[0], &newer]));
    std::thread::scope(|scope| {
        scope.spawn(|| run_shoal(&node, &["image", "copy", "team/app:v1", "prod/app"]));
        // Refused until the copy has linked the first layer.
        let push = |_| root.put_manifest("prod/app", &tag, media_type::IMAGE, &signatures).status == 201;
        assert!((0..10_000).any(push), "the copy has not begun");
    });
    assert_eq!(root.get(format!("/v2/prod/app/manifests/{tag}")).send().body, signatures);
}

#[test]
#[ignore = "needs distribution: tests/run"]
fn an_import_lists_referrers_if_the_registry_does_not() {
    let (node, outside) = (node(), Distribution::start(false));
    let root = node.root();
    let app = push(&root, None);
    let referrers = [(); 2].map(|()| digest_of(&push(&root, Some(&app))));
    let (file, url) = (node.file("bundle"), format!("http://{}", outside.host()));
    let file = file.to_str().expect("a path");
    run(&node, &["bundle", "export", file, "--image", &format!("team/app@{}", digest_of(&app))]);
    let mut import = Command::new(shoal_binary());
    import.args(["bundle", "import", file, "--insecure-unsigned", "--url", &url, "--password-file"]);
    let done = import.arg(node.file("password")).output().expect("it ends");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let list = format!("/v2/team/app/manifests/{}", digest_of(&app).replace(':', "-"));
    let list = outside.client().get(list).header("accept", media_type::INDEX).send().text();
    assert!(referrers.iter().all(|digest| list.contains(digest)), "{list}");
}

#[test]
fn a_late_layer_belongs_to_all_of_many_manifests() {
    let node = node();
    let (root, layer) = (node.root(), unique_bytes(100));
    let mut digests: Vec<String> = (0..66)
        .map(|number| {
            let mut cache = index(&[descriptor(media_type::LAYER, &layer)]);
            cache["annotations"] = json!({ "number": number.to_string() });
            let digest = digest_of(&cache);
            root.put_manifest("team/cache", &digest, media_type::INDEX, &json_bytes(&cache))
                .assert_status(201);
            digest
        })
        .collect();
    digests.sort();
    root.push_blob("team/cache", &layer);
    let last = digests.pop().expect("a digest");
    for digest in digests {
        root.delete(format!("/v2/team/cache/manifests/{digest}")).send().assert_status(202);
    }
    let layer = format!("blobs/{}", sha256(&layer));
    root.delete(format!("/v2/team/cache/{layer}")).send().assert_error(405, "UNSUPPORTED");
    run(&node, &["image", "copy", &format!("team/cache@{last}"), "prod/cache:main"]);
    root.get(format!("/v2/prod/cache/{layer}")).send().assert_status(200);
}

#[test]
fn an_index_that_lacks_an_entry_is_neither_copied_nor_bundled_quietly() {
    let node = node();
    let layer = unique_bytes(100);
    let cache = json_bytes(&index(&[descriptor(media_type::LAYER, &layer)]));
    node.root().put_manifest("team/cache", "main", media_type::INDEX, &cache).assert_status(201);
    let file = node.file("bundle");
    let copy = ["image", "copy", "team/cache:main", "prod/cache"];
    let export = ["bundle", "export", file.to_str().expect("a path"), "--image", "team/cache:main"];
    for command in [&copy[..], &export] {
        let said = refused(&node, command);
        assert!(said.contains(&sha256(&layer)), "{said}");
    }
    node.root().get("/v2/prod/cache/manifests/main").send().assert_status(404);
    node.root().push_blob("team/cache", &layer);
    for command in [&copy[..], &export] {
        run(&node, command);
    }
}

#[test]
fn a_bundle_of_a_build_cache_contains_its_layers() {
    let (here, there) = (node(), node());
    let layers: Vec<Vec<u8>> = (0..3).map(|_| unique_bytes(100)).collect();
    let entries: Vec<Value> = layers.iter().map(|layer| descriptor(media_type::LAYER, layer)).collect();
    for layer in &layers {
        here.root().push_blob("team/cache", layer);
    }
    let cache = json_bytes(&index(&entries));
    here.root().put_manifest("team/cache", "main", media_type::INDEX, &cache).assert_status(201);

    let file = here.file("bundle");
    let file = file.to_str().expect("a path");
    run(&here, &["bundle", "export", file, "--image", "team/cache:main"]);
    run(&there, &["bundle", "import", file, "--insecure-unsigned"]);
    assert_eq!(there.root().get("/v2/team/cache/manifests/main").send().body, cache);
    for layer in &layers {
        let blob = there.root().get(format!("/v2/team/cache/blobs/{}", sha256(layer))).send();
        assert_eq!(&blob.assert_status(200).body, layer);
    }
}

#[test]
fn a_repository_is_moved_and_bundled_with_the_ages_of_its_images() {
    let (here, there) = (node(), node());
    let root = here.root();
    let platforms = root.push_platforms("team/app", "v1");
    let image = root.push_image("team/app", "v2");
    root.push(&image, "latest");
    let untagged = push(&root, None);
    let signature = push(&root, Some(&untagged));
    let pushed_ms = json(&here, &["image", "show", "team/app:v1"])["pushed_ms"].clone();

    let said = refused(&here, &["image", "move", "team/app", "prod/app:v1"]);
    assert!(said.contains("without a tag"), "{said}");
    root.push_image("other/app", "latest");
    let said = refused(&here, &["image", "move", "team/app", "other/app"]);
    assert!(said.contains("other/app:latest is another image"), "{said}");
    run(&here, &["image", "move", "team/app", "prod/app"]);
    assert_eq!(root.tags("prod/app"), ["latest", "v1", "v2"]);
    for digest in platforms.into_iter().chain([image.digest, digest_of(&untagged), digest_of(&signature)]) {
        assert!(root.has_manifest("prod/app", &digest) && !root.has_manifest("team/app", &digest));
    }

    let file = here.file("bundle");
    let file = file.to_str().expect("a path");
    run(&here, &["bundle", "export", file, "--image", "prod/app:v1"]);
    run(&there, &["bundle", "import", file, "--insecure-unsigned"]);
    for node in [&here, &there] {
        assert_eq!(json(node, &["image", "show", "prod/app:v1"])["first_pushed_ms"], pushed_ms);
    }
}

#[test]
fn a_copy_adds_a_signature_under_an_immutable_tag_and_a_client_does_not() {
    let (node, signatures) = (node(), [(); 3].map(|()| unique_bytes(10)));
    let (root, signatures) = (node.root(), signatures.each_ref().map(Vec::as_slice));
    run(&node, &["repo", "create", "prod/app", "--immutable-tags"]);
    let tag = format!("{}.sig", root.push_image("team/app", "1").digest.replace(':', "-"));
    for (count, release) in [(1, "prod/app:1-rc"), (2, "prod/app:1")] {
        let list = root.push_layers("team/app", Some(&tag), b"{}", &signatures[..count]);
        run(&node, &["image", "copy", "team/app:1", release]);
        assert_eq!(root.get(format!("/v2/prod/app/manifests/{tag}")).send().json(), list);
    }
    let longer = json_bytes(&root.push_layers("prod/app", None, b"{}", &signatures));
    root.put_manifest("prod/app", &tag, media_type::IMAGE, &longer).assert_error(400, "TAG_INVALID");
}
