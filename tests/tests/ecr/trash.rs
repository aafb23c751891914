//! Tests that each way to delete an image uses the trash.

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{descriptor, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::signing_client::SigningClient;
use tests::wait::wait_until;

use super::every_api::{Alice, Api, delete_tag, force_deletion};

const REPLICA: &str = "000000000000/eu-west-1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Tag(Api),
    OciByDigest,
    EcrByDigest,
    Command,
    Rule,
    Replica,
    Repository(Api),
}

/// Pushes an image of a shape as `v1`. Returns its digest, and the references of all its manifests.
fn push(client: &Client, name: &str, shape: &str) -> (String, Vec<String>) {
    if shape == "platforms" {
        let all = client.push_platforms(name, "v1");
        return (all[0].clone(), all.into());
    }
    let image = client.push_image(name, "v1");
    let mut all = vec![image.digest.clone()];
    if shape == "signed" {
        all.push(format!("{}.sig", image.digest.replace(':', "-")));
        client.push_signatures(name, &all[1], &[name.as_bytes()]);
        let mut referrer = client.push_layers(name, None, b"{}", &[b"a bundle"]);
        referrer["subject"] = descriptor(media_type::IMAGE, &image.manifest);
        all.push(sha256(&json_bytes(&referrer)));
        client.put_image(name, &all[2], &json_bytes(&referrer));
    }
    (image.digest, all)
}

#[track_caller]
fn assert_whole(client: &Client, name: &str, digest: &str, manifests: &[String]) {
    let get = |path: String| client.get(path).header("accept", "*/*").send().assert_status(200).body.clone();
    assert_eq!(sha256(&get(format!("/v2/{name}/manifests/v1"))), digest, "{name}");
    for reference in manifests {
        let manifest: Value =
            serde_json::from_slice(&get(format!("/v2/{name}/manifests/{reference}"))).expect("JSON");
        let blobs = manifest["layers"].as_array().into_iter().flatten().chain(manifest.get("config"));
        for blob in blobs.filter_map(|blob| blob["digest"].as_str()) {
            assert_eq!(sha256(&get(format!("/v2/{name}/blobs/{blob}"))), blob);
        }
    }
}

#[test]
fn each_way_to_delete_leaves_each_shape_of_image_whole_in_the_trash() {
    let alice = Alice::with_policy(
        &json!([{ "Effect": "Allow", "Action": "ecr:*", "Resource": "arn:aws:ecr:*:*:repository/*" }]),
    );
    let (node, root) = (&alice.node, alice.node.root());
    let shoal = |arguments: &[&str]| {
        let output = run_shoal(node, arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    };
    let rule = json!({
        "destinations": [{"region": "eu-west-1", "registryId": "000000000000"}], "deleteReplication": {"enabled": true},
        "repositoryFilters": [{"filter": "replicated/", "filterType": "PREFIX_MATCH"}],
    });
    let rules = json!({"replicationConfiguration": {"rules": [rule]}});
    SigningClient::new(&access_key(node))
        .call(node.host(), "PutReplicationConfiguration", &rules)
        .assert_status(200);
    let replica = root.with_host_header("000000000000.dkr.ecr.eu-west-1.example");
    let tags = |client: &Client, name: &str| client.get(format!("/v2/{name}/tags/list")).send().text();

    let by_tag = [Api::Oci, Api::Ecr, Api::Admin, Api::Console].map(Way::Tag);
    let others = [Way::OciByDigest, Way::EcrByDigest, Way::Command, Way::Rule, Way::Replica];
    let ways = by_tag.into_iter().chain(others).chain([Api::Ecr, Api::Admin].map(Way::Repository));
    for (number, way) in ways.enumerate() {
        for shape in ["plain", "platforms", "signed"] {
            let name =
                &format!("{}/{shape}-{number}", if way == Way::Replica { "replicated" } else { "team" });
            let (digest, manifests) = push(&alice.client, name, shape);
            let (client, image) = (if way == Way::Replica { &replica } else { &root }, &format!("{name}:v1"));
            // A deletion by digest takes the other tags too.
            let has_second_tag = matches!(way, Way::OciByDigest | Way::EcrByDigest | Way::Repository(_));
            if has_second_tag {
                shoal(&["image", "copy", image, &format!("{name}:latest")]);
            }
            let before = tags(&root, name);
            wait_until("the copy", CLUSTER_TIMEOUT, || tags(client, name) == before);
            match way {
                Way::Tag(api) => assert!(delete_tag(&alice, api, name, "v1").status < 400),
                Way::OciByDigest => drop(
                    alice.client.delete(format!("/v2/{name}/manifests/{digest}")).send().assert_status(202),
                ),
                Way::EcrByDigest => {
                    let ids = Vec::from_iter(
                        manifests
                            .iter()
                            .filter(|one| one.contains(':'))
                            .map(|one| json!({"imageDigest": one})),
                    );
                    alice
                        .ecr("BatchDeleteImage", &json!({"repositoryName": name, "imageIds": ids}))
                        .assert_status(200);
                }
                Way::Command | Way::Replica => shoal(&["image", "delete", image, "--yes"]),
                Way::Rule => {
                    root.push_image(name, "v2");
                    shoal(&["lifecycle", "set", name, "--keep-last", "1"]);
                    shoal(&["lifecycle", "run", name, "--yes"]);
                }
                Way::Repository(api) => drop(
                    force_deletion(&alice, api, name)
                        .expect("an API that deletes repositories")
                        .assert_status(200),
                ),
            }
            wait_until("the deletion", CLUSTER_TIMEOUT, || !tags(client, name).contains("v1"));
            match way {
                Way::Repository(_) => {
                    alice.post("/api/v1/repositories/undo", &json!({"name": name})).assert_status(403);
                    shoal(&["repo", "undo", name]);
                }
                Way::Replica => {
                    wait_until("the image's deletion", CLUSTER_TIMEOUT, || {
                        !client.has_manifest(name, &digest)
                    });
                    shoal(&["image", "undo", image, "--registry", REPLICA]);
                }
                _ => shoal(&["image", "undo", image]),
            }
            assert_whole(client, name, &digest, &manifests);
            assert_eq!(tags(client, name).replace(r#","v2""#, ""), before, "{way:?}");
        }
    }
}
