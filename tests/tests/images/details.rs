//! Tests `GET /api/v1/images/show`.

use serde_json::json;
use tests::content::{json_bytes, sha256};
use tests::registry::unique_repository;

use crate::images::{assert_refused, attach, get, node, push_for, push_index, string_fields};

#[test]
fn an_image_is_shown_with_its_layers_and_how_it_runs() {
    let (root, repository) = (node().root(), unique_repository("shown"));
    let manifest = push_for(&root, &repository, "arm64", 3000);
    let digest = sha256(&json_bytes(&manifest));
    let artifact = attach(&root, &repository, &digest);
    let shown = get(&root, &format!("/api/v1/images/show?image={repository}@{digest}"));
    assert_eq!((&shown["repository"], &shown["platforms"]), (&json!(repository), &json!(["linux/arm64"])));
    let layer = &shown["layers"][0];
    assert_eq!((&layer["size_bytes"], &layer["created_by"]), (&json!(3000), &json!("COPY . /app")));
    let configuration = &shown["configuration"];
    assert_eq!(configuration["entrypoint"], json!(["/app/server"]));
    assert_eq!((&configuration["user"], &configuration["ports"]), (&json!("1000"), &json!(["8080/tcp"])));
    assert_eq!(shown["attached"], json!([{"digest": artifact, "artifact_type": "application/spdx+json"}]));
}

#[test]
fn an_index_is_shown_with_its_images_and_they_with_it() {
    let (root, repository) = (node().root(), unique_repository("shown"));
    let (index, images) = push_index(&root, &repository, "v1");
    let shown = get(&root, &format!("/api/v1/images/show?image={repository}:v1"));
    assert_eq!(shown["digest"], json!(index));
    assert_eq!(string_fields(&shown["images"], "platform"), ["linux/amd64", "linux/arm64"]);
    assert_eq!(string_fields(&shown["images"], "digest"), images);
    assert_eq!((&shown["layers"], &shown["configuration"]), (&json!([]), &json!(null)));
    let image = get(&root, &format!("/api/v1/images/show?image={repository}@{}", images[0]));
    assert_eq!(image["indexes"], json!([index]));
}

#[test]
fn a_name_that_is_no_image_is_refused() {
    let (root, repository) = (node().root(), unique_repository("shown"));
    root.push_image(&repository, "v1");
    let show = |image: &str| root.get(format!("/api/v1/images/show?image={image}")).send();
    assert_refused(&show(&format!("{repository}:v2")), 404, "no such image");
    assert_refused(&show(&repository), 400, "Add :TAG or @DIGEST");
    assert_refused(&show(&format!("{repository}@sha256:1")), 400, "lower-case hex");
}
