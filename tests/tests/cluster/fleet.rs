//! Tests what the centre knows about its edges: their problems, their images and their pulls.

use std::process::Command;

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::content::unique_bytes;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::registry::Image;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

fn run(node: &Server, command: &str) -> Value {
    let arguments: Vec<&str> = command.split(' ').chain(["--json"]).collect();
    serde_json::from_str(&command_output(node, DEFAULT_ACCOUNT, &arguments)).expect("a document")
}

/// Waits until the document at `path` has all these texts.
fn wait_for_texts(node: &Server, path: &str, texts: &[&str]) -> Value {
    wait_for(&format!("{texts:?} in {path}"), CLUSTER_TIMEOUT, || {
        let answer = node.root().get(format!("/api/v1/{path}")).send();
        if texts.iter().all(|text| answer.text().contains(text)) {
            Ok(answer.json())
        } else {
            Err(answer.text())
        }
    })
}

/// Waits until so many nodes have a copy of the pull by root at the node `id`.
fn wait_for_copies(cluster: &Cluster, id: &str, count: usize) {
    tests::wait_until("copies of the pull", CLUSTER_TIMEOUT, || {
        let folders = cluster
            .nodes
            .iter()
            .flat_map(|node| node.data_dir().join(format!("audit-copies/{id}/audit-pulls")).read_dir());
        let texts = folders.flatten().flatten().flat_map(|file| std::fs::read_to_string(file.path()));
        texts.filter(|text| text.lines().any(|line| !line.contains("robot"))).count() >= count
    });
}

/// Returns the name and the password of a robot that may only pull.
fn create_robot(node: &Server) -> [String; 2] {
    let robot = run(node, "robot create till --pull shop/*");
    ["user", "password"].map(|field| robot[field].as_str().expect("a text").to_owned())
}

/// Returns the exit code and the document of `shoal prefetch wait`.
fn wait_as([user, password]: &[String; 2], node: &Server, image: &str, timeout: &str) -> (i32, Value) {
    let mut command = Command::new(shoal_binary());
    command.args(["prefetch", "wait", image, "--timeout", timeout, "--json", "--url", &node.url()]);
    let output = command.env("SHOAL_USER", user).env("SHOAL_PASSWORD", password).output().expect("shoal");
    (output.status.code().expect("an exit code"), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

#[test]
fn the_centre_sees_releases_problems_and_pulls_also_after_its_leader_is_destroyed() {
    const SIZE: u64 = 2 << 20;
    let mut cluster = Cluster::start(3);
    let robot = create_robot(&cluster.nodes[0]);
    let shop = cluster.join_edge(&["--region", "shops", "--stale-tags", "--wide-area-budget", "4MiB/month"]);
    let mut ship = cluster.join_edge(&["--region", "ships", "--name", "ship", "--may-be-away", "1s"]);
    ship.kill();
    let node = &cluster.nodes[0];
    node.root().push(&Image::with_layer("shop/till", unique_bytes(SIZE as usize)), "v1");
    run(node, "prefetch set shop/*:v* --edges");
    assert_eq!(wait_as(&robot, node, "shop/till:v1", "1s").0, 4);
    ship.restart();
    let (code, rollout) = wait_as(&robot, node, "shop/till:v1", "2m");
    assert_eq!((code, &rollout["complete_sites"]), (0, &json!(2)), "{rollout}");
    // An edge without a report is asked, and its cost follows with the report.
    wait_for("the cost of both edges", CLUSTER_TIMEOUT, || {
        let cost = &wait_as(&robot, node, "shop/till:v1", "2m").1["cost"];
        let bytes: u64 = ["cluster_bytes", "peer_bytes"].iter().filter_map(|part| cost[part].as_u64()).sum();
        if bytes.abs_diff(2 * SIZE) < SIZE / 10 { Ok(()) } else { Err(cost.to_string()) }
    });

    let other = node.root().push_blob("other/app", &unique_bytes(3 << 19));
    shop.root().get(format!("/v2/other/app/blobs/{other}")).send().assert_status(200);
    ship.kill();
    cluster.nodes.iter_mut().for_each(Server::kill);
    Client::basic(shop.host(), &robot[0], &robot[1])
        .get("/v2/shop/till/manifests/v1")
        .send()
        .assert_status(200);
    std::thread::scope(|scope| cluster.nodes.iter_mut().for_each(|node| _ = scope.spawn(|| node.restart())));
    let (pulls, pull) = ("audit/pulls?image=shop/till:v1", ["robot/root/till", "shops/d"]);
    wait_for_texts(&cluster.nodes[0], pulls, &pull);
    let leader = cluster.leader();
    cluster.nodes[leader].root().head("/v2/shop/till/manifests/v1").send().assert_status(200);
    let leader_id = cluster.nodes[leader].id();
    wait_for_copies(&cluster, &leader_id, 1);

    cluster.nodes[leader].kill();
    let node = &cluster.nodes[(leader + 1) % 3];
    wait_for_texts(node, pulls, &[pull[0], pull[1], "local/", "silent-node", "edges-behind"]);
    wait_for_texts(node, "status", &["edge-budgets"]);
    // The crash may have lost the ship's own setting.
    run(node, "node label ship may-be-away=1s");
    wait_for_texts(node, "status", &["1 edge is away: ship"]);
    assert_eq!(run(node, "edge remove --away 0s --yes")["removed"][0]["name"], "ship");
    assert_eq!(run(node, "edge list")["edges"].as_array().map(Vec::len), Some(1));
    wait_for_texts(node, "audit/all?last=9", &["shoal:RemoveEdge"]);

    run(node, &format!("node remove {leader_id} --force --yes"));
    wait_for_copies(&cluster, &leader_id, 2);
    wait_for_texts(node, pulls, &[pull[0], "local/", "removed-node"]);
}

#[test]
fn pulls_of_a_platform_count_once_for_their_index_and_need_a_permission_to_be_seen() {
    let node = Server::start(ServerOptions::default());
    let (digests, login) = (node.root().push_platforms("shop/till", "v1"), create_robot(&node));
    let robot = Client::basic(node.host(), &login[0], &login[1]);
    for _ in 0..3 {
        robot.head(format!("/v2/shop/till/manifests/{}", digests[1])).send().assert_status(200);
    }
    wait_for_texts(&node, "audit/pulls?image=shop/till:v1", &["robot/root/till"]);
    let count = |command| run(&node, command).to_string().matches("allowed: pulled").count();
    assert_eq!(["audit --all-nodes", "audit --all-nodes --pulls"].map(count), [0, 1]);
    for path in [
        "audit/pulls?image=shop/till:v1",
        "audit/all",
        "edges",
        "edges/traffic",
        "rollouts",
        "rollouts/show?image=other/app:v1",
    ] {
        let status = robot.get(format!("/api/v1/{path}")).send().status;
        assert!([401, 403].contains(&status), "{path}: {status}");
    }

    let code = |image| wait_as(&login, &node, image, "1m").0;
    assert_eq!(code("shop/till:v1"), 1, "no rule");
    let said = command_output(&node, DEFAULT_ACCOUNT, &["prefetch", "set", "shop/*:v*", "--edges"]);
    assert!(said.contains("selects no node"), "{said}");
    assert_eq!(code("shop/till:v1"), 1, "no node");
    run(&node, "prefetch set shop/*:v* --region local");
    assert_eq!(["shop/till:v1", "shop/till:v2"].map(code), [0, 1]);

    let index = run(&node, "image pulls shop/till:v1")["digest"].clone();
    run(&node, "image delete shop/till:v1 --yes");
    let pulls =
        run(&node, &format!("image pulls shop/till@{} --since 0s", index.as_str().expect("a digest")));
    assert_eq!(pulls["pullers"].as_array().map(Vec::len), Some(1), "an entry stands for an hour: {pulls}");
}

#[test]
fn an_image_that_clients_pull_outside_the_window_is_complete() {
    let mut cluster = Cluster::start(1);
    let (edge, node) = (cluster.join_edge(&[]), &cluster.nodes[0]);
    let image = node.root().push_image("shop/till", "v1");
    let hour = (std::time::UNIX_EPOCH.elapsed().expect("a time").as_secs() / 3600 + 12) % 24;
    run(node, &format!("prefetch set shop/till:v1 --edges --window {hour:02}:00-{hour:02}:30"));
    tests::wait_until("the rule", CLUSTER_TIMEOUT, || edge.metric("shoal_prefetch_missing_bytes") > 0);
    for blob in [&image.config, &image.layer] {
        edge.root()
            .get(format!("/v2/shop/till/blobs/{}", tests::content::sha256(blob)))
            .send()
            .assert_status(200);
    }
    run(node, "prefetch wait shop/till:v1 --timeout 1m");
}
