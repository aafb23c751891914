//! Tests `shoal usage` and quotas on stored bytes.

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::run_shoal;
use tests::content::{sha256, unique_bytes};
use tests::registry::Image;
use tests::signing_client::{SigningClient, error_type};
use tests::{Server, ServerOptions};

fn size(image: &Image) -> u64 {
    (image.layer.len() + image.config.len()) as u64
}

fn done(node: &Server, arguments: &[&str]) -> String {
    let done = run_shoal(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).into_owned()
}

#[test]
fn usage_is_what_clients_got_and_what_images_need() {
    let mut node = Server::start(ServerOptions::default());
    let root = node.root();
    let (kept, deleted) = (root.push_image("team/app", "v1"), root.push_image("team/app", "v2"));
    // A repository without images needs no storage, although its layers are deleted only a day later.
    root.delete(format!("/v2/team/app/manifests/{}", deleted.digest)).send().assert_status(202);
    root.get("/v2/team/app/manifests/v1").send().assert_status(200);
    root.get(format!("/v2/team/app/blobs/{}", sha256(&kept.layer))).send().assert_status(200);
    root.get("/v2/team/none/manifests/v1").send().assert_status(404);
    // A node reports its last transfers when it stops.
    node.stop();
    node.restart();

    let lines: Value = serde_json::from_str(&done(&node, &["usage", "--output", "json"])).expect("JSON");
    let [line] = lines.as_array().expect("lines").as_slice() else { panic!("{lines}") };
    assert_eq!((&line["of"], &line["pulls"]), (&"000000000000/local/team/app".into(), &1.into()));
    assert_eq!(line["byte_days"], size(&kept), "{line}");
    let given = line["near_bytes"].as_u64().expect("a number");
    let least = (kept.manifest.len() + kept.layer.len()) as u64;
    assert!((least..least + 1000).contains(&given) && line["outside_bytes"] == 0, "{line}");

    let prices = node.file("prices");
    std::fs::write(&prices, r#"{"currency": "EUR", "million_requests": 1000000}"#).expect("a file");
    let prices = prices.to_str().expect("a path");
    let csv = done(&node, &["usage", "--by", "account", "--csv", "--prices", prices]);
    let amount = format!(",{}.0000", line["requests"]);
    assert!(
        csv.lines().nth(1).is_some_and(|line| line.starts_with("000000000000,") && line.ends_with(&amount)),
        "{csv}"
    );
    let days = done(&node, &["usage", "--by", "day"]);
    assert!(days.contains("without duplicate layers") && days.lines().count() >= 30, "{days}");
    let wrong = run_shoal(&node, &["usage", "--from", "2999-01-01"]);
    assert!(!wrong.status.success());
}

#[test]
fn quotas_of_bytes_refuse_what_would_be_too_much_and_keep_what_is_there() {
    let node = Server::start(ServerOptions::default());
    let root = node.root();
    let first = root.push_image("team/app", "v1");
    let most = (size(&first) + 10).to_string();
    done(&node, &["quota", "set", "bytes-per-repository", &most, "--repository", "team/app"]);
    let (other, config) = (unique_bytes(11), first.config.clone());
    root.push_blob("team/app", &other);
    let image = tests::content::json_bytes(&tests::content::image(&config, &[&other]));
    let put = || root.put_manifest("team/app", "v2", tests::content::media_type::IMAGE, &image);
    let refused = put();
    refused.assert_error(403, "DENIED");
    assert!(refused.text().contains("bytes-per-repository"), "{}", refused.text());
    // After an image was deleted, its space can be used immediately.
    root.delete(format!("/v2/team/app/manifests/{}", first.digest)).send().assert_status(202);
    put().assert_status(201);
    // A quota below the current size: existing images stay, but no layer can be pushed.
    done(&node, &["quota", "set", "bytes", "1"]);
    root.get("/v2/team/app/manifests/v2").send().assert_status(200);
    root.post("/v2/team/app/blobs/uploads/").send().assert_error(403, "DENIED");
    root.put_manifest("team/app", "v3", tests::content::media_type::IMAGE, &image).assert_status(201);
    root.post("/v2/team/new/blobs/uploads/").send().assert_error(403, "DENIED");
    let (signed, input) = (SigningClient::new(&access_key(&node)), json!({ "repositoryName": "team/app" }));
    let refused = signed.call(node.host(), "InitiateLayerUpload", &input);
    assert_eq!(error_type(&refused), "400 InvalidParameterException");
    assert!(refused.text().contains("shoal quota set bytes LIMIT"), "{}", refused.text());
    let listed = done(&node, &["quota", "list", "--repository", "team/app"]);
    assert!(listed.contains("2.0 KiB") && !listed.contains("pull-through"), "{listed}");
}
