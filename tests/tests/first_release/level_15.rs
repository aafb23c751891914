//! Tests the data of format level 15: its markers, and the logins whose rules level 16 changes.

use std::process::Command;

use serde_json::Value;
use tests::advice::follow_advice;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::http::Client;
use tests::issuer::now_s;
use tests::process::run_command;
use tests::server::shoal_binary;
use tests::{Server, clock, wait::wait_for};

use crate::first_release::{LEVEL_15, assert_same_responses, expected, run, start, text, unpack};

fn client(server: &Server, login: &str) -> Client {
    let login = &expected(LEVEL_15)["logins"][login];
    Client::basic(server.host(), text(&login["user"]), text(&login["password"]))
}

/// Waits until the password of the linked user has an end, and returns it in seconds since 1970.
fn end_of_password(server: &Server) -> u64 {
    wait_for("the end of the password", CLUSTER_TIMEOUT, || {
        let shown = run_shoal(server, &["user", "show", "bob", "-o", "json"]).stdout;
        let user: Value = serde_json::from_slice(&shown).unwrap_or_default();
        user["password_ends_ms"].as_u64().ok_or_else(|| user.to_string())
    }) / 1000
}

#[test]
fn logins_and_settings_stay_as_they_are() {
    let (directory, updated_s) = (unpack(LEVEL_15, "data"), now_s());
    let server = start(Some(directory.path().join("data")), &[]);
    assert!(end_of_password(&server) + 1 >= updated_s + 90 * 86_400, "its time counts from the update");
    run(&server, &["job", "run", "collection", "--wait"]);
    assert_same_responses(LEVEL_15, &server, "responses");
    run(&server, &["job", "run", "lifecycle/000000000000/local/kept/own-digest", "--wait"]);
    assert_eq!(server.root().tags("kept/own-digest").len(), 1, "the policy keeps its marker");
    client(&server, "bob").get("/v2/payments/api/tags/list").send().assert_status(200);
    let webhooks = client(&server, "lena").get("/api/v1/webhooks").send();
    assert!(!webhooks.assert_status(200).text().contains("audit"), "the webhook of root stays his");

    let robot = client(&server, "robot");
    robot.push_image("payments/api", "v2");
    let notes = run_shoal(&server, &["user", "disable", "lena"]).stderr;
    robot.get("/v2/").send().assert_status(401);
    let notes = String::from_utf8_lossy(&notes);
    let (_, command) =
        notes.trim().split_once("the robot nightly stops; to give it to a team: shoal ").expect("a note");
    run(&server, &command.split(' ').collect::<Vec<_>>());
    robot.push_image("payments/api", "v3");
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn the_advice_ends_the_problems_of_a_user_who_no_longer_signs_in() {
    let directory = unpack(LEVEL_15, "data");
    let (mut server, file) =
        (start(Some(directory.path().join("data")), &[]), directory.path().join("clock"));
    end_of_password(&server);
    run(&server, &["robot", "create", "ci", "--of", "bob", "--pull", "payments/*"]);
    clock::set(&file, "+0");
    clock::use_clock_file(server.options_mut(), &file);
    server.restart();
    clock::advance(&server, &file, "+85d");
    assert!(follow_advice(&server, "robot-expires").contains("payments/*"), "the token goes to the team");
    follow_advice(&server, "password-expires");
}

#[test]
fn a_backup_with_a_linked_user_and_a_teams_robot_is_restored() {
    let directory = unpack(LEVEL_15, "data");
    let file = |name: &str| directory.path().join(name).display().to_string();
    let server = start(Some(file("data").into()), &[]);
    let end_s = end_of_password(&server);
    run(&server, &["robot", "transfer", "nightly", "--of", "lena"]);
    run(&server, &["backup", "save", &file("state"), "--blobs", &file("blobs")]);
    let mut restore = Command::new(shoal_binary());
    restore.args([
        "backup",
        "restore",
        &file("state"),
        "--blobs",
        &file("blobs"),
        "--data-dir",
        &file("new"),
    ]);
    run_command(&mut restore, b"", CLUSTER_TIMEOUT).expect("a result").assert_success();
    let restored = start(Some(file("new").into()), &[]);
    assert_eq!(end_of_password(&restored), end_s);
    run(&restored, &["user", "delete", "lena", "--force"]);
    client(&restored, "robot").push_image("payments/api", "v2");
}
