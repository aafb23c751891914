//! Tests the data of format level 18, whose records name no sources.

use crate::first_release::{LEVEL_18, assert_same_responses, run, start, unpack};

#[test]
fn its_cached_images_stay_with_their_cache_when_another_one_covers_them() {
    let directory = unpack(LEVEL_18, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    assert_same_responses(LEVEL_18, &server, "responses");
    assert_eq!(server.status()["level"], cluster_core::format_level::NEXT);
    let show = |image: &str| server.root().get(format!("/api/v1/images/show?image={image}")).send().json();
    let sources = ["team/app:v1", "cache/base:latest", "cache/base:pushed", "mirror/base:latest"];
    assert_eq!(sources.map(|image| show(image)["source"].clone()), ["push", "cache", "push", "import"]);

    // The node may not connect to this registry.
    let add = ["cache", "add", "http://127.0.0.1:1", "--prefix", "cache"];
    run(&server, &["cache", "remove", "cache"]);
    run(&server, &add);
    assert_eq!(show("cache/base:latest")["kept_because"][0], "no cache can fetch it again");
    let pushed_ms = show("team/app:v1")["pushed_ms"].as_u64();
    run(&server, &["image", "delete", "team/app:v1", "--yes"]);
    run(&server, &["image", "undo", "team/app:v1"]);
    assert_eq!(show("team/app:v1")["pushed_ms"], pushed_ms.expect("a time"));
    assert_eq!(show("team/app:v1")["has_signature"], true);
}
