//! Tests external scanners with Harbor's pluggable scanner API: another Shoal cluster, and a scanner with failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{image, json_bytes};
use tests::mock_server::{MockServer, respond};
use tests::wait::wait_until;
use tests::{Server, ServerOptions};

use crate::scanning::image::Layer;
use crate::scanning::known::findings;
use crate::scanning::registry::{write_zips, zips};

const CONFIG: &[u8] = b"{\"architecture\":\"amd64\",\"os\":\"linux\"}";

/// Starts a node that may connect to servers on this machine.
fn node() -> Server {
    let mut options = ServerOptions::default();
    options.arguments.extend(["--outgoing-networks", "127.0.0.1"].map(str::to_owned));
    Server::start(options)
}

#[track_caller]
fn shoal(node: &Server, arguments: &[&str]) -> Value {
    let done = run_shoal(node, &[arguments, &["--output", "json"]].concat());
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    serde_json::from_slice(&done.stdout).unwrap_or_default()
}

fn push(node: &Server, tag: &str, layer: &[u8]) {
    node.root().push_layers("team/app", Some(tag), CONFIG, &[layer]);
}

fn set(node: &Server, url: &str, more: &[&str]) {
    let own = node.url();
    let set = ["scanner", "set", "other", url, "--pulls-from", &own];
    shoal(node, &[&set[..], more].concat());
}

#[test]
fn another_registry_scans_what_is_pushed_and_sees_what_a_gate_refuses() {
    let (node, other) = (node(), node());
    let folder = write_zips(&zips());
    shoal(&other, &["vulndb", "import", &folder.path().to_string_lossy()]);
    let url = format!("{}/scanner", other.url());
    let password = other.file("password");
    let secret = password.to_str().expect("a path");
    shoal(&node, &["credential", "set", "other", &other.url(), "--login", "root", "--secret", secret]);
    set(&node, &url, &["--credential", "other", "--except-tag", "*-dev"]);
    assert!(run_shoal(&node, &["scanner", "test", "other"]).status.success());
    shoal(&node, &["gate", "set", "team/*", "--severity", "low"]);

    let layer = Layer::new().python("urllib3", "1.24.1").gzip();
    push(&node, "v1", &layer);
    push(&node, "v1-dev", &Layer::new().python("idna", "2.7").gzip());
    let refused = node.root().get("/v2/team/app/manifests/v1").header("accept", "*/*").send();
    assert_eq!(
        refused.status,
        403,
        "the gate must refuse an image that this cluster has not scanned: {}",
        refused.text()
    );
    let said = || run_shoal(&node, &["scan", "show", "team/app:v1", "--by", "other", "--output", "json"]);
    wait_until("the other cluster to scan the image", CLUSTER_TIMEOUT, || said().status.success());
    let said: Value = serde_json::from_slice(&said().stdout).expect("JSON");
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let found = said["report"]["vulnerabilities"].as_array().expect("a list").iter();
    let mut found: Vec<String> =
        found.map(|one| format!("{} {}", text(&one["package"]), text(&one["id"]))).collect();
    found.sort();
    assert_eq!(found, findings(&["PyPI urllib3 1.24.1".to_owned()]));
    assert_eq!(said["report"]["scanner"]["name"], "Shoal");

    // The report is attached to the image, so that other tools find it. Further scans must not attach more reports.
    shoal(&node, &["job", "run", "scanner/000000000000/local/other", "--wait"]);
    let digest = node.root().head("/v2/team/app/manifests/v1").header("accept", "*/*").send();
    let digest = digest.header("docker-content-digest").map(str::to_owned);
    let digest = digest.unwrap_or_else(|| tests::content::sha256(&json_bytes(&image(CONFIG, &[&layer]))));
    let referrers = node.root().get(format!("/v2/team/app/referrers/{digest}")).send().json();
    let referrers = referrers["manifests"].as_array().expect("a list");
    assert_eq!(referrers.len(), 1, "{referrers:?}");
    assert_eq!(referrers[0]["artifactType"], "application/vnd.security.vulnerability.report");
    let dev = run_shoal(&node, &["scan", "show", "team/app:v1-dev", "--by", "other"]);
    assert!(!dev.status.success() && String::from_utf8_lossy(&dev.stderr).contains("has not scanned"));
}

#[test]
fn a_scanner_that_fails_with_an_image_keeps_no_other_one_waiting() {
    let looks = Arc::new(AtomicU32::new(0));
    let seen = looks.clone();
    let report = json!({ "vulnerabilities": [{ "id": "CVE-1", "package": "p", "version": "1", "severity": "High",
        "fix_version": "2", "vendor_attributes": { "more": [1] } }] });
    let adapter = MockServer::start(move |asked, stream| {
        let body = String::from_utf8_lossy(&asked.body).into_owned();
        match (asked.method.as_str(), asked.target.as_str()) {
            // The first request fails for a reason that is unrelated to the image.
            ("POST", _) if seen.fetch_add(1, Relaxed) == 0 => {
                respond(stream, "503 Service Unavailable", &[], b"")
            }
            ("POST", _) => {
                let wish: Value = serde_json::from_str(&body).unwrap_or_default();
                let bad = wish["artifact"]["digest"].as_str().is_some_and(|digest| digest.ends_with(&*odd()));
                let id = if bad { r#"{"id":"bad"}"# } else { r#"{"id":"good"}"# };
                respond(stream, "202 Accepted", &[], id.as_bytes())
            }
            (_, "/api/v1/scan/bad/report") => {
                let error = br#"{"error":{"message":"no such\u0007 distribution"}}"#;
                respond(stream, "500 Internal Server Error", &[], error)
            }
            (_, "/api/v1/scan/good/report") if seen.fetch_add(1, Relaxed) < 4 => {
                respond(stream, "302 Found", &[("Refresh-After", "1"), ("Location", "/elsewhere")], b"")
            }
            (_, "/api/v1/scan/good/report") => respond(stream, "200 OK", &[], report.to_string().as_bytes()),
            _ => respond(stream, "404 Not Found", &[], b""),
        }
    });
    let node = node();
    set(&node, &format!("http://{}", adapter.host()), &[]);
    assert!(
        !run_shoal(&node, &["scanner", "test", "other"]).status.success(),
        "the test must fail, because this scanner has no metadata endpoint"
    );
    push(&node, "bad", &odd_layer());
    push(&node, "good", &Layer::new().file("a", "good").gzip());
    let shown = || {
        let shown = run_shoal(&node, &["scan", "show", "team/app:good", "--by", "other"]);
        String::from_utf8(shown.stdout).expect("text")
    };
    wait_until("the good image to be scanned", CLUSTER_TIMEOUT, || shown().contains("CVE-1"));
    assert!(shown().contains("HIGH"), "{}", shown());
    let dead = || String::from_utf8(run_shoal(&node, &["scanner", "dead", "other"]).stdout).expect("text");
    wait_until("the bad image to be listed as failed", CLUSTER_TIMEOUT, || {
        dead().contains("no such distribution")
    });
    assert!(!adapter.requests().iter().any(|asked| asked.target == "/elsewhere"));
}

fn odd_layer() -> Vec<u8> {
    Layer::new().file("a", "odd").gzip()
}

/// Returns the end of the digest of the image with that layer.
fn odd() -> String {
    let digest = tests::content::sha256(&json_bytes(&image(CONFIG, &[&odd_layer()])));
    digest[digest.len() - 12..].to_owned()
}
