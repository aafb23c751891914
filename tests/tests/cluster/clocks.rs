//! The cluster's time follows most clocks, and can be set back if all of them were ahead.

use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::advice::{problem, run_advice, wait_for_problem};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::http::Client;
use tests::issuer::now_s;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, put_policy};
use tests::signing_client::SigningClient;
use tests::{Server, clock, wait_until};

fn shoal(node: &Server, line: &str) -> Value {
    let arguments: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    serde_json::from_str(&command_output(node, DEFAULT_ACCOUNT, &arguments)).expect("JSON")
}

/// Pushes an image, and returns by how many days its date is ahead.
fn days_ahead(node: &Server, tag: &str) -> u64 {
    node.root().push_image("team/app", tag);
    let response = node.root().head(format!("/v2/team/app/manifests/{tag}")).send_until_available();
    let date = httpdate::parse_http_date(response.header("last-modified").expect("a date")).expect("a date");
    (date.duration_since(std::time::UNIX_EPOCH).expect("a time").as_secs() + 3600).saturating_sub(now_s())
        / 86_400
}

#[test]
fn one_wrong_clock_changes_nothing_and_three_are_repaired() {
    let folder = TempDir::new().expect("a folder");
    let files = [0, 1, 2].map(|node| folder.path().join(node.to_string()));
    let set_all = |clock| files.iter().for_each(|file| clock::set(file, clock));
    set_all("+0");
    let mut cluster = Cluster::start_with(3, |node, options| clock::use_clock_file(options, &files[node]));
    let (edge, leader) = (cluster.join_edge(&[]), cluster.leader());
    let robot = shoal(&cluster.nodes[0], "robot create ci --pull team/* --ttl 90d");
    let status = |node: &Server| {
        let text = |name| robot[name].as_str().expect("a text");
        Client::basic(node.host(), text("user"), text("password")).get("/v2/").send().status
    };

    clock::set(&files[leader], "+365d");
    assert_eq!(days_ahead(&cluster.nodes[leader], "first"), 0);
    wait_until("another leader", CLUSTER_TIMEOUT, || cluster.leader() != leader);
    let nodes: Vec<&Server> = cluster.nodes.iter().chain([&edge]).collect();
    let wait_for_status = |wanted| {
        wait_until("the robot's status", CLUSTER_TIMEOUT, || nodes.iter().all(|node| status(node) == wanted))
    };
    wait_for_status(200);

    let deleted = nodes[0].root().push_image("team/old", "v1");
    shoal(nodes[0], "image delete team/old:v1 --yes");
    set_all("+365d");
    wait_for_status(401);
    assert_eq!(days_ahead(nodes[0], "second"), 365);
    let key = SigningClient::new(&shoal(nodes[0], "access-key create"));
    let session = key.with_clock_ahead(Duration::from_secs(365 * 86_400)).session(nodes[0].host());
    shoal(nodes[0], &format!("backup schedule {} --yes", folder.path().display()));
    let last_backup = || shoal(nodes[0], "backup status")["last"].clone();
    wait_until("a backup", CLUSTER_TIMEOUT, || last_backup().is_object());
    let late_backup = last_backup();
    set_all("+0");
    wait_for_problem(nodes[0], "time-ahead");
    shoal(nodes[0], "gc run");
    let repaired = run_advice(nodes[1], "time-ahead", &["--json"]);
    assert!(serde_json::from_str::<Value>(&repaired).expect("JSON")["set_back_ms"].is_u64());
    assert!(shoal(nodes[0], "image trash team/old").to_string().contains(&deleted.digest));
    assert_eq!(problem(nodes[0], "time-ahead"), None);
    wait_for_status(200);
    assert_eq!(days_ahead(nodes[2], "third"), 0);
    assert!(last_backup()["time_ms"].as_u64() < Some((now_s() + 3600) * 1000));
    wait_until("a backup with the right name", CLUSTER_TIMEOUT, || {
        last_backup()["name"] != late_backup["name"]
    });
    // It would otherwise last for a year.
    session.call_sts(nodes[1].host(), "Action=GetCallerIdentity").assert_status(400);
    assert!(shoal(nodes[1], "time repair")["set_back_ms"].is_null());
    shoal(nodes[0], "quota set in-use-days 0");
    shoal(nodes[0], "lifecycle set team/app --keep-last 2 --yes");
    shoal(nodes[0], "lifecycle run team/app --yes");
    assert_eq!(nodes[0].root().tags("team/app"), ["second", "third"]);
}

#[test]
fn a_clock_that_is_behind_prolongs_no_permission_and_hides_no_pull() {
    let folder = TempDir::new().expect("a folder");
    let (file, started_s) = (folder.path().join("clock"), now_s());
    clock::set(&file, "+0");
    let cluster = Cluster::start_with(1, |_, options| clock::use_clock_file(options, &file));
    let node = &cluster.nodes[0];
    let (image, alice) =
        (node.root().push_image("team/app", "v1"), create_user(node, DEFAULT_ACCOUNT, "alice"));
    let until_yesterday = json!({"NumericLessThan": {"aws:EpochTime": (started_s - 86_400).to_string()}});
    let policy = json!({"Statement": {"Effect": "Allow", "Action": "ecr:*", "Resource": "*", "Condition": until_yesterday}});
    put_policy(node, DEFAULT_ACCOUNT, "user/alice", "visit", &policy.to_string());
    shoal(node, "lifecycle set team/app --keep-last 2 --yes");

    clock::set(&file, "-30d");
    node.root().assert_pulls(&image);
    // A run first reports the pulls of its node.
    shoal(node, "lifecycle run team/app --yes");
    let pulled_s = shoal(node, "image list team/app")[0]["last_pulled_ms"].as_u64().expect("a pull") / 1000;
    let status = alice.get("/v2/team/app/tags/list").send().status;
    assert_eq!((status, started_s.saturating_sub(pulled_s) / 86_400), (403, 0));
}
