//! Tests access keys, and the passwords that clients get with them, on every node of a cluster.

use std::time::Duration;

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::http::Client;
use tests::signing_client::{Headers, SigningClient, error_type};
use tests::{Server, wait_until};

/// Longest time until all nodes refuse a disabled key or its tokens. The specification allows 1 s; a busy machine gets
/// more.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn create_access_key(node: &Server) -> (String, SigningClient) {
    let made = run_shoal(node, &["key", "create", "--output", "json"]);
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let key: Value = serde_json::from_slice(&made.stdout).expect("a document");
    (key["id"].as_str().expect("an id").to_owned(), SigningClient::new(&key))
}

/// Waits until `node` knows the access key and can decrypt its secret.
fn wait_until_accepted(client: &SigningClient, node: &Server) {
    wait_until("the access key to be accepted", CLUSTER_TIMEOUT, || {
        client.call(node.host(), "DescribeRepositories", &json!({})).status == 200
    });
}

fn key_file(node: &Server) -> String {
    std::fs::read_to_string(node.data_dir().join("secrets.keys")).unwrap_or_default()
}

#[test]
fn an_access_key_outlives_the_node_that_was_alone_when_it_was_made() {
    let mut cluster = Cluster::start(1);
    let (_, client) = create_access_key(&cluster.nodes[0]);
    cluster.join();
    cluster.wait_for_voters(2);
    assert!(key_file(&cluster.nodes[1]) == key_file(&cluster.nodes[0]), "a voter lacks the key");
    cluster.join();
    cluster.wait_for_voters(3);
    cluster.nodes[0].kill();
    wait_until_accepted(&client, &cluster.nodes[2]);
}

#[test]
fn a_key_made_at_one_node_signs_at_all_and_its_passwords_log_in_everywhere() {
    let mut cluster = Cluster::start(3);
    let edge = cluster.join_edge(&[]);
    let (id, client) = create_access_key(&cluster.nodes[1]);
    cluster.nodes[0].root().push_image("team/app", "v1");
    // The secret was encrypted on one node. The others received the key to decrypt it.
    let mut passwords = Vec::new();
    for node in cluster.nodes.iter().chain([&edge]) {
        wait_until_accepted(&client, node);
        let answer =
            client.call(node.host(), "DescribeRepositories", &json!({"repositoryNames": ["team/app"]}));
        answer.assert_status(200);
        let answer: Value = serde_json::from_slice(&answer.body).expect("a document");
        let repository = &answer["repositories"][0];
        assert_eq!(repository["repositoryArn"], "arn:aws:ecr:local:000000000000:repository/team/app");
        let missing =
            client.call(node.host(), "DescribeRepositories", &json!({"repositoryNames": ["no/app"]}));
        assert_eq!(error_type(&missing), "400 RepositoryNotFoundException");
        passwords.push(client.password(node.host()));
    }
    for (node, password) in cluster
        .nodes
        .iter()
        .chain([&edge])
        .flat_map(|node| passwords.iter().map(move |password| (node, password)))
    {
        assert!(!password.contains(':'), "clients split the credentials at the colon");
        assert_eq!(node.log_in("AWS", password), 200);
        assert_eq!(node.log_in("AWS", &password.replace('.', "-")), 401);
    }
    // Tokens expire with the access key, so no refresh token is issued.
    let renewable = "/token?service=shoal&offline_token=true";
    let bought = Client::basic(edge.host(), "AWS", &passwords[0]).get(renewable).send();
    bought.assert_status(200);
    assert_eq!(bought.json()["refresh_token"], Value::Null);
    let full = Client::basic(cluster.nodes[1].host(), "AWS", &passwords[0]);
    let bearer = full.token(&["repository:team/app:pull"]);
    let with_bearer =
        |node: &Server| Client::bearer(node.host(), &bearer).get("/v2/team/app/manifests/v1").send().status;
    assert_eq!(with_bearer(&cluster.nodes[0]), 200);
    // A password for another region is for another registry.
    let elsewhere = client.clone().in_region("eu-west-1").password(cluster.nodes[0].host());
    assert_eq!(cluster.nodes[0].log_in("AWS", &elsewhere), 401);
    // A restarted node still has the encryption keys.
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    wait_until_accepted(&client, &cluster.nodes[2]);
    // Disable the key. All nodes must refuse it, its passwords and their tokens.
    assert!(run_shoal(&cluster.nodes[0], &["key", "disable", &id]).status.success());
    for node in cluster.nodes.iter().chain([&edge]) {
        wait_until("the disabled key to be refused", UPDATE_TIMEOUT, || {
            let answer = client.call(node.host(), "DescribeRepositories", &json!({}));
            error_type(&answer) == "400 UnrecognizedClientException"
        });
        wait_until("passwords of the disabled key to be refused", UPDATE_TIMEOUT, || {
            node.log_in("AWS", &passwords[0]) == 401
        });
        wait_until("tokens of the disabled key to be refused", UPDATE_TIMEOUT, || with_bearer(node) == 401);
    }
    assert!(run_shoal(&cluster.nodes[2], &["key", "enable", &id]).status.success());
    wait_until("the enabled key to be accepted", UPDATE_TIMEOUT, || {
        cluster.nodes[0].log_in("AWS", &passwords[0]) == 200
    });
    // A user can have two keys. A deleted key cannot be enabled again.
    create_access_key(&cluster.nodes[0]);
    let third = run_shoal(&cluster.nodes[0], &["key", "create"]);
    assert!(String::from_utf8_lossy(&third.stderr).contains("delete one first"));
    assert!(run_shoal(&cluster.nodes[0], &["key", "delete", &id]).status.success());
    wait_until("the deleted key to be refused", UPDATE_TIMEOUT, || {
        cluster.nodes[1].log_in("AWS", &passwords[1]) == 401
    });
    let again = run_shoal(&cluster.nodes[0], &["key", "enable", &id]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("no such access key"));
}

#[test]
fn requests_that_were_changed_or_not_signed_are_refused_by_ecrs_names() {
    let cluster = Cluster::start(1);
    let (_, client) = create_access_key(&cluster.nodes[0]);
    let host = cluster.nodes[0].host();
    let call = |body: &[u8], change: &dyn Fn(&mut Headers)| {
        error_type(&client.call_with(host, "DescribeRepositories", body, change))
    };
    let set = |name: &'static str, to: &'static str| {
        move |headers: &mut Headers| {
            headers.retain(|(known, _)| known != name);
            headers.push((name.to_owned(), to.to_owned()));
        }
    };
    assert_eq!(call(b"{}", &|_| {}), "200 ");
    let unsigned = |headers: &mut Headers| headers.retain(|(name, _)| name != "authorization");
    assert_eq!(call(b"{}", &unsigned), "400 MissingAuthenticationTokenException");
    assert_eq!(call(b"{}", &set("authorization", "AWS4-HMAC-SHA256 x")), "400 IncompleteSignatureException");
    let target = "AmazonEC2ContainerRegistry_V20150921.GetAuthorizationToken";
    assert_eq!(call(b"{}", &set("x-amz-target", target)), "400 InvalidSignatureException");
    assert_eq!(call(b"{}", &set("x-amz-target", "Other.Thing")), "400 UnknownOperationException");
    assert_eq!(call(b"{}", &set("x-amz-date", "20200101T000000Z")), "400 InvalidSignatureException");
    assert_eq!(call(b"{}", &set("x-amz-security-token", "x")), "400 InvalidSignatureException");
    assert_eq!(call(b"[]", &|_| {}), "400 SerializationException");
    assert_eq!(call(br#"{"maxResults": 0}"#, &|_| {}), "400 InvalidParameterException");
    assert_eq!(call(br#"{"nextToken": "x"}"#, &|_| {}), "400 InvalidParameterException");
    assert_eq!(call(br#"{"registryId": "111122223333"}"#, &|_| {}), "400 AccessDeniedException");
}

#[test]
fn the_key_of_secrets_is_rotated_while_access_keys_go_on() {
    let mut cluster = Cluster::start(3);
    let clients: Vec<_> = (0..2).map(|_| create_access_key(&cluster.nodes[1])).collect();
    let listed = |node: &Server| -> Vec<(String, u64)> {
        let shown = run_shoal(node, &["secrets", "list", "--output", "json"]);
        let shown: Value = serde_json::from_slice(&shown.stdout).expect("a document");
        let keys = shown["keys"].as_array().cloned().unwrap_or_default();
        let row =
            |key: &Value| (key["key"].as_str().unwrap_or_default().to_owned(), key["access_keys"].as_u64());
        keys.iter().map(row).map(|(key, count)| (key, count.unwrap_or(0))).collect()
    };
    let old = listed(&cluster.nodes[1])[0].0.clone();
    assert_eq!(listed(&cluster.nodes[1]), [(old.clone(), 2)]);
    cluster.nodes[2].stop();
    let rotated = run_shoal(&cluster.nodes[0], &["secrets", "rotate", "--output", "json"]);
    assert!(rotated.status.success(), "{}", String::from_utf8_lossy(&rotated.stderr));
    let rotated: Value = serde_json::from_slice(&rotated.stdout).expect("a document");
    assert_eq!((&rotated["is_new"], &rotated["access_keys"]), (&json!(true), &json!(2)));
    let new = rotated["key"].as_str().expect("a key").to_owned();
    assert_eq!(listed(&cluster.nodes[0]), [(new.clone(), 2), (old.clone(), 0)]);
    // The stopped node gets the new encryption key without a request, and encrypts new secrets with it.
    cluster.nodes[2].restart();
    wait_until("the new key", CLUSTER_TIMEOUT, || key_file(&cluster.nodes[2]).contains(&new));
    for node in &cluster.nodes {
        for (_, client) in &clients {
            wait_until_accepted(client, node);
        }
    }
    assert!(run_shoal(&cluster.nodes[0], &["key", "delete", &clients[0].0]).status.success());
    create_access_key(&cluster.nodes[2]);
    assert_eq!(listed(&cluster.nodes[1]), [(new, 2), (old, 0)]);
    // Only administrators of the cluster may rotate the key.
    let secrets = Client::anonymous(cluster.nodes[0].host()).post("/api/v1/secrets").send();
    assert_eq!(secrets.status, 401);
}

#[test]
fn the_oldest_key_makes_room_for_the_sixty_fifth_also_at_a_node_that_was_away() {
    let mut cluster = Cluster::start(3);
    let (_, client) = create_access_key(&cluster.nodes[0]);
    let rotate =
        |node: &Server| _ = node.root().post("/api/v1/secrets").send_until_available().assert_status(200);
    (1..64).for_each(|_| rotate(&cluster.nodes[0]));
    let full = key_file(&cluster.nodes[0]);
    assert_eq!(full.lines().count(), 64);
    cluster.nodes[2].stop();
    rotate(&cluster.nodes[0]);
    cluster.nodes[2].restart();
    tests::wait_until("the new key", tests::cluster::CLUSTER_TIMEOUT, || key_file(&cluster.nodes[2]) != full);
    rotate(&cluster.nodes[2]);
    for node in &cluster.nodes {
        let retired = std::fs::read_to_string(node.data_dir().join("secrets.keys.retired")).expect("a file");
        assert!(
            retired.lines().eq(full.lines().take(2))
                && key_file(node).lines().take(62).eq(full.lines().skip(2))
        );
        client.call(node.host(), "DescribeRepositories", &serde_json::json!({})).assert_status(200);
    }
}

#[test]
fn a_voter_is_removed_only_once_the_others_have_its_keys() {
    let mut cluster = Cluster::start(3);
    cluster.make_leader(0);
    cluster.nodes[2].stop();
    let (_, client) = create_access_key(&cluster.nodes[0]);
    let leaving = tests::cluster::node_id(&cluster.nodes[1]).expect("an id");
    let remove = |node: &Server| run_shoal(node, &["node", "remove", &leaving, "--force", "--yes"]);
    assert!(String::from_utf8_lossy(&remove(&cluster.nodes[0]).stderr).contains("encryption keys"));
    cluster.nodes[2].restart();
    wait_until("the removal", CLUSTER_TIMEOUT, || remove(&cluster.nodes[0]).status.success());
    assert!(key_file(&cluster.nodes[2]) == key_file(&cluster.nodes[0]), "a voter lacks the key");
    wait_until_accepted(&client, &cluster.nodes[2]);
}
