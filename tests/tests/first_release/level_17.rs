//! Tests the data of format level 17: cached and pushed images in a cluster with a bucket.

use tests::cluster::CLUSTER_TIMEOUT;
use tests::wait_until;

use crate::first_release::{LEVEL_17, assert_same_responses, run, start, unpack};

#[test]
fn its_images_can_be_held_and_recalled() {
    let directory = unpack(LEVEL_17, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_17, &server, "responses");
    wait_until("the new level", CLUSTER_TIMEOUT, || server.status()["level"].as_u64() > Some(17));
    assert_eq!(server.status()["bucket"]["url"], "s3://images/home");
    run(&server, &["cache", "update", "cache", "--cool-down", "3d"]);
    run(&server, &["recall", "add", "team/app:v1", "--reason", "test", "--yes"]);
    server.root().get("/v2/team/app/manifests/v1").send().assert_status(403);
    server.root().get("/v2/cache/base/manifests/latest").send().assert_status(200);
}
