//! Applies the advice for problems that no other test brings about. `architecture/advice.rs` lists all such tests.

use std::fs;
use std::process::Command;

use tests::advice::{follow_advice, run_advice, run_advised_command, wait_for_problem, wait_for_solution};
use tests::cluster::Cluster;
use tests::content::unique_bytes;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_account, create_user};
use tests::server::shoal_binary;
use tests::volume::{FileSystem, Volume};
use tests::{Server, ServerOptions, clock};

const OTHER_ACCOUNT: &str = "111122223333";

#[test]
fn a_third_node_joins_with_the_advised_token() {
    let cluster = Cluster::start(2);
    let token = run_advice(&cluster.nodes[0], "no-spare-voter", &[]);
    let _third = cluster.join_edge_with_token(token.trim());
    wait_for_solution(&cluster.nodes[0], "no-spare-voter");
}

#[test]
fn an_expiring_token_of_another_account_is_revoked() {
    let node = Server::start(ServerOptions::default());
    create_account(&node, OTHER_ACCOUNT);
    create_user(&node, OTHER_ACCOUNT, "alice");
    command_output(&node, OTHER_ACCOUNT, &["robot", "create", "ci", "--of", "alice", "--ttl", "2d"]);
    let remedy = wait_for_problem(&node, "robot-expires")["remedy"].to_string();
    assert!(remedy.contains(&format!("as an administrator of {OTHER_ACCOUNT}")), "{remedy}");
    run_advice(&node, "robot-expires", &["--user", &format!("{OTHER_ACCOUNT}/root")]);
    wait_for_solution(&node, "robot-expires");
}

#[test]
fn a_prefetch_rule_without_nodes_is_a_problem_until_it_is_removed() {
    let node = Server::start(ServerOptions::default());
    command_output(&node, DEFAULT_ACCOUNT, &["prefetch", "set", "team/app:v*", "--edges"]);
    follow_advice(&node, "prefetch-without-nodes");
}

#[test]
#[ignore = "needs root and faketime: tests/run"]
fn the_advised_collection_frees_a_full_disk() {
    let (folder, volume) = (tempfile::tempdir().expect("a folder"), Volume::new(FileSystem::Ext4, 400));
    let file = folder.path().join("clock");
    clock::set(&file, "+0");
    let mut options = ServerOptions { data: Some(volume.path().join("data")), ..ServerOptions::default() };
    clock::use_clock_file(&mut options, &file);
    let node = Server::start(options);
    node.root().push_blob("team/app", &unique_bytes(32 << 20));
    volume.fill(40 << 20);
    // The regular collection keeps an unused blob for a day.
    clock::advance(&node, &file, "+2h");
    follow_advice(&node, "disk-filling");
}

#[test]
fn an_edge_of_a_restored_cluster_is_told_to_join_again() {
    let mut cluster = Cluster::start(1);
    let (mut edge, full) = (super::outbox::edge(&mut cluster, "1MiB"), &mut cluster.nodes[0]);
    let [backup, data] = [full.file("backup"), full.data_dir()].map(|path| path.display().to_string());
    command_output(full, DEFAULT_ACCOUNT, &["backup", "save", &backup]);
    full.kill();
    fs::remove_dir_all(&data).expect("removed");
    let restore = ["backup", "restore", &backup, "--data-dir", &data];
    assert!(Command::new(shoal_binary()).args(restore).output().expect("shoal runs").status.success());
    full.restart();

    let problem = wait_for_problem(&edge, "no-quorum");
    assert!(
        problem["remedy"].as_str().is_some_and(|remedy| remedy.contains("another cluster id")),
        "{problem}"
    );
    let id = |node: &Server| node.status()["cluster_id"].as_str().expect("an id").to_owned();
    let shown = run_advised_command(full, &problem, &[]);
    assert!(shown.contains(&id(full)) && !shown.contains(&id(&edge)), "{shown}");
    let image = edge.root().push_image("team/app", "v1");
    assert!(command_output(&edge, DEFAULT_ACCOUNT, &["edge", "outbox", "list"]).contains("team/app:v1"));
    edge.root().assert_pulls(&image);
    edge.kill();
    fs::remove_dir_all(edge.data_dir()).expect("removed");
    let mut from_flag = edge.options_mut().arguments.iter_mut().skip_while(|word| *word != "--join");
    *from_flag.nth(1).expect("the token") = cluster.token(&["--edge"]);
    edge.restart();
    wait_for_solution(&edge, "no-quorum");
}
