//! Tests `shoal` commands on real clusters: replacing nodes, votes, layouts, tokens, completions and status.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Output};

use flate2::read::GzDecoder;
use rustix::process::Signal;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::sha256;
use tests::http::{self, Client};
use tests::process::Daemon;
use tests::registry::Image;
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions, wait_until};

fn out(answer: &Output) -> String {
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
    String::from_utf8_lossy(&answer.stdout).into_owned()
}

fn json(cluster: &mut Cluster, arguments: &[&str]) -> serde_json::Value {
    let answer = cluster.run_shoal(&[arguments, &["--output", "json"]].concat());
    serde_json::from_str(&out(&answer)).expect("a document")
}

/// Checks that the command failed with exit code 1 and a message that contains `words`.
fn assert_refused(answer: &Output, words: &str) {
    let said = String::from_utf8_lossy(&answer.stderr).into_owned();
    assert_eq!(answer.status.code(), Some(1), "{said}");
    assert!(said.contains(words), "{said}");
}

fn wait_for_copies(cluster: &mut Cluster) {
    cluster.wait_for_status("all copies to be made", |status| {
        let done = status["blobs_under_copied"] == 0 && status["is_recounting"] == false;
        if done { Ok(()) } else { Err(status.to_string()) }
    });
}

fn assert_pulls(node: &Server, images: &[Image]) {
    for image in images {
        let path = format!("/v2/{}/blobs/{}", image.repository, sha256(&image.layer));
        wait_until("the layer to be served", CLUSTER_TIMEOUT, || {
            let answer = node.root().get(&path).send();
            answer.status == 200 && answer.body == image.layer
        });
    }
}

#[test]
fn a_node_takes_over_from_a_living_one_and_from_a_dead_one() {
    let mut cluster = Cluster::start(3);
    let images: Vec<_> = (0..5).map(|_| cluster.nodes[1].root().push_image("team/kept", "v1")).collect();
    wait_for_copies(&mut cluster);
    cluster.join();
    let [first, second, third, fourth] =
        [0, 1, 2, 3].map(|place| node_id(&cluster.nodes[place]).expect("an id"));
    let wrong = "ffffffffffffffff";
    assert_refused(&cluster.run_shoal(&["node", "replace", &first, &first]), "itself");
    assert_refused(&cluster.run_shoal(&["node", "replace", wrong, &fourth]), "no such node");
    assert_refused(&cluster.run_shoal(&["node", "replace", &third, wrong]), "no such node");
    // Replace a running node, which gives up its copies itself.
    let replaced = cluster.run_shoal(&["node", "replace", &third, &fourth, "--timeout", "5m"]);
    println!("{}{}", String::from_utf8_lossy(&replaced.stderr), out(&replaced));
    let listed = out(&cluster.run_shoal(&["node", "list"]));
    assert!(!listed.contains(&third) && listed.contains(&fourth), "{listed}");
    cluster.nodes[2].kill();
    assert_refused(&cluster.run_shoal(&["node", "replace", &third, &fourth]), "no such node");
    // Replace a dead node, whose copies must first be restored from other nodes.
    cluster.join();
    let fifth = node_id(&cluster.nodes[4]).expect("an id");
    cluster.nodes[1].kill();
    let replaced = cluster.run_shoal(&["node", "replace", &second, &fifth, "--timeout", "5m"]);
    println!("{}{}", String::from_utf8_lossy(&replaced.stderr), out(&replaced));
    cluster.wait_for_status("three voters that are well, and all copies", |status| {
        let figures = (&status["voters"], &status["voters_well"], &status["blobs_under_copied"]);
        if figures == (&3.into(), &3.into(), &0.into()) { Ok(()) } else { Err(status.to_string()) }
    });
    println!("{}", out(&cluster.run_shoal(&["status"])));
    for place in [0, 3, 4] {
        assert_pulls(&cluster.nodes[place], &images);
    }
}

#[test]
fn a_layout_is_made_as_planned_or_not_at_all() {
    let mut cluster = Cluster::start(3);
    cluster.join();
    (0..5).for_each(|_| drop(cluster.nodes[0].root().push_image("team/moved", "v1")));
    wait_for_copies(&mut cluster);
    let id = node_id(&cluster.nodes[3]).expect("an id");
    let plan = json(&mut cluster, &["layout", "plan", "--drain", &id]);
    println!("{}", out(&cluster.run_shoal(&["layout", "plan", "--drain", &id])));
    assert_eq!(plan["blobs"], 10, "{plan}");
    assert_eq!(plan["is_complete"], true);
    let traffic = plan["nodes"].as_array().expect("nodes");
    let given =
        traffic.iter().find(|node| node["node"] == id.as_str()).map(|node| node["copies_out"].clone());
    assert_eq!(
        given.unwrap_or(0.into()),
        plan["moved_blobs"],
        "each of its copies moves to another node: {plan}"
    );
    let version = plan["version"].to_string();
    // Change the capacity of another node, so that the plan is outdated.
    let other = node_id(&cluster.nodes[1]).expect("an id");
    let weighed = ["--node", &other, "--capacity", "2TiB"];
    json(&mut cluster, &[&["layout", "apply", "--version", &version][..], &weighed].concat());
    let stale = cluster.run_shoal(&["layout", "apply", "--version", &version, "--drain", &id]);
    assert_refused(&stale, "plan again");
    let shown = out(&cluster.run_shoal(&["node", "show", &other]));
    assert!(shown.contains("counted as 2.0 TiB"), "{shown}");
    // The same change can be applied again with the same version.
    let again = json(&mut cluster, &[&["layout", "apply", "--version", &version][..], &weighed].concat());
    assert!(again["version"].as_u64() > plan["version"].as_u64(), "{again}");
    let plan = json(&mut cluster, &["layout", "plan", "--drain", &id]);
    let version = plan["version"].to_string();
    json(&mut cluster, &["layout", "apply", "--version", &version, "--drain", &id]);
    wait_until("the node to have no copies", CLUSTER_TIMEOUT, || {
        json(&mut cluster, &["node", "show", &id])["copies"] == 0
    });
    wait_for_copies(&mut cluster);
    let all: Vec<String> = cluster.nodes.iter().map(|node| node_id(node).expect("an id")).collect();
    let nobody: Vec<&str> = all.iter().flat_map(|id| ["--drain", id]).collect();
    assert_refused(&cluster.run_shoal(&[&["layout", "plan"], &nobody[..]].concat()), "no node would be left");
    assert_refused(&cluster.run_shoal(&["layout", "plan", "--drain", "ffff"]), "no such node");
    assert_refused(&cluster.run_shoal(&["layout", "plan", "--drain", &id, "--drain", &id]), "twice");
    assert_eq!(cluster.run_shoal(&["layout", "plan"]).status.code(), Some(2));
}

#[test]
fn votes_are_pinned_and_what_would_end_the_cluster_is_refused() {
    let mut cluster = Cluster::start(1);
    let only = node_id(&cluster.nodes[0]).expect("an id");
    assert_refused(&cluster.run_shoal(&["node", "pin", &only, "--never"]), "only voter");
    assert_refused(&cluster.run_shoal(&["node", "drain", &only]), "no other node");
    assert_refused(&cluster.run_shoal(&["node", "remove", &only]), "only voter");
    assert_refused(&cluster.run_shoal(&["node", "remove", "--force", &only]), "only voter");
    let edge = cluster.join_edge(&[]);
    let edge = node_id(&edge).expect("an id");
    assert_refused(&cluster.run_shoal(&["node", "pin", &edge]), "never votes");
    assert_refused(&cluster.run_shoal(&["node", "drain", &edge]), "no copies");
    assert_refused(&cluster.run_shoal(&["node", "replace", &only, &edge]), "edge");
    assert_refused(&cluster.run_shoal(&["layout", "plan", "--node", &edge, "--capacity", "1GiB"]), "edge");
    assert_refused(&cluster.run_shoal(&["node", "pin", "ffff"]), "no such node");
    assert_refused(&cluster.run_shoal(&["node", "unpin", "../status"]), "no such node");
    cluster.join();
    cluster.wait_for_status("two voters", |status| {
        if status["voters"] == 2 { Ok(()) } else { Err(status.to_string()) }
    });
    let second = node_id(&cluster.nodes[1]).expect("an id");
    for _ in 0..2 {
        let shown = out(&cluster.run_shoal(&["node", "pin", "--never", &second]));
        assert!(shown.contains("never a voter"), "{shown}");
    }
    cluster.wait_for_status("one voter", |status| {
        if status["voters"] == 1 { Ok(()) } else { Err(status.to_string()) }
    });
    out(&cluster.run_shoal(&["node", "unpin", &second]));
    let two = |status: &serde_json::Value| {
        if status["voters"] == 2 { Ok(()) } else { Err(status.to_string()) }
    };
    cluster.wait_for_status("two voters again", two);
    // The leader may give up its vote only after another node leads.
    let leads = cluster.leader();
    let leader = node_id(&cluster.nodes[leads]).expect("an id");
    out(&cluster.run_shoal(&["node", "pin", "--never", &leader]));
    cluster.wait_for_status("the other one alone", |status| {
        let is_other = status["leader"].as_str().is_some_and(|other| other != leader);
        if status["voters"] == 1 && is_other { Ok(()) } else { Err(status.to_string()) }
    });
    out(&cluster.run_shoal(&["node", "unpin", &leader]));
    cluster.wait_for_status("two voters at the end", two);
}

#[test]
fn tokens_are_listed_without_secrets_and_revoked() {
    let mut cluster = Cluster::start(1);
    let token = json(&mut cluster, &["token", "create", "--edge"]);
    let (id, text) = (token["id"].as_str().expect("an id"), token["token"].as_str().expect("a token"));
    let listed = out(&cluster.run_shoal(&["token", "list"]));
    assert!(listed.contains(id) && listed.contains("edge") && listed.contains("open"), "{listed}");
    assert!(!listed.contains(text), "{listed}");
    out(&cluster.run_shoal(&["token", "revoke", id]));
    assert_refused(&cluster.run_shoal(&["token", "revoke", id]), "no such token");
    assert_refused(&cluster.run_shoal(&["token", "revoke", "zz"]), "no such token");
    let arguments = vec!["--join".to_owned(), text.to_owned()];
    let refused = Server::try_start(ServerOptions { arguments, ..ServerOptions::default() });
    assert!(refused.is_err(), "the node joined with a revoked token");
    let used = cluster.token(&[]);
    let arguments = vec!["--join".to_owned(), used];
    let node = Server::start(ServerOptions { arguments, ..ServerOptions::default() });
    let listed = out(&cluster.run_shoal(&["token", "list"]));
    assert!(listed.contains(&format!("used by {}", node_id(&node).expect("an id"))), "{listed}");
    assert!(!listed.contains(id), "{listed}");
}

#[test]
fn completions_and_exit_codes_are_there_without_a_node() {
    let run = |arguments: &[&str]| {
        std::process::Command::new(shoal_binary())
            .args(arguments)
            .env("SHOAL_PASSWORD", "x")
            .output()
            .expect("shoal")
    };
    for shell in ["bash", "zsh", "fish"] {
        let script = out(&run(&["completions", shell]));
        assert!(script.contains("SHOAL_COMPLETE"), "{shell}");
    }
    assert!(out(&run(&["--help"])).contains("Exit codes: 0 done"));
    assert_eq!(run(&["completions", "cmd"]).status.code(), Some(2));
    assert_eq!(run(&["status", "--url", "http://127.0.0.1:1"]).status.code(), Some(3));
    assert_eq!(run(&["layout", "plan", "--node", "a", "--capacity", "much"]).status.code(), Some(2));
}

/// Checks that `--watch` shows the status again and again, until Ctrl-C ends it.
fn assert_watches_until_interrupted(node: &Server) {
    let [password, output, log] = ["watch.password", "watch.output", "watch.log"].map(|name| node.file(name));
    fs::write(&password, node.password()).expect("written");
    fs::set_permissions(&password, Permissions::from_mode(0o600)).expect("restricted");
    // If a shell runs the tests in the background, they ignore SIGINT, and so would `shoal`.
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(shoal_binary()).args(["status", "--watch=100ms"]);
    command.args(["--url", &node.url()]).arg("--password-file").arg(password);
    let mut watch = Daemon::spawn(&mut command, &output, &log).expect("started");
    wait_until("the status to be shown twice", CLUSTER_TIMEOUT, || {
        fs::read_to_string(&output).is_ok_and(|shown| shown.matches("answered by").count() > 1)
    });
    watch.signal(Signal::INT).expect("sent");
    let status = wait_for("the command to end", CLUSTER_TIMEOUT, || {
        watch.ended().expect("a status").ok_or("still running")
    });
    // A shell shows this signal as exit code 130.
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()), "{}", watch.tail());
}

#[test]
fn status_shows_every_node_and_what_may_fail() {
    let mut cluster = Cluster::start(3);
    for node in &cluster.nodes {
        wait_for("each node to show all nodes", CLUSTER_TIMEOUT, || {
            let shown = run_shoal(node, &["status", "--output", "json"]);
            let status: serde_json::Value = serde_json::from_slice(&shown.stdout).expect("a document");
            let nodes = status["nodes"].as_array().expect("nodes");
            let are_shown = (&status["voters_well"], &status["zone_spare"]) == (&3.into(), &true.into())
                && nodes.iter().filter(|node| node["lag_entries"].is_u64()).count() == 3
                && nodes.iter().filter(|node| node["role"] == "leader").count() == 1;
            if are_shown { Ok(()) } else { Err(status.to_string()) }
        });
    }
    cluster.wait_for_status("the disks and clocks of all nodes", |status| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        let are_shown = nodes.all(|node| node["free_bytes"].is_u64() && node["clock_seconds_ahead"].is_i64());
        if are_shown { Ok(()) } else { Err(status.to_string()) }
    });
    assert_watches_until_interrupted(&cluster.nodes[0]);
    let dead = node_id(&cluster.nodes[2]).expect("an id");
    cluster.nodes[2].kill();
    cluster.wait_for_status("the dead node to be seen", |status| {
        let well = (&status["voters_well"], &status["zone_spare"], &status["quorum"]);
        if well == (&2.into(), &false.into(), &true.into()) { Ok(()) } else { Err(status.to_string()) }
    });
    let shown = out(&cluster.run_shoal(&["status"]));
    let line = shown.lines().find(|line| line.starts_with(&dead)).expect("its line");
    assert!(line.contains("no answer") && shown.contains("none may fail"), "{shown}");
    println!("{shown}");
}

/// Transfers the leadership with a command to `node`, and returns its output. Repeats it while no other node can take
/// over: a voter must first have all log entries, which takes longer on a busy machine.
fn transfer_leadership(node: &Server, to: &[&str]) -> String {
    wait_for("a transfer of the leadership", CLUSTER_TIMEOUT, || {
        let answer = run_shoal(node, &[&["node", "transfer-leadership"], to].concat());
        let is_done = answer.status.success();
        let said = if is_done { answer.stdout } else { answer.stderr };
        let said = String::from_utf8_lossy(&said).into_owned();
        if is_done { Ok(said) } else { Err(said) }
    })
}

#[test]
fn the_leadership_is_transferred_to_another_voter() {
    let mut cluster = Cluster::start(3);
    let ids: Vec<String> = cluster.nodes.iter().map(|node| node_id(node).expect("an id")).collect();
    let first = cluster.leader();
    // Each node accepts the command, also for itself, and a part of an id is enough.
    for sender in 0..3 {
        let next = (first + 1 + sender) % 3;
        let shown = transfer_leadership(&cluster.nodes[sender], &[&ids[next][..8]]);
        assert!(shown.contains(&ids[next]) && shown.contains("leader"), "{shown}");
        cluster.wait_for_status("all nodes to know the new leader", |status| {
            if status["leader"] == ids[next].as_str() { Ok(()) } else { Err(status.to_string()) }
        });
        cluster.nodes[sender].root().push_image("team/app", "v1");
    }
    // Nobody is named, so another node must lead afterwards.
    let before = &ids[cluster.leader()];
    let shown = transfer_leadership(&cluster.nodes[0], &[]);
    assert!(!shown.contains(before.as_str()), "{shown}");
    assert_refused(&cluster.run_shoal(&["node", "transfer-leadership", "ffffffffffffffff"]), "no such node");
    assert_refused(&cluster.run_shoal(&["node", "transfer-leadership", "?"]), "no such node");
    for line in ["this node leads the cluster now", "this node transferred the leadership to another one"] {
        wait_until(line, CLUSTER_TIMEOUT, || cluster.nodes.iter().any(|node| node.log().contains(line)));
    }
    let edge = cluster.join_edge(&[]);
    assert_refused(&run_shoal(&edge, &["node", "transfer-leadership"]), "edge");
    let edge = node_id(&edge).expect("an id");
    assert_refused(&cluster.run_shoal(&["node", "transfer-leadership", &edge]), "never leads");
}

#[test]
fn a_single_voter_keeps_the_leadership() {
    let mut cluster = Cluster::start(1);
    assert_refused(&cluster.run_shoal(&["node", "transfer-leadership"]), "only voter");
}

/// Returns the files in a compressed archive, with their names.
fn unpack(path: &Path) -> BTreeMap<String, String> {
    let file = fs::File::open(path).expect("the archive");
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let read = archive.entries().expect("files").map(|entry| {
        let (mut entry, mut text) = (entry.expect("a file"), String::new());
        entry.read_to_string(&mut text).expect("text");
        (entry.path().expect("a name").display().to_string(), text)
    });
    read.collect()
}

#[test]
fn a_support_bundle_has_what_helps_and_no_secrets() {
    let mut cluster = Cluster::start(2);
    let robot = json(&mut cluster, &["robot", "create", "ci", "--pull", "team/*"]);
    let mut secrets = vec![cluster.nodes[0].password().to_owned(), cluster.token(&[])];
    secrets.extend(robot["password"].as_str().map(str::to_owned));
    let arguments = &cluster.nodes[1].options_mut().arguments;
    secrets.extend(arguments.windows(2).find(|pair| pair[0] == "--join").map(|pair| pair[1].clone()));
    for node in &cluster.nodes {
        // The log has refused logins, too.
        let wrong = Client::basic(node.host(), "root", "a-wrong-password");
        wrong.get("/v2/").send().assert_status(401);
        node.root().push_image("team/app", "v1");
    }
    assert_eq!(secrets.len(), 4, "the passwords and tokens of this test");
    secrets.push("a-wrong-password".to_owned());
    let encoded: Vec<String> =
        secrets.iter().map(|secret| http::basic("root", secret).replace("Basic ", "")).collect();

    let path = cluster.nodes[0].file("support.tar.gz");
    let answer = cluster.run_shoal(&["support-bundle", path.to_str().expect("a path")]);
    let shown = out(&answer);
    assert!(!shown.contains("missing"), "{shown}");
    let files = unpack(&path);
    for id in [0, 1].map(|place| node_id(&cluster.nodes[place]).expect("an id")) {
        assert!(files[&format!("{id}/settings.json")].contains("\"zone\""));
        assert!(files[&format!("{id}/metrics.txt")].contains("shoal_ready 1"));
        assert!(files[&format!("{id}/log.txt")].contains("this node is ready for clients"));
        assert!(files[&format!("{id}/release.txt")].starts_with("shoal "));
        assert!(files["status.json"].contains(&id));
    }
    for (name, text) in &files {
        for secret in secrets.iter().chain(&encoded) {
            assert!(!text.contains(secret.as_str()), "{name} has a secret");
        }
    }
    cluster.nodes[1].kill();
    cluster.wait_for_status("the dead node to be seen", |status| {
        if status["voters_well"] == 1 { Ok(()) } else { Err(status.to_string()) }
    });
    let shown = out(&cluster.run_shoal(&["support-bundle", path.to_str().expect("a path")]));
    assert!(shown.contains("does not respond"), "{shown}");
}
