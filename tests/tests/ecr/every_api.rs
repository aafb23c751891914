//! Tests that an operation has the same effect through every API that offers it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tests::console::{sign_in_at, submit};
use tests::content::json_bytes;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, put_policy};
use tests::raw::HttpResponse;
use tests::signing_client::{SigningClient, error_type};
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Oci,
    Ecr,
    Admin,
    Console,
}

/// The user alice with her logins for all APIs.
pub(super) struct Alice {
    pub(super) node: Server,
    pub(super) client: Client,
    signed: SigningClient,
    cookie: String,
}

impl Alice {
    pub(super) fn with_policy(statements: &Value) -> Self {
        let node = Server::start(ServerOptions::default());
        let client = create_user(&node, DEFAULT_ACCOUNT, "alice");
        put_policy(
            &node,
            DEFAULT_ACCOUNT,
            "user/alice",
            "own",
            &json!({ "Statement": statements }).to_string(),
        );
        let key =
            command_output(&node, DEFAULT_ACCOUNT, &["key", "create", "--of", "alice", "--output", "json"]);
        let signed = SigningClient::new(&serde_json::from_str(&key).expect("a document"));
        let cookie = sign_in_at(&node.anonymous(), "alice", "the password of alice");
        Self { node, client, signed, cookie }
    }

    pub(super) fn ecr(&self, operation: &str, input: &Value) -> HttpResponse {
        self.signed.call(self.node.host(), operation, input)
    }

    pub(super) fn post(&self, path: &str, document: &Value) -> HttpResponse {
        self.client.post(path).header("content-type", "application/json").body(json_bytes(document)).send()
    }

    pub(super) fn form(&self, path: &str, fields: &[(&str, &str)]) -> HttpResponse {
        let page = self.node.anonymous().get("/new-repository").header("cookie", &self.cookie).send().text();
        let token = page.split_once("name=\"token\" value=\"").and_then(|(_, rest)| rest.split('"').next());
        let token = [("token", token.expect("the token of the form"))];
        submit(&self.node.anonymous(), path, &self.cookie, &[fields, &token].concat())
    }

    /// Returns what can be seen of a repository afterwards, without what differs between repositories.
    fn effects(&self, repository: &str) -> Value {
        let root = self.node.root();
        let events = root.get(format!("/api/v1/events?repository={repository}")).send().json();
        let events = events["events"].as_array().expect("events").iter();
        let events =
            events.filter(|event| event["actor"].as_str().is_some_and(|actor| actor.ends_with("alice")));
        let events: Vec<Value> = events.map(|event| json!([event["kind"], event["tag"]])).collect();
        let audit = wait_for("the audit log", tests::cluster::CLUSTER_TIMEOUT, || {
            let page = root.get("/api/v1/audit").send().json();
            let is_own = |entry: &&Value| {
                entry["principal"].as_str().is_some_and(|principal| principal.ends_with("alice"))
                    && entry["resource"].as_str().is_some_and(|arn| arn.ends_with(repository))
            };
            let entries = page["entries"].as_array().expect("entries").iter().filter(is_own);
            let entries: Vec<Value> =
                entries.map(|entry| json!([entry["action"], entry["tag"], entry["is_allowed"]])).collect();
            if entries.is_empty() { Err("no entry") } else { Ok(entries) }
        });
        let policy = root.get(format!("/api/v1/lifecycle/policy?repository={repository}")).send().json();
        let tags = root.get(format!("/v2/{repository}/tags/list")).send().json();
        json!({ "tags": tags["tags"], "policy": policy["policy"], "events": events, "audit": audit })
    }
}

const EXPIRE_ALL: &str = r#"{"rules":[{"rulePriority":1,"selection":{"tagStatus":"any","countType":"imageCountMoreThan","countNumber":5},"action":{"type":"expire"}}]}"#;
const EXPIRE_UNTAGGED: &str = r#"{"rules":[{"rulePriority":1,"selection":{"tagStatus":"untagged","countType":"imageCountMoreThan","countNumber":5},"action":{"type":"expire"}}]}"#;

/// Runs an operation on a repository. `None`: the API does not offer it.
type Operation = fn(&Alice, Api, &str) -> Option<HttpResponse>;

fn create(alice: &Alice, api: Api, name: &str) -> Option<HttpResponse> {
    Some(match api {
        Api::Oci => return None,
        Api::Ecr => alice.ecr("CreateRepository", &json!({ "repositoryName": name })),
        Api::Admin => alice.post("/api/v1/repositories", &json!({ "name": name })),
        Api::Console => alice.form("/new-repository", &[("name", name)]),
    })
}

pub(super) fn delete_tag(alice: &Alice, api: Api, name: &str, tag: &str) -> HttpResponse {
    match api {
        Api::Oci => alice.client.delete(format!("/v2/{name}/manifests/{tag}")).send(),
        Api::Ecr => alice
            .ecr("BatchDeleteImage", &json!({ "repositoryName": name, "imageIds": [{ "imageTag": tag }] })),
        Api::Admin => alice.client.delete(format!("/api/v1/images?image={name}:{tag}")).send(),
        Api::Console => alice.form(&format!("/repositories/{name}:{tag}"), &[("do", "delete")]),
    }
}

pub(super) fn force_deletion(alice: &Alice, api: Api, name: &str) -> Option<HttpResponse> {
    match api {
        Api::Ecr => Some(alice.ecr("DeleteRepository", &json!({ "repositoryName": name, "force": true }))),
        Api::Admin => {
            Some(alice.client.delete(format!("/api/v1/repositories?name={name}&force=true")).send())
        }
        Api::Oci | Api::Console => None,
    }
}

fn set_lifecycle(alice: &Alice, api: Api, name: &str, policy: &str) -> Option<HttpResponse> {
    match api {
        Api::Ecr => Some(
            alice
                .ecr("PutLifecyclePolicy", &json!({ "repositoryName": name, "lifecyclePolicyText": policy })),
        ),
        Api::Admin => {
            Some(alice.post("/api/v1/lifecycle/policy", &json!({ "repository": name, "policy": policy })))
        }
        Api::Oci | Api::Console => None,
    }
}

fn archive(alice: &Alice, api: Api, name: &str) -> Option<HttpResponse> {
    let input =
        json!({ "repositoryName": name, "imageId": { "imageTag": "dev" }, "targetStorageClass": "ARCHIVE" });
    (api == Api::Ecr).then(|| alice.ecr("UpdateImageStorageClass", &input))
}

#[test]
fn each_api_gives_the_same_decision_state_events_and_audit_entries() {
    let alice = Alice::with_policy(&json!([
        { "Effect": "Allow", "Action": "ecr:*", "Resource": "*" },
        { "Effect": "Deny", "Action": ["ecr:BatchDeleteImage", "ecr:UpdateImageStorageClass"], "Resource": "*",
          "Condition": { "StringLike": { "shoal:ImageTag": "release-*" } } },
    ]));
    // The name, the tags of the one image that the repository has before, whether it is allowed, and the operation.
    let table: [(&str, &[&str], bool, Operation); 8] = [
        ("create", &[], true, create),
        ("untag", &["dev", "release-1"], true, |alice, api, name| Some(delete_tag(alice, api, name, "dev"))),
        ("untag-denied", &["dev", "release-1"], false, |alice, api, name| {
            Some(delete_tag(alice, api, name, "release-1"))
        }),
        ("force", &["dev"], true, force_deletion),
        ("force-denied", &["dev", "release-1"], false, force_deletion),
        ("lifecycle", &["dev"], true, |alice, api, name| set_lifecycle(alice, api, name, EXPIRE_UNTAGGED)),
        ("lifecycle-denied", &["dev"], false, |alice, api, name| set_lifecycle(alice, api, name, EXPIRE_ALL)),
        ("archive-denied", &["dev", "release-1"], false, archive),
    ];
    for (row, tags, is_allowed, operation) in table {
        let mut effects = Vec::new();
        for api in [Api::Oci, Api::Ecr, Api::Admin, Api::Console] {
            let (name, root) = (format!("{row}/{api:?}").to_lowercase(), alice.node.root());
            if let Some((first, others)) = tags.split_first() {
                let image = root.push_image(&name, first);
                others.iter().for_each(|tag| drop(root.put_image(&name, tag, &image.manifest)));
            }
            let Some(response) = operation(&alice, api, &name) else { continue };
            let is_denied =
                response.status == 403 || api == Api::Ecr && response.text().contains("AccessDenied");
            assert_eq!(
                (response.status < 400, is_denied),
                (is_allowed, !is_allowed),
                "{name}: {}",
                response.text()
            );
            effects.push((api, alice.effects(&name)));
        }
        assert!(effects.iter().all(|(_, seen)| *seen == effects[0].1), "{row}: {effects:#?}");
    }
}

#[test]
fn lists_show_what_the_caller_may_see_and_a_denial_names_the_grant() {
    let resource = "arn:aws:ecr:*:*:repository/team/*";
    let alice = Alice::with_policy(
        &json!({ "Effect": "Allow", "Action": "ecr:DescribeRepositories", "Resource": resource }),
    );
    for name in ["other/app", "team/a", "team/b", "zoo/app"] {
        alice.node.root().push_image(name, "v1");
    }
    let first = alice.client.get("/api/v1/repositories?limit=1").send().json();
    assert_eq!((&first["repositories"][0]["name"], &first["next"]), (&json!("team/a"), &json!("team/a")));
    let last = alice.client.get("/api/v1/repositories?contains=/&after=team/a").send().json();
    assert_eq!((last["repositories"].as_array().map(Vec::len), &last["next"]), (Some(1), &Value::Null));
    let page = alice.node.anonymous().get("/repositories").header("cookie", &alice.cookie).send().text();
    assert!(page.contains("team/b") && !page.contains("other/app"), "{page}");
    let listed = alice.ecr("DescribeRepositories", &json!({})).json();
    let names =
        listed["repositories"].as_array().expect("a list").iter().map(|one| one["repositoryName"].as_str());
    assert_eq!(names.flatten().collect::<BTreeSet<_>>(), BTreeSet::from(["team/a", "team/b"]));
    for api in [Api::Oci, Api::Ecr, Api::Admin, Api::Console] {
        let said = delete_tag(&alice, api, "team/a", "v1").text();
        let is_named =
            said.contains("ecr:BatchDeleteImage") && said.contains("shoal grant user/alice delete team/a");
        assert!(is_named, "{api:?}: {said}");
    }
}

#[test]
fn a_cache_takes_its_own_login_with_it_and_is_read_through_every_api() {
    let upstream = Server::start(ServerOptions::default());
    let images = ["v1", "v2"].map(|tag| upstream.root().push_image("app", tag));
    let arguments = ["--outgoing-networks", "127.0.0.0/8"].map(str::to_owned).to_vec();
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let (root, signed) = (node.root(), SigningClient::new(&tests::amazon::access_key(&node)));
    let post = |path: &str, document: Value| {
        root.post(path).header("content-type", "application/json").body(json_bytes(&document)).send()
    };
    let login = |prefix: &str| json!({ "upstream": upstream.url(), "prefix": prefix, "user": "root", "password": upstream.password() });
    post("/api/v1/caches", login("hub")).assert_status(200);

    let wanted =
        json!({ "repositoryName": "hub/app", "imageIds": [{ "imageTag": "v1" }, { "imageTag": "none" }] });
    let got = signed.call(node.host(), "BatchGetImage", &wanted).json();
    assert_eq!(got["images"][0]["imageId"]["imageDigest"], images[0].digest, "{got}");
    assert_eq!(got["failures"][0]["failureCode"], "ImageNotFound");
    let copied = post("/api/v1/copies", json!({ "from": "hub/app:v2", "to": "team/app" })).json();
    assert_eq!(copied["digest"], images[1].digest, "{copied}");

    // A credential that was there before its rule stays, as a secret does in ECR.
    let (url, name) = (upstream.url(), "ecr-pullthroughcache/own");
    let credential = json!({ "name": name, "server": url, "user": "root", "password": upstream.password() });
    post("/api/v1/credentials", credential).assert_status(200);
    let credentials = || root.get("/api/v1/credentials").send().json()["credentials"].clone();
    let rule = json!({ "ecrRepositoryPrefix": "own", "upstreamRegistryUrl": url, "credentialArn": credentials()[1]["arn"] });
    signed.call(node.host(), "CreatePullThroughCacheRule", &rule).assert_status(200);
    let delete = |prefix| {
        signed.call(node.host(), "DeletePullThroughCacheRule", &json!({ "ecrRepositoryPrefix": prefix }))
    };
    command_output(&node, DEFAULT_ACCOUNT, &["cache", "update", "own", "--cool-down", "1h"]);
    for prefix in ["hub", "own"] {
        let deleted = delete(prefix);
        assert!(!deleted.assert_status(200).text().contains("coolDown"), "ECR's API has no such member");
    }
    assert_eq!((credentials().as_array().map(Vec::len), &credentials()[0]["name"]), (Some(1), &json!(name)));
    assert_eq!(error_type(&delete("hub")), "400 PullThroughCacheRuleNotFoundException");
}
