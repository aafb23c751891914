//! Providers in a cluster: keys that change, deletions, and edges with and without a link.

use serde_json::json;
use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::console::sign_in_token;
use tests::http::Client;
use tests::issuer::{BegunSignIn, Issuer, SigningKey, allow_loopback, exchange, last_cookie};
use tests::wait::wait_until;

use crate::sign_on::{configure, shoal};

/// Waits until `node` has all changes that the leader has.
fn catch_up(cluster: &Cluster, node: &Server) {
    shoal(&cluster.nodes[0], "repo list");
    let tags = |node: &Server, index: &str| {
        node.root().get("/v2/ci/app/tags/list").header("shoal-min-index", index).send_until_available()
    };
    let index = tags(&cluster.nodes[0], "0").header("shoal-index").expect("an index").to_owned();
    wait_until("the node to be current", CLUSTER_TIMEOUT, || tags(node, &index).header("warning").is_none());
}

fn setup() -> (Cluster, Server, Issuer) {
    let mut cluster = Cluster::start_with(3, |_, options| allow_loopback(options));
    let edge = cluster.join_edge(&["--stale-tags", "--outgoing-networks", "127.0.0.0/8"]);
    let issuer = configure(&cluster.nodes[0]);
    cluster.nodes[0].root().push_image("ci/app", "v1");
    cluster.nodes.iter().chain([&edge]).for_each(|node| catch_up(&cluster, node));
    (cluster, edge, issuer)
}

#[test]
fn a_new_key_works_at_every_node_and_a_deletion_ends_all_tokens() {
    let (cluster, edge, issuer) = setup();
    let nodes: Vec<&Server> = cluster.nodes.iter().chain([&edge]).collect();
    let (old, reads) = (issuer.sign(&json!({})), issuer.state.lock().key_reads);
    issuer.state.lock().key = SigningKey::generate();
    let token = issuer.sign(&json!({}));
    let status = |node: &Server, user: &str, token: &str| {
        Client::basic(node.host(), user, token).get("/v2/").send().status
    };
    for node in &nodes {
        assert_eq!(status(node, "role/ci", &token), 200);
    }
    assert_eq!(issuer.state.lock().key_reads, reads + 1, "the first node has stored the key for all");
    for _ in 0..10 {
        assert_eq!(status(nodes[0], "role/ci", &old), 401, "the key was withdrawn");
    }
    assert_eq!(issuer.state.lock().key_reads, reads + 1, "one read a minute");

    // The browser changes between the edge and a full node.
    let begun = BegunSignIn::at(&edge.anonymous(), "corp");
    let code = issuer.code(&begun, &json!({"sub": "1", "preferred_username": "alice", "groups": "dev"}));
    let cookie = last_cookie(&begun.finish(&nodes[1].anonymous(), "corp", &format!("code={code}")));
    let of_alice = sign_in_token(&edge.anonymous(), &cookie);
    Client::basic(edge.host(), "alice", &of_alice).push_image("dev/app", "v1");
    let exchanged = exchange(&edge.anonymous(), "ci", &token, &[]).assert_status(200).json();
    let logins = [
        ("alice", of_alice.as_str()),
        ("role/ci", exchanged["access_token"].as_str().expect("a token")),
        ("role/ci", &token),
    ];
    let assert_all = |wanted| {
        for node in &nodes {
            catch_up(&cluster, node);
            assert_eq!(logins.map(|(user, token)| status(node, user, token)), [wanted; 3]);
            let page = node.anonymous().get("/access").header("cookie", &cookie).send();
            assert_eq!(page.status == 200, wanted == 200);
        }
    };
    assert_all(200);
    shoal(nodes[0], "provider delete corp --yes");
    assert_all(401);
}

#[test]
fn an_edge_that_cannot_reach_the_issuer_gets_a_new_key_from_the_leader() {
    let mut cluster = Cluster::start_with(1, |_, options| allow_loopback(options));
    // Without `--outgoing-networks`, the edge connects to nothing on loopback.
    let (edge, issuer) = (cluster.join_edge(&[]), configure(&cluster.nodes[0]));
    cluster.nodes[0].root().push_image("ci/app", "v1");
    catch_up(&cluster, &edge);
    issuer.state.lock().key = SigningKey::generate();
    Client::basic(edge.host(), "role/ci", &issuer.sign(&json!({}))).get("/v2/").send().assert_status(200);
}

#[test]
fn an_edge_without_a_link_accepts_tokens_and_its_own_work_only_there() {
    let (mut cluster, edge, issuer) = setup();
    assert!(edge.root().has_manifest("ci/app", "v1"));
    edge.root().get("/v2/ci/app/manifests/v1").send().assert_status(200);
    cluster.nodes.iter_mut().for_each(Server::pause);
    issuer.state.lock().is_down = true;
    let token = issuer.sign(&json!({}));
    let exchanged = exchange(&edge.anonymous(), "ci", &token, &[]).assert_status(200).json();
    let of_edge = exchanged["access_token"].as_str().expect("a token");
    for password in [&token, of_edge] {
        Client::basic(edge.host(), "role/ci", password)
            .get("/v2/ci/app/manifests/v1")
            .send()
            .assert_status(200);
    }
    cluster.nodes.iter_mut().for_each(Server::resume);
    Client::basic(cluster.nodes[0].host(), "role/ci", of_edge).get("/v2/").send().assert_status(401);
}
