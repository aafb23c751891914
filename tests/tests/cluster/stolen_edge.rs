//! Tests which secrets are on the disk of an edge, and the steps of `docs/guides/edge-fleet.md` after a theft.

use std::process::{Command, Output};

use serde_json::json;
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, free_port, node_id, run_shoal};
use tests::file_search::{is_in_files, password_hashes};
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_account, create_user, put_policy};
use tests::process::Daemon;
use tests::server::shoal_binary;
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, wait_until};

const OTHER_ACCOUNT: &str = "111122223333";
const IMAGE: &str = "/v2/shop/app/manifests/v1";

fn run(node: &Server, command: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &command.split(' ').collect::<Vec<_>>())
}

fn join_shop_edge(cluster: &mut Cluster, more: &[&str]) -> Server {
    let token = cluster.token(&[&["--edge", "--repositories", "shop/*"], more].concat());
    cluster.join_edge_with_token(&token)
}

/// Waits until the files of the edge have the hashes of these users and no others.
fn wait_for_users(edge: &Server, users: &[&Client]) {
    wait_for("the hashes of the edge", CLUSTER_TIMEOUT, || match password_hashes(&edge.data_dir()).len() {
        count if count == users.len() => Ok(()),
        count => Err(format!("{count} instead of {}", users.len())),
    });
    for user in users {
        wait_until("a pull", CLUSTER_TIMEOUT, || user.with_host(edge.host()).get(IMAGE).send().status == 200);
    }
}

#[test]
fn a_limited_edge_has_the_hashes_of_its_users_and_of_administrators_only_by_its_token() {
    let mut cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.root().push_image("shop/app", "v1");
    create_account(node, OTHER_ACCOUNT);
    let [till, billing, admin] =
        ["till", "billing", "admin"].map(|name| create_user(node, DEFAULT_ACCOUNT, name));
    run(node, "grant till pull shop/*");
    run(node, "grant billing push billing/*");
    put_policy(node, DEFAULT_ACCOUNT, "user/admin", "all", &allow("*", "*"));
    let robot: serde_json::Value =
        serde_json::from_str(&run(node, "robot create site --pull shop/* --output json")).expect("JSON");

    let edge = join_shop_edge(&mut cluster, &[]);
    wait_for_users(&edge, &[&till]);
    for user in [&billing, &admin, &edge.root(), &Client::basic(edge.host(), "root", "!")] {
        let refusal = user.with_host(edge.host()).get(IMAGE).send().assert_status(401).text();
        assert!(refusal.contains("this edge does not know the password"), "{refusal}");
    }
    let refusal = run_shoal(&edge, &["status"]);
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("--admin-passwords"), "{refusal:?}");
    let [user, password] = ["user", "password"].map(|name| robot[name].as_str().expect("a login"));
    Client::basic(edge.host(), user, password).get(IMAGE).send_until_available().assert_status(200);

    let trusted = join_shop_edge(&mut cluster, &["--admin-passwords"]);
    wait_for_users(&trusted, &[&till, &admin, &trusted.root()]);
}

#[test]
fn hashes_come_and_go_with_permissions() {
    let mut cluster = Cluster::start(1);
    let mut edge = join_shop_edge(&mut cluster, &[]);
    let node = &cluster.nodes[0];
    node.root().push_image("shop/app", "v1");
    let till = create_user(node, DEFAULT_ACCOUNT, "till");
    run(node, "group create staff");
    run(node, "user join till --group staff");
    for (grant, revoke) in [
        ("grant till pull shop/*", "revoke till pull shop/*"),
        ("grant group/staff pull shop/app", "user leave till --group staff"),
    ] {
        run(node, grant);
        wait_for_users(&edge, &[&till]);
        run(node, revoke);
        wait_for_users(&edge, &[]);
    }

    let ecr = SigningClient::new(&access_key(node));
    let call = |operation, input| {
        ecr.call(node.host(), operation, &input).assert_status(200);
    };
    let principal = json!({"AWS": format!("arn:aws:iam::{DEFAULT_ACCOUNT}:user/till")});
    let mut policy = json!({"Version": "2012-10-17", "Statement": [{"Sid": "till", "Effect": "Allow", "Action": "ecr:*", "Principal": principal}]});
    call("SetRepositoryPolicy", json!({"repositoryName": "shop/app", "policyText": policy.to_string()}));
    wait_for_users(&edge, &[&till]);
    edge.kill();
    call("DeleteRepositoryPolicy", json!({"repositoryName": "shop/app"}));
    edge.restart();
    wait_for_users(&edge, &[]);
    policy["Statement"][0]["Resource"] = json!(format!("arn:aws:ecr:local:{DEFAULT_ACCOUNT}:repository/*"));
    call("PutRegistryPolicy", json!({"policyText": policy.to_string()}));
    wait_for_users(&edge, &[&till]);
    put_policy(node, DEFAULT_ACCOUNT, "user/till", "admin", &allow("shoal:ManageCluster", "*"));
    wait_for_users(&edge, &[]);
}

#[test]
fn no_edge_has_the_url_of_a_webhook() {
    let receiver = MockServer::start(|_, stream| respond(stream, "200 OK", &[], b""));
    let mut cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(["--outgoing-networks", "127.0.0.1"].map(str::to_owned))
    });
    let url = format!("http://{}/secret-path", receiver.host());
    run(&cluster.nodes[0], &format!("webhook set before {url}"));
    let edges = [cluster.join_edge(&[]), join_shop_edge(&mut cluster, &["--admin-passwords"])];
    let node = &cluster.nodes[0];
    run(node, &format!("webhook set after {url}"));
    node.root().push_image("shop/app", "v1");
    wait_until("an event", CLUSTER_TIMEOUT, || {
        receiver.requests().iter().any(|request| request.target == "/secret-path")
    });
    assert!(run(node, "webhook list").contains(&url));
    assert!(run(&edges[0], "webhook list").contains("(encrypted)"));
    for mut edge in edges {
        edge.root().get(IMAGE).send_until_available().assert_status(200);
        edge.stop();
        assert!(is_in_files(&edge.data_dir(), "shop/app") && !is_in_files(&edge.data_dir(), "secret-path"));
    }
}

fn shoal(arguments: &[&str]) -> Output {
    Command::new(shoal_binary()).args(arguments).output().expect("shoal runs")
}

#[test]
fn a_removed_edge_cannot_return_once_the_cluster_key_is_new() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    for name in ["old", "new"] {
        std::fs::write(path(name), shoal(&["cluster", "key", "images"]).stdout).expect("written");
        let derived = shoal(&["cluster", "key", "--derive-from", &path(name)]).stdout;
        let derived = String::from_utf8_lossy(&derived);
        let edge_key = derived.lines().next().and_then(|line| line.split(' ').next_back()).expect("a key");
        std::fs::write(path(&format!("{name}-edge")), edge_key).expect("written");
    }
    let peer = format!("127.0.0.1:{}", free_port());
    let start = |key: &str, listen: &str| {
        let arguments = ["--peers", &peer, "--peer-listen", listen, "--cluster-key-file", &path(key)];
        Server::start(ServerOptions {
            arguments: arguments.map(str::to_owned).into(),
            ..ServerOptions::default()
        })
    };
    std::fs::copy(path("old"), path("current")).expect("copied");
    let node = start("current", &peer);
    let [mut stolen, mut other] = [(); 2].map(|()| start("old-edge", "127.0.0.1:0"));
    let id = node_id(&stolen).expect("an id");
    stolen.kill();

    std::fs::copy(path("new"), path("current")).expect("copied");
    run(&node, &format!("node remove {id} --force --yes"));
    let is_accepted = |key| {
        shoal(&["node", "list", "--url", &node.url(), "--cluster-key-file", &path(key)]).status.success()
    };
    assert!(is_accepted("new") && !is_accepted("old"));
    let mut again = Command::new(shoal_binary());
    again
        .args(["serve", "--listen", "127.0.0.1:0", "--data-dir", &path("empty")])
        .args(&stolen.options_mut().arguments);
    let again = Daemon::spawn(&mut again, path("output").as_ref(), path("log").as_ref()).expect("started");
    wait_until("the old key to be refused", CLUSTER_TIMEOUT, || {
        again.tail().contains("the secret in the key is not that of cluster")
    });

    other.restart();
    node.root().push_image("shop/app", "v1");
    for edge in [other, start("new-edge", "127.0.0.1:0")] {
        edge.root().get(IMAGE).send_until_available().assert_status(200);
    }
}
