//! Tests who can start a session, and what ends it.

use tests::console::submit;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, write_file};

use crate::console::{get, node, sign_in};

#[test]
fn a_session_ends_with_a_logout_or_a_new_password() {
    create_user(node(), DEFAULT_ACCOUNT, "leaver");
    let password = write_file(node(), "next-password", "the next password");
    for command in
        [&["user", "logout", "leaver"][..], &["user", "password", "leaver", "--new-password", &password]]
    {
        let cookie = sign_in("leaver", "the password of leaver");
        get("/access", &cookie).assert_status(200);
        command_output(node(), DEFAULT_ACCOUNT, command);
        get("/access", &cookie).assert_status(303);
    }
}

#[test]
fn a_robot_token_starts_no_session() {
    let create = ["robot", "create", "visitor", "--pull", "team/*", "--output", "json"];
    let robot: serde_json::Value =
        serde_json::from_str(&command_output(node(), DEFAULT_ACCOUNT, &create)).expect("JSON");
    let [user, password] = ["user", "password"].map(|field| robot[field].as_str().expect("a text"));
    let response = submit(&node().anonymous(), "/sign-in", "", &[("user", user), ("password", password)]);
    assert!(response.status >= 400 && response.header("set-cookie").is_none(), "{}", response.text());
}
