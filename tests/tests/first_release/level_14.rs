//! Tests the data of format level 14: every shape of an image, and settings without the markers of level 15.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use tests::advice::{run_advice, wait_for_problem, wait_for_solution};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::sha256;
use tests::{Server, wait_until};

use crate::first_release::{LEVEL_14, assert_same_responses, expected, run, start, text, unpack};

/// Starts a node with the data, and waits until it can write markers. Without `--outgoing-networks` it cannot reach
/// the port of the former upstream.
fn open(directory: &TempDir) -> Server {
    let server = start(Some(directory.path().join("data")), &[]);
    wait_until("a level after 14", CLUSTER_TIMEOUT, || {
        server.root().try_status().is_ok_and(|status| status["level"].as_u64() > Some(14))
    });
    server
}

/// Runs a `shoal` command, and returns its result.
fn result_of(server: &Server, arguments: &[&str]) -> Value {
    let output = run_shoal(server, &[arguments, &["-o", "json"]].concat());
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))
}

#[test]
fn every_shape_is_served_and_refused_as_before() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    // Garbage collection must delete nothing that is needed.
    run(&server, &["job", "run", "collection", "--wait"]);
    // `responses_for_text_sboms` is left out: level 14 refused attached SBOMs in text and XML, which are now exempt.
    assert_same_responses(LEVEL_14, &server, "responses");
}

#[test]
fn a_stored_policy_spares_images_tagged_with_their_digest_until_it_is_set_again() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    let repository = "kept/own-digest";
    let job = format!("lifecycle/000000000000/local/{repository}");
    assert_eq!(result_of(&server, &["lifecycle", "preview", repository])["expire"], 0);
    run(&server, &["job", "run", &job, "--wait"]);
    assert_eq!(server.root().tags(repository).len(), 3);

    run(&server, &["lifecycle", "set", repository, "--keep-last", "1", "--yes"]);
    run(&server, &["lifecycle", "run", repository, "--yes"]);
    let expected = expected(LEVEL_14);
    let newest = text(&expected["own_digest_tags"][2]);
    assert_eq!(server.root().tags(repository), [newest]);
}

#[test]
fn a_stored_gate_passes_unsigned_json_until_it_is_set_again() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    let assert_blob = |repository: &str, content: &str, status: u16| {
        let target = format!("/v2/gated/{repository}/blobs/{}", sha256(content.as_bytes()));
        server.root().get(target).send_until_available().assert_status(status);
    };
    let (settings, sbom) = (r#"{"replicas": 3}"#, r#"{"spdxVersion": "SPDX-2.3"}"#);
    let found = wait_for_problem(&server, "gate-passes-unsigned-json").to_string();
    assert!(found.contains("gated/*"), "the gate is not named: {found}");
    assert_blob("unsigned/artifacts", settings, 200);

    assert!(run_advice(&server, "gate-passes-unsigned-json", &[]).contains("gated/*"));
    let key = directory.path().join("release.pub");
    fs::write(&key, text(&expected(LEVEL_14)["key"])).expect("a file");
    run(&server, &["gate", "set", "gated/*", "--key", &key.display().to_string()]);
    wait_for_solution(&server, "gate-passes-unsigned-json");
    assert_blob("unsigned/artifacts", settings, 403);
    assert_blob("signed/artifacts", settings, 200);
    assert_blob("unsigned/attached", sbom, 200);
}

#[test]
fn an_image_in_the_trash_is_restored_with_its_platforms_and_signature() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    run(&server, &["image", "undo", text(&expected(LEVEL_14)["trashed"])]);
    assert_same_responses(LEVEL_14, &server, "responses_after_undo");
}
