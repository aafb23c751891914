//! Tests that condition keys have their values in every API.

use serde_json::{Value, json};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, put_policy};
use tests::server::workspace;
use tests::signing_client::{SigningClient, error_type};
use tests::{Server, ServerOptions};

/// Returns the first JSON block in the section "Policies" of the manual.
fn documented_policy() -> String {
    let page = std::fs::read_to_string(workspace().join("docs/reference/policies.md")).expect("the page");
    let section = page.split_once("\n## Policies\n").expect("the section").1;
    section.split("```").nth(1).and_then(|block| block.strip_prefix("json")).expect("a block").to_owned()
}

#[test]
fn conditions_on_tags_decide_alike_in_every_api() {
    let node = Server::start(ServerOptions::default());
    let release = node.root().push_image("team/app", "release-1");
    node.root().push_image("team/app", "dev-1");
    let alice = create_user(&node, DEFAULT_ACCOUNT, "alice");
    let key = command_output(&node, DEFAULT_ACCOUNT, &["key", "create", "--of", "alice", "--output", "json"]);
    let signed = SigningClient::new(&serde_json::from_str(&key).expect("a document"));
    let bearer = |scope: &str| Client::bearer(node.host(), &alice.token(&[scope]));

    put_policy(&node, DEFAULT_ACCOUNT, "user/alice", "own", &documented_policy());
    let by_ecr_password = Client::basic(node.host(), "AWS", &signed.password(node.host()));
    for client in [&alice, &by_ecr_password, &bearer("repository:team/app:pull")] {
        // The requests of docker and containerd.
        client.head("/v2/team/app/manifests/release-1").send().assert_status(200);
        let manifest = client.get(format!("/v2/team/app/manifests/{}", release.digest)).send();
        let manifest: Value = manifest.assert_status(200).json();
        for blob in [&manifest["config"], &manifest["layers"][0]] {
            let digest = blob["digest"].as_str().expect("a digest");
            client.get(format!("/v2/team/app/blobs/{digest}")).send().assert_status(200);
        }
        client.get("/v2/team/app/manifests/dev-1").send().assert_error(403, "DENIED");
    }
    let by_ecr = |operation: &str, tag: &str| {
        let input = json!({ "repositoryName": "team/app", "imageIds": [{ "imageTag": tag }] });
        signed.call(node.host(), operation, &input)
    };
    assert_eq!(
        by_ecr("BatchGetImage", "release-1").json()["images"][0]["imageId"]["imageDigest"],
        release.digest
    );
    assert_eq!(error_type(&by_ecr("BatchGetImage", "dev-1")), "400 AccessDeniedException");

    // An Allow that no request without a tag meets.
    let policy = json!({ "Statement": { "Effect": "Allow", "Action": "ecr:BatchDeleteImage", "Resource": "*",
        "Condition": { "StringLike": { "shoal:ImageTag": "dev-*" } } } });
    put_policy(&node, DEFAULT_ACCOUNT, "user/alice", "own", &policy.to_string());
    let client = bearer("repository:team/app:delete");
    client.delete("/v2/team/app/manifests/release-1").send().assert_error(403, "DENIED");
    client.delete("/v2/team/app/manifests/dev-1").send().assert_status(202);
}
