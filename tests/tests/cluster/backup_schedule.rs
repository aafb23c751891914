//! Tests the backups that a cluster makes by itself in a directory.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::sha256;
use tests::wait::wait_for;

use crate::cluster::backup::{run_offline, text, without_data};

fn run(cluster: &mut Cluster, arguments: &[&str]) -> Value {
    let answer = cluster.run_shoal(&[arguments, &["-o", "json"]].concat());
    assert!(answer.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&answer.stderr));
    serde_json::from_slice(&answer.stdout).expect("a document")
}

/// Returns the backup files in a directory, sorted.
fn backups(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    let mut names: Vec<String> = names.filter(|name| name.ends_with(".backup")).collect();
    names.sort();
    names
}

#[test]
fn a_cluster_saves_itself_and_copies_only_what_is_new() {
    let mut cluster = Cluster::start(2);
    let first = cluster.nodes[0].root().push_image("team/app", "v1");
    let dir = tempfile::tempdir().expect("a directory");
    let target = dir.path().join("backups");
    fs::create_dir(&target).expect("created");
    run(&mut cluster, &["backup", "schedule", text(&target), "--every", "1h", "--keep", "1"]);
    let saved = wait_for("the first backup", CLUSTER_TIMEOUT, || {
        let status = run(&mut cluster, &["backup", "status"]);
        if status["last"].is_object() { Ok(status["last"].clone()) } else { Err(status.to_string()) }
    });
    assert_eq!((&saved["copied_bytes"], &saved["missing_blobs"]), (&saved["blob_bytes"], &Value::from(0)));

    let second = cluster.nodes[1].root().push_image("team/app", "v2");
    let job = run(&mut cluster, &["job", "run", "backup", "--wait"]);
    assert_eq!(
        job["ended"].as_array().and_then(|runs| runs.last()).expect("a run")["outcome"],
        "done",
        "{job}"
    );
    let status = run(&mut cluster, &["backup", "status"]);
    let new = (second.layer.len() + second.config.len()) as u64;
    assert_eq!(status["last"]["copied_bytes"], new, "{status}");
    assert!(status["next_ms"].as_u64() > status["last"]["time_ms"].as_u64(), "{status}");
    let files = backups(&target);
    assert_eq!(files, [format!("{}.backup", status["last"]["name"].as_str().expect("a name"))]);
    for node in &cluster.nodes {
        let metrics = node.root().get("/metrics").send().assert_status(200).text();
        for metric in
            ["shoal_backup_age_seconds ", "shoal_backup_interval_seconds 3600", "shoal_backup_failures 0"]
        {
            assert!(metrics.contains(metric), "{metric}: {metrics}");
        }
    }

    let (file, blobs) = (target.join(&files[0]), target.join("blobs"));
    run_offline(&["backup", "verify", text(&file), "--blobs", text(&blobs)]).assert_success();
    drop(cluster);
    let mut restored = without_data();
    let data = restored.data_dir();
    run_offline(&["backup", "restore", text(&file), "--blobs", text(&blobs), "--data-dir", text(&data)])
        .assert_success();
    restored.restart();
    // The copies are known from the start, so that none counts as lost.
    let status = run_shoal(&restored, &["status", "-o", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).expect("a document");
    assert_eq!(status["blobs_damaged"], 0, "{status}");
    // The restored cluster must not write to the backups of the old one.
    let status = run_shoal(&restored, &["backup", "status", "-o", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).expect("a document");
    let failure = status["failure"].as_str().unwrap_or_default();
    assert!(failure.contains("restored") && status["next_ms"].is_null(), "{status}");
    for image in [first, second] {
        let layer = restored.root().get(format!("/v2/team/app/blobs/{}", sha256(&image.layer))).send();
        assert_eq!(layer.body, image.layer);
    }
}

#[test]
fn a_backup_does_not_go_to_a_directory_that_is_not_mounted() {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].root().push_image("team/app", "v1");
    let dir = tempfile::tempdir().expect("a directory");
    let (target, elsewhere) = (dir.path().join("backups"), dir.path().join("unmounted"));
    run(&mut cluster, &["backup", "schedule", text(&target)]);
    let wait_for_failure = |cluster: &mut Cluster, words: &str| {
        wait_for(words, CLUSTER_TIMEOUT, || {
            let status = run(cluster, &["backup", "status"]);
            let failure = status["failure"].as_str().unwrap_or_default();
            if failure.contains(words) { Ok(()) } else { Err(status.to_string()) }
        });
    };
    wait_for_failure(&mut cluster, "does not exist on this node");
    fs::create_dir(&target).expect("created");
    run(&mut cluster, &["job", "run", "backup", "--wait", "--fail"]);
    assert_eq!(backups(&target).len(), 1);

    fs::rename(&target, &elsewhere).expect("renamed");
    fs::create_dir(&target).expect("created");
    run(&mut cluster, &["job", "run", "backup", "--wait"]);
    wait_for_failure(&mut cluster, "is the right volume mounted");
    let failed = tests::cluster::run_shoal(&cluster.nodes[0], &["job", "run", "backup", "--wait", "--fail"]);
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert_eq!(fs::read_dir(&target).expect("a directory").count(), 0);
    let metrics = cluster.nodes[0].root().get("/metrics").send().assert_status(200).text();
    assert!(!metrics.contains("shoal_backup_failures 0"), "{metrics}");

    // Another target is tried at once, although the job has just failed.
    let node = node_id(&cluster.nodes[0]).expect("an id");
    let scheduled = run(&mut cluster, &["backup", "schedule", text(&elsewhere), "--node", &node[..8]]);
    assert_eq!(scheduled["schedule"]["node"], node.as_str(), "the beginning of the id stands for the node");
    wait_for("a backup in the other directory", CLUSTER_TIMEOUT, || {
        let status = run(&mut cluster, &["backup", "status"]);
        if status["last"].is_object() && status["failure"].is_null() {
            Ok(())
        } else {
            Err(status.to_string())
        }
    });

    run(&mut cluster, &["backup", "unschedule"]);
    assert!(run(&mut cluster, &["backup", "status"])["schedule"].is_null());
    assert!(!backups(&elsewhere).is_empty());
}

#[test]
fn a_schedule_that_cannot_work_is_refused() {
    let mut cluster = Cluster::start(1);
    for (arguments, words) in [
        ("backups", "directory on the nodes"),
        ("https://registry.example", "directory on the nodes"),
        ("/backups --every 1s", "60 seconds apart"),
        ("/backups --node 0123456789abcdef", "no such node"),
        ("/backups --credential vault", "needs no credential"),
        ("/backups --recovery-key-file /dev/null", "not a recovery key"),
        ("https://registry.example/a --credential vault", "no such credential"),
    ] {
        let command: Vec<&str> = ["backup", "schedule"].into_iter().chain(arguments.split(' ')).collect();
        let answer = cluster.run_shoal(&command);
        let said = String::from_utf8_lossy(&answer.stderr).into_owned();
        assert!(!answer.status.success() && said.contains(words), "{arguments}: {said}");
    }
    cluster.nodes[0].anonymous().get("/api/v1/backup/schedule").send().assert_status(401);
}
