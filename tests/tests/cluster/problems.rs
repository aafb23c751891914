//! Provokes problems of a cluster. `shoal status` must show each of them with a command, until it is solved.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use proto::wire::peer::{JoinRequest, join_reply::Outcome};
use serde_json::Value;
use tests::advice::{follow_advice, problem, run_advice, wait_for_problem, wait_for_solution};
use tests::blob_files::blob_file;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::sha256;
use tests::malicious_peer::{self, MaliciousPeer};
use tests::mock_server::{MockServer, respond};
use tests::server::workspace;
use tests::tls::{AUTHORITY, CERTIFICATE};
use tests::volume::{FileSystem, Volume};
use tests::wait::wait_for;
use tests::{Server, clock, wait_until};

/// Size of a disk that other programs fill, and the bytes that they leave: a tenth.
const VOLUME_MIB: u64 = 400;
const LEFT_BYTES: u64 = 40 << 20;

/// Returns the problems that `node` reports. `None`: it does not respond.
fn problems(node: &Server) -> Option<Vec<Value>> {
    node.try_status().ok()?["problems"].as_array().cloned()
}

fn has_metric(node: &Server, kind: &str, count: u32) -> bool {
    let line = format!("shoal_problems{{kind=\"{kind}\"}} {count}");
    node.root().get("/metrics").send().text().lines().any(|found| found == line)
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn a_lost_node_is_named_until_it_is_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let clock = folder.path().join("clock");
    clock::set(&clock, "+0");
    let mut cluster = Cluster::start_with(3, |_, options| clock::use_clock_file(options, &clock));
    let leader = cluster.leader();
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let [lost_id, other_id] = [lost, other].map(|place| node_id(&cluster.nodes[place]).expect("an id"));
    cluster.nodes[lost].kill();
    let node = &cluster.nodes[leader];
    let away = wait_for_problem(node, "node-away");
    assert_eq!(
        (&away["subject"], &away["command"]),
        (&lost_id.as_str().into(), &"systemctl start shoal".into())
    );
    assert!(away["since_ms"].as_u64().is_some(), "{away}");
    wait_for_problem(node, "no-spare-voter");
    let shown = String::from_utf8_lossy(&run_shoal(node, &["status"]).stdout).into_owned();
    assert!(shown.contains(&format!("PROBLEM: node {lost_id} does not respond")), "{shown}");
    // On a busy machine, the other node may lead by now.
    let running = [leader, other].map(|place| &cluster.nodes[place]);
    let lines = ["no voter may fail".to_owned(), format!("node {lost_id} does not respond")];
    let is_logged = |node: &Server| lines.iter().all(|line| node.log().contains(line));
    wait_until("the log and the metric to say so", CLUSTER_TIMEOUT, || {
        running.iter().any(|node| is_logged(node) && has_metric(node, "node-away", 1))
    });
    // One node of three has no copy.
    node.root().push_image("team/app", "v1");
    assert_eq!(problem(node, "too-few-copies"), None, "new blobs get a minute for their copies");
    clock::set(&clock, "+2m");
    // The time of the cluster advances with its next change.
    assert!(run_shoal(node, &["repo", "create", "team/other"]).status.success());
    wait_for_problem(node, "too-few-copies");

    cluster.nodes[other].kill();
    let lonely = wait_for_problem(&cluster.nodes[leader], "no-quorum");
    assert!(lonely["remedy"].as_str().is_some_and(|remedy| remedy.contains(&other_id)), "{lonely}");
    cluster.nodes[other].restart();
    cluster.nodes[lost].restart();
    let node = &cluster.nodes[leader];
    for kind in ["no-quorum", "node-away", "no-spare-voter", "too-few-copies"] {
        wait_for_solution(node, kind);
    }
    wait_until("the metric to say so", CLUSTER_TIMEOUT, || has_metric(node, "node-away", 0));
    let logs = || cluster.nodes.iter().map(Server::log).collect::<String>();
    wait_until("the log of the leader to say so", CLUSTER_TIMEOUT, || {
        logs().contains("no longer a problem: no voter may fail")
    });
}

#[test]
fn a_blob_without_a_good_copy_is_a_problem_until_it_is_pushed_again() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let content = b"a layer";
    let digest = node.root().push_blob("team/app", content);
    assert_eq!(digest, sha256(content));
    fs::remove_file(blob_file(&node.data_dir(), &digest).expect("a copy")).expect("removed");
    let path = format!("/v2/team/app/blobs/{digest}");
    wait_until("the loss to be noticed", CLUSTER_TIMEOUT, || node.root().get(&path).send().status == 503);
    let listed = run_advice(node, "damaged-blobs", &[]);
    assert!(listed.contains(&digest) && listed.contains("team/app"), "{listed}");
    node.root().push_blob("team/app", content);
    wait_for_solution(node, "damaged-blobs");
}

#[test]
#[ignore = "needs root and faketime: tests/run"]
fn a_nearly_full_disk_a_wrong_clock_and_another_release_are_shown_until_they_are_mended() {
    let folder = tempfile::tempdir().expect("a folder");
    let clock = folder.path().join("clock");
    clock::set(&clock, "+0");
    let volume = Volume::new(FileSystem::Ext4, VOLUME_MIB);
    let cluster = Cluster::start_with(2, |place, options| {
        if place == 1 {
            options.data = Some(volume.path().join("data"));
            clock::use_clock_file(options, &clock);
        }
    });
    let [node, other] = [0, 1].map(|place| &cluster.nodes[place]);
    let other_id = node_id(other).expect("an id");
    let ballast = volume.fill(LEFT_BYTES);
    clock::set(&clock, "+90");
    // An edge of which only the join request is real.
    let edge = MaliciousPeer::new();
    let token = malicious_peer::create_token(node, &["--edge"]);
    let request = JoinRequest { release: "0.0.9".to_owned(), ..edge.join_request(&token, "c") };
    assert!(matches!(edge.send_join_request(&token, &request), Outcome::JoinAccepted(_)));

    let expected: [&str; 6] = [
        &format!("PROBLEM: the disk of node {other_id} is "),
        "shoal gc run --now",
        &format!("PROBLEM: the clock of node {other_id} is "),
        "timedatectl set-ntp true",
        "PROBLEM: the nodes run different releases: 0.0.9 ",
        "systemctl restart shoal",
    ];
    wait_for("all problems to be shown", CLUSTER_TIMEOUT, || {
        let shown = String::from_utf8_lossy(&run_shoal(node, &["status"]).stdout).into_owned();
        let missing = expected.iter().find(|text| !shown.contains(**text));
        missing.map_or(Ok(()), |text| Err(format!("no {text:?} in {shown}")))
    });
    wait_for("the percentage of df", CLUSTER_TIMEOUT, || {
        let df = Command::new("df").arg("--output=pcent").arg(volume.path()).output().expect("df runs");
        let percent: String = String::from_utf8_lossy(&df.stdout).matches(char::is_numeric).collect();
        let shown = String::from_utf8_lossy(&run_shoal(node, &["status"]).stdout).into_owned();
        let is_equal = shown.contains(&format!("{other_id} is {percent} % full"));
        if is_equal { Ok(()) } else { Err(format!("not {percent} % in {shown}")) }
    });

    fs::remove_file(ballast).expect("removed");
    clock::set(&clock, "+0");
    let removed = run_shoal(node, &["node", "remove", &edge.node_id().to_string()]);
    assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    for kind in ["clocks-apart", "different-releases"] {
        wait_for_solution(node, kind);
    }
    // The first node has the disk of this machine, which may be nearly full, too.
    let is_full = |problem: &Value| problem["kind"] == "disk-filling" && problem["subject"] == *other_id;
    wait_until("the disk to have room", CLUSTER_TIMEOUT, || {
        problems(node).is_some_and(|problems| !problems.iter().any(is_full))
    });
}

/// Issues a new certificate for the node's key. `issuer` is added to the file.
fn replace_certificate(node: &Server, days: u32, issuer: &str) {
    let arguments = format!(
        "x509 -req -in request.pem -CA {AUTHORITY} -CAkey ca.key -CAcreateserial -days {days} -extfile extensions \
         -out new.pem"
    );
    let folder = node.file("");
    let issued = Command::new("openssl").args(arguments.split_whitespace()).current_dir(&folder).output();
    assert!(issued.expect("openssl").status.success());
    let read = |name: &str| fs::read_to_string(folder.join(name)).expect("a file");
    fs::write(folder.join("new.pem"), read("new.pem") + issuer).expect("a file");
    fs::rename(folder.join("new.pem"), folder.join(CERTIFICATE)).expect("a file");
}

#[test]
fn a_certificate_that_ends_or_lacks_its_issuer_is_a_problem() {
    // The other node has no certificate, so that it can be asked when that of the second one is over.
    let cluster = Cluster::start_with(2, |place, options| options.tls = place == 1);
    let [node, served] = [0, 1].map(|place| &cluster.nodes[place]);
    wait_for_problem(node, "certificate-incomplete");
    let issuer = fs::read_to_string(served.authority()).expect("a certificate");
    assert_eq!(problem(node, "certificate-expires"), None);
    for (days, text) in [(5, "expires on"), (0, "expired on")] {
        replace_certificate(served, days, &issuer);
        wait_for("the end of the certificate", CLUSTER_TIMEOUT, || {
            let found = problem(node, "certificate-expires").unwrap_or_default();
            let is_right = found["summary"].as_str().is_some_and(|summary| summary.contains(text));
            if is_right { Ok(()) } else { Err(found.to_string()) }
        });
    }
    assert_eq!(problem(node, "certificate-incomplete"), None);
    replace_certificate(served, 30, &issuer);
    wait_for_solution(node, "certificate-expires");
}

#[test]
fn a_failed_job_is_a_problem_until_it_succeeds() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let broken = is_broken.clone();
    let receiver = MockServer::start(move |_, stream| {
        let status = if broken.load(Relaxed) { "503 Service Unavailable" } else { "200 OK" };
        respond(stream, status, &[], b"")
    });
    let cluster = Cluster::start_with(1, |_, options| {
        options.arguments.extend(["--outgoing-networks", "127.0.0.1"].map(str::to_owned));
    });
    let node = &cluster.nodes[0];
    let url = format!("http://{}/", receiver.host());
    assert!(run_shoal(node, &["webhook", "set", "chat", &url]).status.success());
    node.root().push_image("team/app", "v1");
    wait_for_problem(node, "failed-job");
    is_broken.store(false, Relaxed);
    follow_advice(node, "failed-job");
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn an_overdue_backup_is_a_problem_until_there_is_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let [clock, target, moved] = ["clock", "backups", "moved"].map(|name| folder.path().join(name));
    clock::set(&clock, "+0");
    let cluster = Cluster::start_with(1, |_, options| clock::use_clock_file(options, &clock));
    let node = &cluster.nodes[0];
    fs::create_dir(&target).expect("a folder");
    let schedule = ["backup", "schedule", &target.to_string_lossy(), "--every", "1h"];
    assert!(run_shoal(node, &schedule).status.success());
    wait_until("the first backup", CLUSTER_TIMEOUT, || {
        let status = run_shoal(node, &["backup", "status", "--output", "json"]).stdout;
        serde_json::from_slice::<Value>(&status).is_ok_and(|status| status["last"].is_object())
    });
    assert_eq!(problem(node, "old-backup"), None);
    // Backups fail, because the target is a file.
    fs::rename(&target, &moved).expect("moved");
    fs::write(&target, "").expect("a file");
    clock::set(&clock, "+3h");
    // The time of the cluster advances with its next change.
    assert!(run_shoal(node, &["repo", "create", "team/app"]).status.success());
    wait_for_problem(node, "old-backup");
    fs::remove_file(&target).expect("removed");
    fs::rename(&moved, &target).expect("moved");
    follow_advice(node, "old-backup");
}

#[test]
fn old_advisories_are_a_problem_until_new_ones_are_imported() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(problem(node, "old-advisories"), None, "without advisories, none are old");
    let folder = tempfile::tempdir().expect("a folder");
    let ecosystem = folder.path().join("all");
    fs::create_dir(&ecosystem).expect("a folder");
    let advisories = workspace().join("node/advisories/tests/real/all.zip");
    fs::copy(advisories, ecosystem.join("all.zip")).expect("advisories");
    let imported = run_shoal(node, &["vulndb", "import", &folder.path().to_string_lossy()]);
    assert!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    let old = wait_for_problem(node, "old-advisories");
    assert!(old["command"].as_str().is_some_and(|command| command == "shoal scan enable"), "{old}");
    let now = Command::new("date").args(["--utc", "+%FT%TZ"]).output().expect("the date").stdout;
    let now = String::from_utf8_lossy(&now);
    let advisory = serde_json::json!({
        "id": "DEBIAN-CVE-2026-0001", "modified": now.trim(),
        "affected": [{"package": {"ecosystem": "Debian:12", "name": "shoaltest"}, "versions": ["1.0-1"]}],
    });
    let zip = node.file("all.zip");
    fs::write(&zip, tests::content::advisory_archive(&advisory)).expect("a file");
    // Without --force, so few advisories are taken for a broken download.
    let imported = run_shoal(node, &["vulndb", "import", &zip.to_string_lossy(), "--force"]);
    assert!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    wait_for_solution(node, "old-advisories");
}
