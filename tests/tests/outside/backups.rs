//! Tests backups in another registry.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::distribution::Distribution;
use tests::process::{CommandResult, run_command};
use tests::server::shoal_binary;
use tests::wait::wait_for;

use crate::outside::Fixture;

fn shoal(arguments: &[&str]) -> CommandResult {
    run_command(Command::new(shoal_binary()).args(arguments), b"", Duration::from_secs(300)).expect("it ends")
}

#[test]
fn a_backup_goes_to_another_registry_and_comes_back() {
    let outside = Distribution::start(true);
    let fixture = Fixture::new(1, &[]);
    fixture.root(0).push_image("team/app", "v1");
    let run = |arguments: &[&str]| {
        let done = run_shoal(fixture.node(), arguments);
        assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
        done.stdout
    };
    let secret = fixture.node().file("secret");
    std::fs::write(&secret, "secret").expect("a file");
    let (secret, url) = (secret.to_str().expect("a path"), format!("http://{}", outside.host()));
    run(&["credential", "set", "vault", &url, "--login", "user", "--secret", secret]);
    run(&["backup", "schedule", &format!("{url}/backups/shoal"), "--credential", "vault"]);
    let name = wait_for("the first backup", CLUSTER_TIMEOUT, || {
        let status: Value = serde_json::from_slice(&run(&["backup", "status", "-o", "json"])).expect("JSON");
        status["last"]["name"].as_str().map(str::to_owned).ok_or_else(|| status.to_string())
    });

    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).display().to_string();
    let login = ["--url", &url, "--user", "user", "--password-file", secret];
    for tag in ["latest", &name] {
        let fetch = ["backup", "fetch", "backups/shoal", &path("fetched"), "--tag", tag];
        shoal(&[&fetch[..], &login].concat()).assert_success();
        let file = path(&format!("fetched/{tag}.backup"));
        shoal(&["backup", "verify", &file, "--blobs", &path("fetched/blobs")]).assert_success();
    }
    let missing = ["backup", "fetch", "backups/shoal", &path("fetched"), "--tag", "never"];
    let missing = shoal(&[&missing[..], &login].concat()).assert_failure();
    assert!(missing.stderr.contains("has no backup with the tag never"), "{}", missing.stderr);
    let file = path("fetched/latest.backup");
    let restored = shoal(&[
        "backup",
        "restore",
        &file,
        "--blobs",
        &path("fetched/blobs"),
        "--data-dir",
        &path("data"),
        "-o",
        "json",
    ]);
    let restored: Value = serde_json::from_slice(&restored.assert_success().stdout).expect("JSON");
    assert_eq!(restored["missing"], serde_json::json!([]));
}
