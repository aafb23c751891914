//! Tests clusters that form themselves from one list of addresses and one cluster key.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, free_port, node_id, run_shoal};
use tests::http::Client;
use tests::process::Daemon;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, wait_until};

/// Files that all nodes of a planned cluster have.
struct PlannedCluster {
    directory: TempDir,
    peers: Vec<String>,
}

impl PlannedCluster {
    fn new(nodes: usize) -> Self {
        let directory = TempDir::with_prefix("shoal-forming-").expect("a directory");
        let key = Command::new(shoal_binary()).args(["cluster", "key", "images"]).output().expect("a key");
        assert!(key.status.success(), "{}", String::from_utf8_lossy(&key.stderr));
        fs::write(directory.path().join("cluster.key"), key.stdout).expect("written");
        let peers = (0..nodes).map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let planned = Self { directory, peers };
        let (peers, key_file) = (planned.peers.join(","), planned.key_file());
        let settings = format!("peers = {peers:?}\ncluster_key_file = {key_file:?}\n");
        fs::write(planned.settings_file(), settings).expect("written");
        planned
    }

    fn settings_file(&self) -> PathBuf {
        self.directory.path().join("shoal.toml")
    }

    fn key_file(&self) -> PathBuf {
        self.directory.path().join("cluster.key")
    }

    fn options(&self, place: usize) -> ServerOptions {
        let zone = ["a", "b", "c"][place % 3];
        let (name, file) = (format!("node-{place}"), self.settings_file().display().to_string());
        // Only what differs between nodes of one machine.
        let settings: [(&str, &str); 4] =
            [("--zone", zone), ("--name", &name), ("--peer-listen", &self.peers[place]), ("--config", &file)];
        let arguments = settings.iter().flat_map(|(flag, value)| [(*flag).to_owned(), (*value).to_owned()]);
        let listen = format!("127.0.0.1:{}", free_port());
        let data = Some(self.directory.path().join(&name));
        ServerOptions { arguments: arguments.collect(), listen, data, ..ServerOptions::default() }
    }

    /// Starts a node without waiting until it serves clients. Returns its process and its address for clients.
    fn spawn(&self, options: ServerOptions) -> (Daemon, String) {
        let file = |ending: &str| self.directory.path().join(format!("{}.{ending}", options.listen));
        let password = file("password");
        fs::write(&password, &options.password).expect("written");
        fs::set_permissions(&password, Permissions::from_mode(0o600)).expect("restricted");
        let mut command = Command::new(shoal_binary());
        command.args(["serve", "--listen", &options.listen]).args(&options.arguments);
        command.arg("--data-dir").arg(options.data.as_ref().expect("a directory"));
        command.arg("--root-password-file").arg(password);
        let daemon = Daemon::spawn(&mut command, &file("output"), &file("log")).expect("started");
        (daemon, options.listen)
    }

    /// Starts these nodes at the same time, and waits until they serve clients.
    fn start(&self, places: impl IntoIterator<Item = usize>) -> Cluster {
        let starts: Vec<_> = places.into_iter().map(|place| self.options(place)).collect();
        let starts: Vec<_> =
            starts.into_iter().map(|options| thread::spawn(move || Server::start(options))).collect();
        Cluster { nodes: starts.into_iter().map(|start| start.join().expect("started")).collect() }
    }
}

#[test]
fn nodes_with_the_same_files_become_one_cluster() {
    let planned = PlannedCluster::new(3);
    let mut cluster = planned.start(0..3);
    cluster.wait_for_voters(3);
    let id = cluster.nodes[0].status()["cluster_id"].clone();
    assert!(cluster.nodes.iter().all(|node| node.status()["cluster_id"] == id));
    cluster.wait_for_status("all names", |status| {
        let names = status["nodes"].as_array().into_iter().flatten().filter_map(|node| node["name"].as_str());
        let names: Vec<_> = names.collect();
        let are_all = (0..3).all(|place| names.contains(&format!("node-{place}").as_str()));
        if are_all { Ok(()) } else { Err(format!("{names:?}")) }
    });
    let image = cluster.nodes[0].root().push_image("team/app", "v1");

    // A node that lost its disk joins as a new one.
    let lost = &mut cluster.nodes[2];
    lost.kill();
    fs::remove_dir_all(lost.data_dir()).expect("deleted");
    lost.restart();
    assert_eq!(lost.status()["cluster_id"], id);
    let path = format!("/v2/team/app/blobs/{}", tests::content::sha256(&image.layer));
    lost.root().get(path).send_until_available().assert_status(200);
    cluster.wait_for_status("the earlier record to go", |status| {
        let nodes = status["nodes"].as_array().map_or(0, Vec::len);
        if nodes == 3 { Ok(()) } else { Err(format!("{nodes} nodes")) }
    });
}

#[test]
fn a_removed_node_uses_its_volume_again() {
    let planned = PlannedCluster::new(3);
    let mut cluster = planned.start(0..3);
    cluster.wait_for_voters(3);
    cluster.nodes[2].root().push_image("team/app", "v1");
    let id = node_id(&cluster.nodes[2]).expect("an id");
    let removed = cluster.run_shoal(&["node", "remove", "--drain", &id, "--timeout", "5m"]);
    assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    let node = &mut cluster.nodes[2];
    let marker = node.data_dir().join("removed");
    wait_until("the node to know that it was removed", CLUSTER_TIMEOUT, || marker.exists());
    node.restart();
    assert!(!marker.exists() && node_id(node).is_some_and(|new| new != id));
    cluster.wait_for_voters(3);
    cluster.nodes[2].root().get("/v2/team/app/manifests/v1").send_until_available().assert_status(200);
}

#[test]
fn a_node_that_was_removed_while_it_was_stopped_joins_again_without_an_exit() {
    let planned = PlannedCluster::new(3);
    let mut cluster = planned.start(0..3);
    cluster.wait_for_voters(3);
    let id = node_id(&cluster.nodes[2]).expect("an id");
    cluster.nodes[2].stop();
    let removed = cluster.run_shoal(&["node", "remove", "--drain", &id, "--timeout", "5m"]);
    assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    cluster.nodes[2].restart();
    assert!(node_id(&cluster.nodes[2]).is_some_and(|new| new != id));
}

#[test]
fn a_member_without_its_volume_founds_no_cluster() {
    let mut cluster = Cluster::start(2);
    let first = cluster.nodes[0].options_mut().arguments.clone();
    let first = first.iter().skip_while(|argument| *argument != "--peer-listen").nth(1).expect("an address");
    let lost = &mut cluster.nodes[1];
    lost.kill();
    fs::remove_dir_all(lost.data_dir()).expect("deleted");
    // As after the first start: the join token is used up, so its line is gone.
    lost.options_mut().arguments = vec!["--peers".to_owned(), first.clone()];
    let said = format!("{:#}", lost.try_restart().expect_err("it must not found a cluster"));
    assert!(said.contains("mount its volume") && said.contains("--cluster-key-file"), "{said}");
}

#[test]
fn the_cluster_key_replaces_the_password_of_root() {
    let planned = PlannedCluster::new(1);
    let cluster = planned.start([0]);
    let run = |key_file: &Path| {
        let mut command = Command::new(shoal_binary());
        command.args(["status", "--url", &cluster.nodes[0].url(), "--cluster-key-file"]).arg(key_file);
        command.output().expect("an answer")
    };
    let answer = run(&planned.key_file());
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
    let refused = run(&PlannedCluster::new(1).key_file());
    assert_eq!(refused.status.code(), Some(1), "another key");
}

#[test]
fn nodes_that_are_killed_meanwhile_become_one_cluster() {
    let planned = PlannedCluster::new(3);
    // Stops each node at other moments: while it looks for others, founds the cluster, joins or waits for a vote.
    for pause_ms in [300, 900, 1700, 2600] {
        let nodes = [0, 1, 2].map(|place| planned.spawn(planned.options(place)));
        for (mut node, _) in nodes {
            thread::sleep(Duration::from_millis(pause_ms));
            node.kill();
        }
    }
    let mut cluster = planned.start([2, 0, 1]);
    cluster.wait_for_voters(3);
    let id = cluster.nodes[0].status()["cluster_id"].clone();
    assert!(cluster.nodes.iter().all(|node| node.status()["cluster_id"] == id));
}

#[test]
fn a_single_planned_node_needs_no_other() {
    let planned = PlannedCluster::new(1);
    let mut cluster = planned.start([0]);
    let id = cluster.nodes[0].status()["cluster_id"].clone();
    cluster.nodes[0].restart();
    assert_eq!(cluster.nodes[0].status()["cluster_id"], id);
}

#[test]
fn without_a_planned_node_no_client_is_served() {
    let planned = PlannedCluster::new(2);
    let (_first, host) = planned.spawn(planned.options(0));
    let client = Client::anonymous(&host);
    let respond = |path: &str| {
        let response = client.get(path).try_send().map_err(|error| error.to_string())?;
        Ok::<_, String>((response.status, String::from_utf8_lossy(&response.body).into_owned()))
    };
    wait_for("the missing node to be named", CLUSTER_TIMEOUT, || match respond("/readyz")? {
        (503, reason) if reason.contains(&planned.peers[1]) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(respond("/healthz").expect("a response").0, 200);
    assert_eq!(respond("/v2/").expect("a response").0, 503);
    let second = planned.start([1]);
    wait_for("the first node to be ready", CLUSTER_TIMEOUT, || match respond("/readyz")? {
        (200, _) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    drop(second);
}

#[test]
fn the_metrics_key_opens_metrics_and_nothing_else() {
    let planned = PlannedCluster::new(1);
    let cluster = planned.start([0]);
    let mut command = Command::new(shoal_binary());
    let keys = command.args(["cluster", "key", "--derive-from"]).arg(planned.key_file()).output();
    let keys = String::from_utf8(keys.expect("the keys").stdout).expect("a text");
    let metrics =
        keys.lines().find_map(|line| line.strip_prefix("metrics key")).expect("a metrics key").trim();
    let client = Client::bearer(cluster.nodes[0].host(), metrics);
    client.get("/metrics").send().assert_status(200);
    client.get("/api/v1/status").send().assert_status(401);
    let other = "0".repeat(metrics.len());
    Client::bearer(cluster.nodes[0].host(), &other).get("/metrics").send().assert_status(401);
}

#[test]
fn a_node_with_another_key_is_refused_with_the_reason() {
    let planned = PlannedCluster::new(1);
    let cluster = planned.start([0]);
    let stranger = PlannedCluster::new(1);
    let options = ServerOptions {
        arguments: [
            ("--peers", planned.peers[0].clone()),
            ("--peer-listen", stranger.peers[0].clone()),
            ("--cluster-key-file", stranger.key_file().display().to_string()),
        ]
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect(),
        ..stranger.options(0)
    };
    let (_node, host) = stranger.spawn(options);
    wait_for("the reason", CLUSTER_TIMEOUT, || {
        let response =
            Client::anonymous(&host).get("/readyz").try_send().map_err(|error| error.to_string())?;
        let body = String::from_utf8_lossy(&response.body).into_owned();
        if body.contains("the secret in the key is not that of cluster images") { Ok(()) } else { Err(body) }
    });
    drop(cluster);
}

/// A node that was restored from a backup has such a data directory too.
#[test]
fn a_node_with_data_announces_its_address_in_the_list_once_it_gets_a_key() {
    let planned = PlannedCluster::new(1);
    let listed = planned.peers[0].replace("127.0.0.1", "localhost");
    let arguments = vec!["--peer-listen".to_owned(), planned.peers[0].clone()];
    let listen = format!("127.0.0.1:{}", free_port());
    let mut node = Server::start(ServerOptions { arguments, listen, ..ServerOptions::default() });
    let key_file = planned.key_file().display().to_string();
    node.options_mut().arguments.extend([
        "--peers".into(),
        listed.clone(),
        "--cluster-key-file".into(),
        key_file,
    ]);
    node.restart();
    wait_until("the address from the list", CLUSTER_TIMEOUT, || {
        String::from_utf8_lossy(&run_shoal(&node, &["node", "list", "-o", "json"]).stdout).contains(&listed)
    });
}
