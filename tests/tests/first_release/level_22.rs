//! Tests the data of format level 22, whose gates and immutable tags hold in one region.

use crate::first_release::{LEVEL_22, assert_same_responses, start, unpack};

#[test]
fn a_stored_gate_stays_in_its_region_and_tags_stay_immutable() {
    let directory = unpack(LEVEL_22, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_22, &server, "responses");
    let (here, there) =
        (server.root(), server.root().with_host_header("000000000000.dkr.ecr.eu-west-1.registry.example"));
    let pull = |client: &tests::http::Client| {
        client.push_image("prod/app", "v1");
        client.get("/v2/prod/app/manifests/v1").send().status
    };
    assert_eq!([pull(&here), pull(&there)], [403, 200]);
    let other = here.push_image("team/released", "v2").manifest;
    let put =
        here.put("/v2/team/released/manifests/v1").header("content-type", tests::content::media_type::IMAGE);
    put.body(other).send().assert_status(400);
}
