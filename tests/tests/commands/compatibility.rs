//! Tests that all API routes of the first release still exist. `node/src/lib_test.rs` tests its commands and flags.

use tests::{Server, ServerOptions};

/// One method and path on each line.
const ROUTES: &str = include_str!("first_release_routes.txt");

#[test]
fn routes_are_there() {
    let node = Server::start(ServerOptions::default());
    for line in ROUTES.lines() {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        // Without a login, a route that needs one answers 401. An unknown path answers 404.
        let status = node.anonymous().request(method, path).send().status;
        assert!(status != 404 && status != 405, "{line}: {status}");
    }
}

#[test]
fn the_openapi_document_has_all_routes_and_each_of_them_needs_a_login() {
    let node = Server::start(ServerOptions::default());
    let text = node.anonymous().get("/api/v1/openapi.json").send().assert_status(200).text();
    let document: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let mut described = Vec::new();
    for (path, methods) in document["paths"].as_object().expect("paths") {
        let parts: Vec<&str> =
            path.split('/').map(|part| if part.starts_with('{') { "x" } else { part }).collect();
        for method in methods.as_object().expect("methods").keys().map(|method| method.to_uppercase()) {
            let status = node.anonymous().request(&method, parts.join("/")).send().status;
            assert!(status == 401 || status == 400, "{method} {path}: {status}");
            described.push((method, parts.clone()));
        }
    }
    for (method, path) in ROUTES.lines().filter_map(|line| line.split_once(' ')) {
        let parts: Vec<&str> = path.split('/').collect();
        let is_same = |(other, pattern): &(String, Vec<&str>)| {
            let are_equal = pattern.iter().zip(&parts).all(|(wanted, part)| *wanted == "x" || wanted == part);
            other == method && pattern.len() == parts.len() && are_equal
        };
        assert!(!path.starts_with("/api/") || described.iter().any(is_same), "{method} {path}");
    }
    for reference in text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()) {
        assert!(document.pointer(reference).is_some(), "{reference}");
    }
}
