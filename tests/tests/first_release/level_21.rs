//! Tests the data of format level 21, whose events and manifests have no routes.

use tests::content::{media_type, sha256};

use crate::first_release::{LEVEL_21, assert_same_responses, start, unpack};

#[test]
fn a_copy_moves_its_tag_and_an_earlier_copy_does_not() {
    let directory = unpack(LEVEL_21, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_21, &server, "responses");
    tests::wait_until("the new level", tests::cluster::CLUSTER_TIMEOUT, || {
        server.status()["level"].as_u64() > Some(21)
    });
    let (root, path) = (server.root(), "/v2/team/moving/manifests/latest");
    let [earlier, later] = ["1", "2"].map(|tag| root.push_image("team/moving", tag).manifest);
    let put = |manifest: &[u8], route| {
        root.put(path)
            .header("content-type", media_type::IMAGE)
            .header("shoal-route", route)
            .body(manifest.to_vec())
            .send()
    };
    put(&later, "2 2 a").assert_status(201);
    put(&earlier, "1 1 a b").assert_status(201);
    assert_eq!(sha256(&root.get(path).send().body), sha256(&later));
    assert!(put(&earlier, "soon").assert_status(400).text().contains("leave the header out"));
}
