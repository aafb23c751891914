//! Tests the list of a repository's images, as browsers get it.

use serde_json::json;
use tests::content;
use tests::registry::unique_repository;

use crate::console::{get, node, sign_in};

#[test]
fn the_server_searches_and_sorts_tags() {
    let repository = unique_repository("sorted");
    for tag in ["v2", "v1", "other", "v3"] {
        node().root().push_image(&repository, tag);
    }
    let cookie = sign_in(node().user(), node().password());
    let tags = |query: &str| {
        let page = get(&format!("/repositories/{repository}?{query}"), &cookie).text();
        let link = format!(r#"><a class="cut" href="/repositories/{repository}:"#);
        let rows = page.split(link.as_str()).skip(1).filter_map(|row| row.split('"').next());
        rows.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(tags(""), "v3 other v1 v2");
    assert_eq!(tags("order=name"), "other v1 v2 v3");
    assert_eq!(tags("q=v&order=name"), "v1 v2 v3");
}

#[test]
fn an_image_that_was_built_long_ago_shows_the_time_of_its_push() {
    let repository = unique_repository("old");
    let config = content::json_bytes(&json!({
        "architecture": "amd64", "os": "linux", "created": "2001-02-03T04:05:06Z", "config": {},
    }));
    let (root, layer) = (node().root(), content::unique_bytes(10));
    root.push_blob(&repository, &config);
    root.push_blob(&repository, &layer);
    root.put_image(&repository, "v1", &content::json_bytes(&content::image(&config, &[&layer])));
    let cookie = sign_in(node().user(), node().password());
    let list = get(&format!("/repositories/{repository}"), &cookie).text();
    assert!(list.contains("just now") && !list.contains("2001-02-03"), "{list}");
    let image = get(&format!("/repositories/{repository}:v1"), &cookie).text();
    assert!(image.contains("just now") && image.contains("2001-02-03T04:05:06Z"), "{image}");
}

#[test]
fn images_with_a_signature_or_an_sbom_are_marked() {
    let (root, repository) = (node().root(), unique_repository("marked"));
    root.push_blob(&repository, b"{}");
    for (tag, kind) in [
        ("a", "application/vnd.dev.sigstore.bundle.v0.3+json"),
        ("b", "application/spdx+json"),
        ("c", "text/x"),
    ] {
        let image = root.push_image(&repository, tag);
        let mut artifact = content::image(b"{}", &[]);
        artifact["artifactType"] = json!(kind);
        artifact["subject"] = content::descriptor(content::media_type::IMAGE, &image.manifest);
        let bytes = content::json_bytes(&artifact);
        root.put_image(&repository, &content::sha256(&bytes), &bytes);
    }
    let page =
        get(&format!("/repositories/{repository}?order=name"), &sign_in(node().user(), node().password()))
            .text();
    let rows = page.split(r#"name="image""#).skip(1);
    let marks: Vec<_> = rows.map(|row| (row.contains(">signed<"), row.contains(">SBOM<"))).collect();
    assert_eq!(marks, [(true, false), (false, true), (false, false)]);
    assert!(page.contains("3 images"), "{page}");
}
