//! Tests the data of format level 19, whose records have sources and ages.

use crate::first_release::{LEVEL_19, assert_same_responses, run, start, unpack};

#[test]
fn its_images_keep_their_sources_and_return_whole_from_the_trash() {
    let directory = unpack(LEVEL_19, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_19, &server, "responses");
    let show = |image: &str| server.root().get(format!("/api/v1/images/show?image={image}")).send().json();
    let sources = ["team/base:copied", "cache/base:latest", "mirror/base:latest"];
    let expected = ["push", "cache:127.0.0.1:41189/base", "import:mirror"];
    assert_eq!(sources.map(|image| show(image)["source"].clone()), expected);

    run(&server, &["image", "undo", "team/old:v1"]);
    assert_eq!(show("team/old:v1")["has_signature"], true);
}
