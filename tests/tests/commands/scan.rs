//! Tests `shoal scan on-push`, which chooses the repositories whose images are scanned after each push.

use serde_json::json;
use tests::amazon::access_key;
use tests::principal::{DEFAULT_ACCOUNT, create_user, put_policy};
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

use super::TestUser;

#[test]
fn images_are_scanned_after_their_push_once_a_command_says_so() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let is_scanned_after_push = || {
        let image = node.root().push_image("team/app", "v1");
        root.run_ok(&["scan", "list", "-o", "json"]).contains(&image.digest)
    };
    assert!(!is_scanned_after_push());
    for repositories in ["team/*", "team/app"] {
        root.run_ok(&["scan", "on-push", repositories]);
        assert!(root.run_ok(&["repo", "show", "team/app"]).contains("after each push"));
        assert!(is_scanned_after_push(), "{repositories}");
        root.run_ok(&["scan", "on-push", repositories, "--off"]);
        assert!(root.run_ok(&["repo", "show", "team/app"]).contains("on request"));
        assert!(!is_scanned_after_push(), "{repositories}");
    }
}

#[test]
fn a_setting_without_effect_is_refused() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    node.root().push_image("team/app", "v1");
    root.run_ok(&["scan", "on-push", "team/*"]);
    assert_eq!(root.run_ok(&["scan", "on-push"]), "team/*\n");
    for (arguments, words) in [
        (&["team/app", "--off"][..], "removes: team/*"),
        (&["*", "--off"], "`shoal scan on-push` lists them"),
        (&["other/app"], "no such repository"),
        (&["Team/*"], "lower case"),
        (&["--off"], "Example: shoal scan on-push"),
    ] {
        let (_, said) = root.refused(&[&["scan", "on-push"], arguments].concat());
        assert!(said.contains(words), "{arguments:?}: {said}");
    }
    assert_eq!(root.run_ok(&["scan", "on-push"]), "team/*\n");
}

#[test]
fn a_pattern_of_amazons_api_without_a_star_can_be_removed() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let filter = |text: &str| json!({"filter": text, "filterType": "WILDCARD"});
    let rule = json!({"scanFrequency": "SCAN_ON_PUSH", "repositoryFilters": [filter("team"), filter("app")]});
    let input = json!({"scanType": "BASIC", "rules": [rule]});
    let client = SigningClient::new(&access_key(&node));
    assert_eq!(client.call(node.host(), "PutRegistryScanningConfiguration", &input).status, 200);
    let (_, said) = root.refused(&["scan", "on-push", "team/app", "--off"]);
    assert!(said.contains("removes: team, app"), "{said}");
    root.run_ok(&["scan", "on-push", "team", "--off"]);
    assert_eq!(root.run_ok(&["scan", "on-push"]), "app\n");
}

#[test]
fn the_scanner_api_shows_a_report_only_to_the_user_who_started_the_scan() {
    let node = Server::start(ServerOptions::default());
    let [alice, bob] = ["alice", "bob"].map(|name| {
        let client = create_user(&node, DEFAULT_ACCOUNT, name);
        let policy =
            json!({ "Statement": { "Effect": "Allow", "Action": "ecr:StartImageScan", "Resource": "*" } });
        put_policy(&node, DEFAULT_ACCOUNT, &format!("user/{name}"), "scan", &policy.to_string());
        client
    });
    let artifact = json!({ "repository": "app", "digest": node.root().push_image("app", "v1").digest });
    let request = json!({ "registry": { "url": node.url() }, "artifact": artifact }).to_string();
    let scan = alice.post("/scanner/api/v1/scan").header("content-type", "application/json");
    let started = scan.body(request.into_bytes()).send().assert_status(202).json();
    let report = format!("/scanner/api/v1/scan/{}/report", started["id"].as_str().expect("an id"));
    bob.get(&report).send().assert_status(404);
    // The scan runs, or has failed because there are no advisories.
    assert!(matches!(alice.get(&report).send().status, 302 | 500));
}
