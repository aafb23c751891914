//! Tests oras: artifacts, and artifacts that refer to other artifacts.

use serde_json::Value;
use tests::content::unique_bytes;
use tests::sandbox::Sandbox;

use crate::clients::{setup, stranger};

const ARTIFACT_TYPE: &str = "application/vnd.example.thing";
const REPORT_TYPE: &str = "application/vnd.example.report+json";

/// Pushes an artifact as `name`. Returns its bytes and the digest of its manifest.
fn push_artifact(sandbox: &Sandbox, name: &str) -> (Vec<u8>, String) {
    let bytes = unique_bytes(100_000);
    std::fs::write(sandbox.path("work/thing"), &bytes).expect("a file");
    sandbox.run(
        "oras",
        &["push", "--plain-http", "--artifact-type", ARTIFACT_TYPE, name, "thing:application/octet-stream"],
    );
    (bytes, digest_of(sandbox, name))
}

fn digest_of(sandbox: &Sandbox, name: &str) -> String {
    let descriptor = sandbox.run("oras", &["manifest", "fetch", "--plain-http", "--descriptor", name]);
    let descriptor: Value = serde_json::from_str(&descriptor).expect("JSON");
    descriptor["digest"].as_str().expect("a digest").to_owned()
}

/// Attaches a report to `name`.
fn attach_report(sandbox: &Sandbox, name: &str) {
    std::fs::write(sandbox.path("work/report.json"), "{\"findings\":[]}").expect("a file");
    sandbox.run(
        "oras",
        &["attach", "--plain-http", "--artifact-type", REPORT_TYPE, name, "report.json:application/json"],
    );
}

/// Returns the types and digests of the artifacts attached to `name`.
fn attached(sandbox: &Sandbox, name: &str) -> Vec<(String, String)> {
    let found = sandbox.run("oras", &["discover", "--plain-http", "--format", "json", name]);
    let found: Value = serde_json::from_str(&found).expect("JSON");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let referrers = found["manifests"].as_array().cloned().unwrap_or_default();
    referrers.iter().map(|referrer| (text(&referrer["artifactType"]), text(&referrer["digest"]))).collect()
}

#[test]
fn oras_pushes_an_artifact_and_pulls_it_back_unchanged() {
    let (server, sandbox) = setup();
    sandbox.log_in("oras");
    let image = sandbox.image_name("or/art:v1");
    let (bytes, digest) = push_artifact(&sandbox, &image);
    let held = server.root().get("/v2/or/art/manifests/v1").send();
    assert_eq!(held.header("docker-content-digest"), Some(digest.as_str()));
    assert_eq!(held.json()["artifactType"], ARTIFACT_TYPE);
    sandbox.run("oras", &["pull", "--plain-http", "-o", &sandbox.path_text("back"), &image]);
    assert!(
        std::fs::read(sandbox.path("back/thing")).expect("a file") == bytes,
        "the artifact changed between push and pull"
    );
    assert_eq!(sandbox.run("oras", &["repo", "ls", "--plain-http", sandbox.host()]), "or/art");

    sandbox.run("oras", &["manifest", "delete", "--plain-http", "-f", &image]);
    let said = sandbox.run_refused("oras", &["manifest", "fetch", "--plain-http", &image]);
    assert!(said.contains("not found"), "{said}");
}

#[test]
fn oras_attaches_a_report_and_discovers_it_through_the_referrers_api() {
    let (server, sandbox) = setup();
    sandbox.log_in("oras");
    let image = sandbox.image_name("or/art:v1");
    let (_, digest) = push_artifact(&sandbox, &image);
    assert_eq!(attached(&sandbox, &image), []);
    attach_report(&sandbox, &image);
    let found = attached(&sandbox, &image);
    assert_eq!(found.iter().map(|(kind, _)| kind.as_str()).collect::<Vec<_>>(), [REPORT_TYPE]);
    // If oras did not find the referrers API, it would create a tag instead.
    assert_eq!(sandbox.run("oras", &["repo", "tags", "--plain-http", &sandbox.image_name("or/art")]), "v1");
    let referrers = server.root().referrers("or/art", &digest);
    assert_eq!(referrers.len(), 1, "{referrers:?}");
    assert_eq!(referrers[0]["digest"], found[0].1.as_str());

    // Copy the artifact to another repository, with everything attached to it.
    let copy = sandbox.image_name("or/copy:v1");
    sandbox.run("oras", &["cp", "-r", "--from-plain-http", "--to-plain-http", &image, &copy]);
    assert_eq!(attached(&sandbox, &copy), found);

    let report = sandbox.image_name(&format!("or/art@{}", found[0].1));
    sandbox.run("oras", &["manifest", "delete", "--plain-http", "-f", &report]);
    assert_eq!(attached(&sandbox, &image), []);
    assert_eq!(attached(&sandbox, &copy), found);
}

#[test]
fn oras_with_a_wrong_password_is_refused() {
    let (server, _) = setup();
    let stranger = stranger(&server);
    let arguments = ["login", "--plain-http", "-u", stranger.user(), "--password-stdin", stranger.host()];
    let said = stranger.run_with_password("oras", &arguments).assert_failure().all_output().to_lowercase();
    assert!(said.contains("unauthorized") || said.contains("401"), "{said}");
    stranger.run_refused("oras", &["repo", "tags", "--plain-http", &stranger.image_name("or/art")]);
}
