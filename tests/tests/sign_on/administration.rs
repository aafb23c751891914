//! Everyday administration without JSON, and what the administrator of a team's repositories may do.

use serde_json::{Value, json};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{image, json_bytes, media_type, unique_bytes};
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, create_user, put_policy, write_file};
use tests::raw::HttpResponse;
use tests::registry::Image;
use tests::wait::wait_for;

use crate::sign_on::{assert_says, setup, shoal};

fn post(client: &Client, path: &str, document: &Value) -> HttpResponse {
    client
        .post(format!("/api/v1/{path}"))
        .header("content-type", "application/json")
        .body(document.to_string())
        .send()
}

#[test]
fn an_administrator_is_made_and_a_user_disabled_without_json() {
    let (node, _) = setup();
    let [alice, bob] = ["alice", "bob"].map(|name| create_user(&node, DEFAULT_ACCOUNT, name));
    alice.get("/api/v1/status").send().assert_status(403);
    shoal(&node, "user admin alice");
    alice.get("/api/v1/status").send().assert_status(200);
    shoal(&node, "grant bob push team/*");
    let robot = post(&alice, "iam", &json!({"call": "CreateRobotToken", "user": "bob", "name": "ci"})).json();
    let robot = Client::basic(
        node.host(),
        robot["user"].as_str().expect("a name"),
        robot["password"].as_str().expect("a password"),
    );
    let logins = [Client::bearer(node.host(), &bob.token(&["repository:team/app:pull"])), robot, bob];
    post(&alice, "iam", &json!({"call": "SetUserDisabled", "user": "bob", "is_disabled": true}))
        .assert_status(200);
    for login in &logins {
        login.get("/v2/").send().assert_status(401);
    }
    assert_says(&logins[2].get("/v2/").send(), 401, "disabled");
    shoal(&node, "user enable bob");
    for login in &logins[1..] {
        login.push_image("team/app", "v1");
    }
    shoal(&node, "user admin alice --remove");
    alice.get("/api/v1/status").send().assert_status(403);
}

#[test]
fn a_team_has_one_quota_and_tags_become_immutable() {
    let (node, _) = setup();
    let root = node.root();
    let push = |repository: &str| {
        let layer = unique_bytes(600 << 10);
        for blob in [&layer[..], b"{}"] {
            root.push_blob(repository, blob);
        }
        let request =
            root.put(format!("/v2/{repository}/manifests/v1")).header("content-type", media_type::IMAGE);
        request.body(json_bytes(&image(b"{}", &[&layer]))).send()
    };
    shoal(&node, "quota set bytes 1MiB --repository team/*");
    push("team/a").assert_status(201);
    assert_says(&push("team/b"), 403, "team/*");
    push("teams/b").assert_status(201);
    assert!(shoal(&node, "quota list").contains("team/*"));

    shoal(&node, "repo update team/a --immutable-tags");
    let image = Image::new("team/a");
    root.push_blobs_of(&image);
    let put = || {
        root.put("/v2/team/a/manifests/v1")
            .header("content-type", media_type::IMAGE)
            .body(image.manifest.clone())
            .send()
    };
    assert!(put().text().contains("immutable"));
    shoal(&node, "repo update team/a --mutable-tags");
    put().assert_status(201);
}

#[test]
fn a_team_lead_gives_no_more_than_she_has() {
    let (node, _) = setup();
    let [lead, colleague] = ["lead", "colleague"].map(|name| create_user(&node, DEFAULT_ACCOUNT, name));
    shoal(&node, "grant lead admin team/*");
    let grant = |right, repositories| {
        post(
            &lead,
            "iam",
            &json!({"call": "Grant", "to": "colleague", "right": right, "repositories": repositories}),
        )
    };
    grant("push", "team/app*").assert_status(200);
    colleague.push_image("team/app", "v1");
    for pattern in ["*", "team*", "team", "*/app", "dev/app"] {
        assert_says(&grant("pull", pattern), 403, "team/*");
    }
    for call in [
        json!({"call": "RevokeGrant", "to": "group/dev", "right": "push", "repositories": "dev/*"}),
        json!({"call": "SetAdministrator", "entity": {"kind": "user", "name": "lead"}, "is_administrator": true}),
        json!({"call": "AddUserToGroup", "user": "lead", "group": "dev"}),
        json!({"call": "CreateRobotToken", "name": "all"}),
        json!({"call": "CreateRobotToken", "user": "colleague", "name": "x", "grants": [{"right": "pull", "repositories": "team/*"}]}),
        json!({"call": "List", "kind": "user"}),
    ] {
        post(&lead, "iam", &call).assert_status(403);
    }
    let to_herself = json!({"call": "Grant", "to": "lead", "right": "admin", "repositories": "team/app"});
    assert_says(&post(&lead, "iam", &to_herself), 409, "yourself");
    let listed = post(&lead, "iam", &json!({"call": "ListGrants"})).text();
    assert!(listed.contains("colleague") && !listed.contains("dev"), "{listed}");
    let deny = r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"ecr:BatchDeleteImage","Resource":"*"}}"#;
    put_policy(&node, DEFAULT_ACCOUNT, "user/lead", "keep", deny);
    grant("admin", "team/app").assert_status(403);
    grant("push", "team/app").assert_status(200);
}

#[test]
fn a_webhook_sends_a_header_and_a_body_for_slack() {
    let (node, _) = setup();
    let receiver = MockServer::start(|_, stream| respond(stream, "200 OK", &[], b""));
    let header = write_file(&node, "header", "Bearer hunter2\n");
    shoal(
        &node,
        &format!(
            "webhook set chat http://{}/hook --slack --authorization {header} --kind tag.moved",
            receiver.host()
        ),
    );
    shoal(&node, "webhook test chat");
    shoal(&node, "webhook test chat");
    node.root().push_image("team/app", "v1");
    let requests = wait_for("the event", CLUSTER_TIMEOUT, || {
        Some(receiver.requests()).filter(|all| all.len() == 3).ok_or("too few")
    });
    assert!(requests.iter().all(|request| request.header("authorization") == Some("Bearer hunter2")));
    assert_ne!(requests[0].header("webhook-id"), requests[1].header("webhook-id"));
    let body: Value = serde_json::from_slice(&requests[2].body).expect("JSON");
    assert!(body["text"].as_str().is_some_and(|text| text.contains("team/app:v1")), "{body}");
    assert!(!shoal(&node, "webhook list --output json").contains("hunter2"));
}
