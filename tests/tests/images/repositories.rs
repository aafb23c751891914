//! Tests `/api/v1/repositories`.

use serde_json::json;
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy};
use tests::registry::unique_repository;

use crate::images::{assert_refused, get, node, post, string_fields};

#[test]
fn repositories_are_listed_with_their_images_and_bytes() {
    let (root, area) = (node().root(), unique_repository("listed"));
    let image = root.push_image(&format!("{area}/a"), "v1");
    root.push_image(&format!("{area}/b"), "v1");
    let first = get(&root, &format!("/api/v1/repositories?prefix={area}/&limit=1"));
    let info = &first["repositories"][0];
    assert_eq!((&info["name"], &info["images"]), (&json!(format!("{area}/a")), &json!(1)));
    assert_eq!(info["size_bytes"], json!(image.config.len() + image.layer.len()));
    assert!(info["last_push_ms"].as_u64() >= info["created_ms"].as_u64(), "{info}");
    let next = first["next"].as_str().expect("another page");
    let second = get(&root, &format!("/api/v1/repositories?prefix={area}/&limit=1&after={next}"));
    assert_eq!(string_fields(&second["repositories"], "name"), [format!("{area}/b")]);
    assert_eq!(second["next"], json!(null));
    let part = &format!("{area}/b")[1..];
    let found = get(&root, &format!("/api/v1/repositories?contains={part}&limit=1"));
    assert_eq!(string_fields(&found["repositories"], "name"), [format!("{area}/b")]);
    let wrong = root.get(format!("/api/v1/repositories?prefix={area}/&after=x")).send();
    assert_refused(&wrong, 400, "`next` of the page before");
}

#[test]
fn a_repository_is_created_once_and_deleted_with_its_images_only_by_force() {
    let (root, name) = (node().root(), unique_repository("made"));
    let new = json!({"name": name, "tag_mutability": "immutable"});
    let made = post(&root, "/api/v1/repositories", &new);
    made.assert_status(200);
    assert_eq!((&made.json()["tag_mutability"], &made.json()["images"]), (&json!("immutable"), &json!(0)));
    assert_refused(&post(&root, "/api/v1/repositories", &new), 409, &format!("{name} exists already"));
    assert_refused(&post(&root, "/api/v1/repositories", &json!({"name": "Upper"})), 400, "repository");
    let image = root.push_image(&name, "v1");
    let delete = |query: &str| root.delete(format!("/api/v1/repositories?name={name}{query}")).send();
    assert_refused(&delete(""), 409, "force=true");
    let planned = delete("&force=true&dry_run=true");
    planned.assert_status(200);
    assert_eq!(get(&root, &format!("/api/v1/repositories?prefix={name}"))["repositories"][0]["images"], 1);
    let deleted = delete("&force=true");
    deleted.assert_status(200);
    assert_eq!(deleted.json()["freed"]["bytes"], json!(image.config.len() + image.layer.len()));
    assert_eq!(
        (&deleted.json()["images"], &planned.json()["freed"]["bytes"]),
        (&json!(1), &deleted.json()["freed"]["bytes"])
    );
    assert_refused(&delete(""), 404, "no such repository");
}

#[test]
fn an_array_is_no_document() {
    // serde reads the elements as fields in the order of their declaration.
    let (root, name) = (node().root(), unique_repository("array"));
    for (path, document) in [
        ("/api/v1/repositories", json!([null, name, null])),
        ("/api/v1/accounts", json!(["444455556666", "Array", "correct horse battery"])),
        ("/api/v1/iam", json!(["CreateUser", "array", null])),
    ] {
        assert_refused(&post(&root, path, &document), 400, "not an array");
    }
    let settings = json!({ "url": "http://127.0.0.1/", "selection": [[], [], [], []] });
    let webhook = json!({ "name": "array", "settings": settings });
    assert_refused(&post(&root, "/api/v1/webhooks", &webhook), 400, "sequence");
}

#[test]
fn each_request_needs_the_right_that_ecr_asks_for() {
    let (server, name) = (node(), unique_repository("guarded"));
    server.root().push_image(&name, "v1");
    let user = create_user(server, DEFAULT_ACCOUNT, "lister");
    let list = || user.get("/api/v1/repositories").send();
    let images = || user.get(format!("/api/v1/images?repository={name}")).send();
    assert_eq!(list().json()["repositories"], json!([]));
    images().assert_status(403);
    put_policy(server, DEFAULT_ACCOUNT, "user/lister", "list", &allow("ecr:Describe*", "*"));
    assert_ne!(list().json()["repositories"], json!([]));
    images().assert_status(200);
    for refused in [
        user.delete(format!("/api/v1/images?image={name}:v1")).send(),
        user.delete(format!("/api/v1/repositories?name={name}&force=true")).send(),
        post(&user, "/api/v1/repositories", &json!({"name": "guarded/new"})),
        post(&user, "/api/v1/images/undo", &json!({"image": format!("{name}:v1")})),
        user.get(format!("/api/v1/images/show?image={name}:v1")).send(),
    ] {
        refused.assert_status(403);
    }
}
