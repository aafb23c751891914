//! Tests `_catalog`.

use crate::oci::{anonymous, root, server};
use serde_json::json;
use tests::content::{descriptor, json_bytes, media_type, unique_bytes};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user};
use tests::registry::unique_repository;

fn list_all(size: usize) -> Vec<String> {
    list_as(&root(), size)
}

fn list_as(client: &Client, size: usize) -> Vec<String> {
    let mut found = Vec::new();
    let mut target = Some(format!("/v2/_catalog?n={size}"));
    while let Some(page) = target {
        let answer = client.get(page).send();
        answer.assert_status(200);
        assert_eq!(answer.header("content-type"), Some("application/json"));
        let names = answer.strings("repositories");
        assert!(names.len() <= size);
        found.extend(names);
        target = answer.next_page();
    }
    found
}

#[test]
fn repositories_are_listed_in_order_over_pages() {
    let names: Vec<String> = (0..5).map(|_| unique_repository("catalog")).collect();
    for name in &names {
        root().push_image(name, "v1");
    }
    for size in [2, 3, 1000] {
        let found = list_all(size);
        assert!(names.iter().all(|name| found.contains(name)), "{found:?}");
        assert!(found.is_sorted(), "{found:?}");
        let mut unique = found.clone();
        unique.dedup();
        assert_eq!(unique.len(), found.len(), "repositories are listed twice: {found:?}");
    }
}

#[test]
fn a_repository_whose_push_never_finished_is_not_listed() {
    let repository = unique_repository("catalog");
    let location = root().start_upload(&repository);
    root().patch(&location).body(unique_bytes(10)).send().assert_status(202);
    let missing = json!({
        "schemaVersion": 2, "mediaType": media_type::IMAGE, "layers": [],
        "config": descriptor(media_type::CONFIG, &unique_bytes(9)),
    });
    let refused = root().put_manifest(&repository, "v1", media_type::IMAGE, &json_bytes(&missing));
    refused.assert_error(400, "MANIFEST_BLOB_UNKNOWN");
    assert!(!list_all(1000).contains(&repository));
}

#[test]
fn the_catalog_takes_the_paging_parameters_of_tags() {
    let names: Vec<String> = (0..2).map(|_| unique_repository("catalogpage")).collect();
    for name in &names {
        root().push_image(name, "v1");
    }
    let after = root().get(format!("/v2/_catalog?n=1&last={}", names[0])).send();
    after.assert_status(200);
    assert_ne!(after.strings("repositories").first(), names.first());
    let none = root().get("/v2/_catalog?n=0").send();
    assert!(none.strings("repositories").is_empty());
    assert_eq!(none.header("link"), None);
    root().get("/v2/_catalog?n=-1").send().assert_error(400, "PAGINATION_NUMBER_INVALID");
    assert!(root().get("/v2/_catalog?last=zzzz").send().strings("repositories").is_empty());
}

#[test]
fn anonymous_callers_are_asked_for_the_catalog_scope() {
    let answer = anonymous().get("/v2/_catalog").send();
    answer.assert_error(401, "UNAUTHORIZED");
    let challenge = answer.header("www-authenticate").expect("a challenge");
    assert!(challenge.contains("scope=\"registry:catalog:*\""), "{challenge}");
}

#[test]
fn users_and_robots_see_the_repositories_that_they_may_pull() {
    let prefix = unique_repository("visible");
    let [a, hidden, b, last] =
        ["a-mine", "b-other", "c-mine", "d-other"].map(|name| format!("{prefix}/{name}"));
    for name in [&a, &hidden, &b, &last] {
        root().push_image(name, "v1");
    }
    let shoal = |arguments: &[&str]| command_output(server(), DEFAULT_ACCOUNT, arguments);
    let user = create_user(server(), DEFAULT_ACCOUNT, "lister");
    assert!(list_as(&user, 10).is_empty());
    let mine = format!("{prefix}/*-mine");
    shoal(&["grant", "lister", "pull", &mine]);
    let robot = shoal(&["robot", "create", "lister", "--pull", &mine, "--output", "json"]);
    let robot: serde_json::Value = serde_json::from_str(&robot).expect("a document");
    let [name, password] = ["user", "password"].map(|member| robot[member].as_str().expect("a text"));
    let robot = Client::basic(server().host(), name, password);
    let bearer = |scope: &str| Client::bearer(server().host(), &robot.token(&[scope]));
    for client in [&user, &robot, &bearer("registry:catalog:*")] {
        assert_eq!(list_as(client, 1), [a.as_str(), b.as_str()]);
        let full = client.get("/v2/_catalog?n=2").send();
        assert_eq!((full.strings("repositories").len(), full.next_page()), (2, None));
    }
    bearer(&format!("repository:{a}:pull")).get("/v2/_catalog").send().assert_error(401, "UNAUTHORIZED");
}
