//! Tests that all APIs check the policies for each tag that goes with an image.

use serde_json::{Value, json};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, put_policy};
use tests::signing_client::{SigningClient, error_type};

use crate::ecr::registry::Fixture;

#[test]
fn an_image_stays_if_the_caller_may_not_delete_one_of_its_tags() {
    let ground = Fixture::new();
    let (node, root) = (&ground.node, ground.node.root());
    let image = root.push_image("team/app", "v1");
    root.put_image("team/app", "release-1", &image.manifest);
    let alice = create_user(node, DEFAULT_ACCOUNT, "alice");
    let key = command_output(node, DEFAULT_ACCOUNT, &["key", "create", "--of", "alice", "--output", "json"]);
    let signed = SigningClient::new(&serde_json::from_str(&key).expect("a document"));
    let policy = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "ecr:*", "Resource": "*" },
        { "Effect": "Deny", "Action": "ecr:BatchDeleteImage", "Resource": "*",
          "Condition": { "StringLike": { "shoal:ImageTag": "release-*" } } },
    ]});
    put_policy(node, DEFAULT_ACCOUNT, "user/alice", "own", &policy.to_string());

    let digest = &image.digest;
    let oci = || alice.delete(format!("/v2/team/app/manifests/{digest}")).send();
    let ecr = || {
        let input = json!({ "repositoryName": "team/app", "imageIds": [{ "imageDigest": digest }] });
        signed.call(node.host(), "BatchDeleteImage", &input)
    };
    oci().assert_error(403, "DENIED");
    assert_eq!(error_type(&ecr()), "400 AccessDeniedException");
    alice.delete(format!("/api/v1/images?image=team/app@{digest}")).send().assert_status(403);
    let post = |path: &str, body: &Value| {
        alice.post(path).header("content-type", "application/json").body(body.to_string()).send()
    };
    post("/api/v1/protection", &json!({ "target": "team/app:v1", "days": 0 })).assert_status(403);

    // The rule keeps only the newer image.
    let newer = root.push_image("team/app", "release-2");
    let rules = json!({ "rules": [{ "rulePriority": 1, "action": { "type": "expire" },
        "selection": { "tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": 1 } }] });
    let mut request = json!({ "repository": "team/app", "policy": rules.to_string() });
    let plan: Value = serde_json::from_slice(&post("/api/v1/lifecycle", &request).body).expect("a plan");
    assert_eq!(plan["expire"], 1, "{plan}");
    request["apply"] = plan["id"].clone();
    post("/api/v1/lifecycle", &request).assert_status(403);
    root.get("/v2/team/app/manifests/release-1").send().assert_status(200);

    root.delete("/api/v1/images?image=team/app:release-2").send().assert_status(200);
    let from_trash = format!("/api/v1/images?image=team/app@{}&permanent=true", newer.digest);
    alice.delete(from_trash).send().assert_status(403);

    root.delete("/v2/team/app/manifests/release-1").send().assert_status(202);
    oci().assert_status(202);
    root.put_image("team/app", "v1", &image.manifest);
    ecr().assert_status(200);
    root.get("/v2/team/app/manifests/v1").send().assert_status(404);
}
