//! Tests the data of format level 23, which has a team with a robot, and a webhook whose id is its name.

use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output};

use crate::first_release::{LEVEL_23, assert_same_responses, expected, start, text, unpack};

#[test]
fn a_teams_webhook_keeps_its_id_and_its_robot_can_be_replaced() {
    let directory = unpack(LEVEL_23, "data");
    let server = start(Some(directory.path().join("data")), &[]);
    let run = |line: &str| command_output(&server, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>());
    assert_same_responses(LEVEL_23, &server, "responses");
    let login = &expected(LEVEL_23)["logins"]["robot"];
    let robot = Client::basic(server.host(), text(&login["user"]), text(&login["password"]));
    robot.push_image("payments/api", "v2");
    run("robot create ci --replace --overlap 1h");
    robot.get("/v2/base/python/manifests/v1").send().assert_status(200);
    let updated = run("webhook update chat --team payments/* --tag=a");
    assert!(updated.contains("webhook/000000000000/local/chat\n"), "{updated}");
}
