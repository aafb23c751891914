//! Tests the data of format level 14: every shape of an image, and settings without the markers of level 15.

use serde_json::Value;
use tempfile::TempDir;
use tests::Server;
use tests::content::sha256;

use crate::first_release::{LEVEL_14, assert_same_responses, expected, run, start, text, unpack};

/// Without `--outgoing-networks`, the node cannot reach the port of the former upstream.
fn open(directory: &TempDir) -> Server {
    start(Some(directory.path().join("data")), &[])
}

/// Whether a stored setting now decides otherwise about a recorded request. The tests below cover these.
pub(super) fn has_changed(recorded: &Value) -> bool {
    let request = text(&recorded["request"]);
    request.contains("/kept/own-digest/") || passed_as_unsigned_json(recorded)
}

fn passed_as_unsigned_json(recorded: &Value) -> bool {
    text(&recorded["request"]).contains("/gated/unsigned/artifacts/")
        && recorded["login"] == "reader"
        && recorded["status"] == 200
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
fn a_stored_policy_moves_images_tagged_with_their_digest_to_the_trash() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    let (repository, expected) = ("kept/own-digest", expected(LEVEL_14));
    let [oldest, _, newest] = [0, 1, 2].map(|place| text(&expected["own_digest_tags"][place]));
    run(&server, &["job", "run", &format!("lifecycle/000000000000/local/{repository}"), "--wait"]);
    assert_eq!(server.root().tags(repository), [newest]);
    run(&server, &["image", "undo", &format!("{repository}:{oldest}")]);
    assert!(server.root().has_manifest(repository, oldest));
}

#[test]
fn a_stored_gate_refuses_unsigned_json() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    let settings = sha256(br#"{"replicas": 3}"#);
    for (repository, status) in [("signed", 200), ("unsigned", 403)] {
        let target = format!("/v2/gated/{repository}/artifacts/blobs/{settings}");
        server.root().get(target).send_until_available().assert_status(status);
    }
}

#[test]
fn an_image_in_the_trash_is_restored_with_its_platforms_and_signature() {
    let directory = unpack(LEVEL_14, "data");
    let server = open(&directory);
    run(&server, &["image", "undo", text(&expected(LEVEL_14)["trashed"])]);
    assert_same_responses(LEVEL_14, &server, "responses_after_undo");
}
