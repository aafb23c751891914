//! Tests the data of format level 16: a team's robot, settings, and their jobs.

use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output};

use crate::first_release::{LEVEL_16, assert_same_responses, expected, start, text, unpack};

#[test]
fn settings_can_be_updated_and_their_jobs_go_on() {
    let directory = unpack(LEVEL_16, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    let run = |line: &str| command_output(&server, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>());
    assert_same_responses(LEVEL_16, &server, "responses");
    let robot = &expected(LEVEL_16)["logins"]["robot"];
    Client::basic(server.host(), text(&robot["user"]), text(&robot["password"]))
        .push_image("payments/api", "v2");
    for (kind, name, option, kept) in [
        ("gate", "prod/*", "--fixed", "signature of release"),
        ("cache", "hub", "--deny=a", "ecr-pullthroughcache/hub"),
        ("export", "partner", "--tag=a", "public/*"),
        ("scanner", "other", "--tag=a", "prod/*"),
        ("webhook", "chat", "--tag=a", "(secret)"),
    ] {
        run(&format!("{kind} update {name} {option}"));
        assert!(run(&format!("{kind} show {name}")).contains(kept), "{kind}");
    }
    assert!(run("backup resume").starts_with("No job waits"));
    assert_eq!(run("job list").matches("paused").count(), 1);
}
