//! Tests that what a scan could not judge is reported: to Harbor, to other scanners and to the user.

use serde_json::{Value, json};
use tests::Server;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{self, descriptor, json_bytes, media_type, sha256};
use tests::http::basic;
use tests::mock_server::{MockServer, respond};
use tests::wait::{wait_for, wait_until};

use crate::vulndb::{log4j, push, python_package, scan_of, shoal, start_feeds, start_node};

fn manifest_of(node: &Server, repository: &str) -> Vec<u8> {
    node.root().get(format!("/v2/{repository}/manifests/v1")).send().body
}

/// Lets the node scan one of its own images as Harbor would. Returns the status and the body of the report.
fn scan_as_harbor(node: &Server, repository: &str) -> (u16, Value) {
    let registry = json!({"url": node.url(), "authorization": basic(node.user(), node.password())});
    let artifact = json!({"repository": repository, "digest": sha256(&manifest_of(node, repository))});
    let (root, request) = (node.root(), json!({"registry": registry, "artifact": artifact}).to_string());
    let started =
        root.post("/scanner/api/v1/scan").header("content-type", "application/json").body(request).send();
    let path = format!("/scanner/api/v1/scan/{}/report", started.json()["id"].as_str().expect("an id"));
    wait_for("the report", CLUSTER_TIMEOUT, || {
        let report = root.get(&path).send();
        if report.status == 302 { Err("running") } else { Ok((report.status, report.json())) }
    })
}

#[test]
fn harbor_gets_no_empty_report_for_an_image_that_was_not_compared() {
    let (feeds, node) = (start_feeds(0), start_node());
    shoal(&node, &["vulndb", "import", &feeds.url(), "--ecosystems", "Maven"]);
    push(&node, "py/app", python_package());
    let (status, report) = scan_as_harbor(&node, "py/app");
    let entry = &report["vulnerabilities"][0];
    assert_eq!((status, &entry["id"], &entry["package"]), (200, &json!("NOT-SCANNED"), &json!("PyPI")));
    let database = b"Package: bash\nStatus: install ok installed\nVersion: 5.1\n\n".to_vec();
    push(&node, "os/app", ("var/lib/dpkg/status", database));
    let (status, report) = scan_as_harbor(&node, "os/app");
    assert!(status == 500 && report.to_string().contains("no advisories"), "{report}");
}

#[test]
fn a_vex_document_that_cannot_be_read_is_named() {
    let (feeds, node) = (start_feeds(0), start_node());
    shoal(&node, &["vulndb", "import", &feeds.url(), "--ecosystems", "Maven"]);
    push(&node, "java/app", log4j());
    let (root, kind, document) = (node.root(), "application/vnd.openvex+json", b"{\n\"statements\": [],\n}");
    let manifest = json_bytes(&json!({
        "schemaVersion": 2, "mediaType": media_type::IMAGE, "artifactType": kind,
        "config": descriptor(media_type::EMPTY, b"{}"), "layers": [descriptor(kind, document)],
        "subject": descriptor(media_type::IMAGE, &manifest_of(&node, "java/app")),
    }));
    root.push_blob("java/app", b"{}");
    root.push_blob("java/app", document);
    let digest = root.put_image("java/app", &sha256(&manifest), &manifest);
    let report = shoal(&node, &["scan", "run", "java/app:v1"]);
    let line =
        format!("a VEX document is ignored: {digest}: the document is not valid JSON in line 3, column 1");
    assert!(report.contains(&line), "{report}");
    assert_eq!(scan_of(&node, "java/app")["scan"]["counts"]["CRITICAL"], 1);
}

#[test]
fn another_scanner_gets_the_images_of_an_index_whose_tag_it_selects() {
    let adapter = MockServer::start(|request, stream| match request.method.as_str() {
        "POST" => respond(stream, "202 Accepted", &[], br#"{"id": "1"}"#),
        _ => respond(stream, "200 OK", &[], br#"{"vulnerabilities": []}"#),
    });
    let (node, url) = (start_node(), format!("http://{}", adapter.host()));
    shoal(&node, &["scanner", "set", "other", &url, "--pulls-from", &node.url(), "--tag", "release"]);
    push(&node, "py/app", python_package());
    let image = manifest_of(&node, "py/app");
    let index = json_bytes(&content::index(&[descriptor(media_type::IMAGE, &image)]));
    node.root().put_manifest("py/app", "release", media_type::INDEX, &index).assert_status(201);
    let names_image = |body: &[u8]| String::from_utf8_lossy(body).contains(&sha256(&image));
    wait_until("the scanner to get the image", CLUSTER_TIMEOUT, || {
        adapter.requests().iter().any(|request| names_image(&request.body))
    });
}
