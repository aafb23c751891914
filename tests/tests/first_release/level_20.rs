//! Tests the data of format level 20, which has a tag in a cool-down.

use crate::first_release::{LEVEL_20, assert_same_responses, start, unpack};

#[test]
fn its_held_tag_keeps_the_served_and_the_waiting_image() {
    let directory = unpack(LEVEL_20, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_20, &server, "responses");
    let get = |path: &str| server.root().get(path).send().json();
    let (waiting, served) = (
        &get("/api/v1/caches/show?name=cache")["waiting"][0],
        get("/api/v1/images/show?image=team/nightly:copied"),
    );
    assert_eq!((&waiting["image"], &waiting["served"]), (&"cache/nightly:latest".into(), &served["digest"]));
    assert_ne!(waiting["digest"], served["digest"]);
}
