//! Tests what a personal token can do, and who manages it. `cluster::logins` has the ways in which it ends.

use std::process::Output;

use serde_json::{Value, json};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::console::{links, personal_token, plain_text, submit};
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, allow, command_error, command_output, create_user, put_policy};
use tests::raw::HttpResponse;
use tests::registry::unique_repository;
use tests::server::shoal_binary;
use tests::wait::wait_for;

use crate::console::{form_token, get, node, sign_in};

fn shoal(line: &str) -> String {
    command_output(node(), DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

fn shoal_as(user: &str, line: &str) -> Output {
    let mut command = std::process::Command::new(shoal_binary());
    command.args(line.split(' ')).args(["--url", &node().url(), "--user", user]);
    command.env("SHOAL_PASSWORD", format!("the password of {user}")).output().expect("shoal runs")
}

/// Creates a user without permissions, and returns the cookie of her session.
fn new_user(name: &str) -> String {
    create_user(node(), DEFAULT_ACCOUNT, name);
    sign_in(name, &format!("the password of {name}"))
}

fn new_token(cookie: &str, name: &str) -> Client {
    let (user, password) = personal_token(&node().anonymous(), cookie, name);
    Client::basic(node().host(), &user, &password)
}

fn send(path: &str, cookie: &str, fields: &[(&str, &str)]) -> HttpResponse {
    submit(&node().anonymous(), path, cookie, &[fields, &[("token", &form_token(cookie))]].concat())
}

fn listed(user: &str) -> Vec<Value> {
    let output = shoal_as(user, "robot list -o json");
    let list: Value = serde_json::from_slice(&output.stdout).expect("a list");
    list["tokens"].as_array().expect("tokens").clone()
}

#[test]
fn a_token_has_the_present_permissions_of_its_user_and_records_its_use_once() {
    let (cookie, repository) = (new_user("tina"), unique_repository("token"));
    let (user, password) = personal_token(&node().anonymous(), &cookie, "my <b>laptop");
    let page = get("/access", &cookie).text();
    assert!(!page.contains(&password) && !page.contains("<b>"), "{page}");
    assert!(plain_text(&page).contains("laptop just now never in "), "{}", plain_text(&page));

    let docker = Client::basic(node().host(), &user, &password);
    let push = || docker.post(format!("/v2/{repository}/blobs/uploads/")).send().status;
    assert_eq!(push(), 403);
    let used_ms =
        wait_for("the use", CLUSTER_TIMEOUT, || listed("tina")[0]["used_ms"].as_u64().ok_or("none"));
    assert!(plain_text(&get("/access", &cookie).text()).contains("laptop just now just now"));
    shoal(&format!("grant tina push {repository}"));
    assert_eq!(push(), 202);
    shoal(&format!("revoke tina push {repository}"));
    assert_eq!(push(), 403);
    send("/sign-out", &cookie, &[]).assert_status(303);
    docker.get("/v2/").send().assert_status(200);
    assert_eq!(listed("tina")[0]["used_ms"], used_ms);
}

#[test]
fn the_first_page_has_the_pushes_of_her_tokens_and_those_that_expire_soon() {
    let (cookie, repository) = (new_user("ursula"), unique_repository("first"));
    shoal(&format!("grant ursula push {repository}"));
    new_token(&cookie, "laptop").push_image(&repository, "v1");
    send("/access/new-token", &cookie, &[("name", "<b>brief"), ("days", "2")]).assert_status(200);
    let page = plain_text(&get("/", &cookie).text());
    assert!(
        page.contains("Your token &#60;b&#62;brief expires in") && !page.contains("token laptop"),
        "{page}"
    );
    assert!(page.contains("by robot laptop") && !page.contains("Pushed by others"), "{page}");
}

#[test]
fn not_even_the_token_of_root_makes_another_login() {
    let cookie = sign_in(node().user(), node().password());
    let (user, password) = personal_token(&node().anonymous(), &cookie, "of root");
    let docker = Client::basic(node().host(), &user, &password);
    docker.push_image(&unique_repository("token"), "v1");
    let call = json!({"call": "CreateRobotToken", "name": "longer"}).to_string();
    docker
        .post("/api/v1/iam")
        .header("content-type", "application/json")
        .body(call)
        .send()
        .assert_status(401);
    submit(&node().anonymous(), "/sign-in", "", &[("user", &user), ("password", &password)])
        .assert_status(403);
    let issued = docker.get("/token?service=shoal&offline_token=true&client_id=test").send();
    assert!(issued.assert_status(200).json()["refresh_token"].is_null());
    let transfer = ["robot", "transfer", "of root", "--pull", "team/*"];
    assert!(command_error(node(), DEFAULT_ACCOUNT, &transfer).contains("stays with its user"));
}

#[test]
fn a_user_revokes_her_own_tokens_and_nothing_else() {
    let (cookie, stranger) = (new_user("uma"), new_user("ulf"));
    shoal("robot create given --of uma --pull team/*");
    let [by_page, by_command, by_root] = ["page", "command", "root"].map(|name| new_token(&cookie, name));
    let tokens = listed("uma");
    assert_eq!(tokens.len(), 3, "{tokens:?}");
    assert!(!shoal_as("uma", "robot revoke given").status.success());
    assert!(!shoal_as("uma", "robot create more --pull team/*").status.success());
    assert!(!shoal_as("ulf", "robot list --of uma").status.success());
    assert!(!shoal_as("ulf", "robot revoke page --of uma").status.success());

    let id =
        tokens.iter().find(|token| token["name"] == "page").expect("a token")["id"].as_str().expect("an id");
    let question = format!("/access/revoke-token?id={id}");
    assert!(links(&get("/access", &cookie).text()).contains(&question));
    get(&question, &stranger).assert_status(404);
    send("/access/revoke-token", &stranger, &[("id", id)]).assert_status(404);
    get(&question, &cookie).assert_status(200);
    by_page.get("/v2/").send().assert_status(200);

    send("/access/revoke-token", &cookie, &[("id", id)]).assert_status(303);
    assert!(shoal_as("uma", "robot revoke command").status.success());
    shoal("robot revoke root --of uma");
    for client in [by_page, by_command, by_root] {
        client.get("/v2/").send().assert_status(401);
    }
    assert_eq!(listed("uma"), [] as [Value; 0]);
}

#[test]
fn a_name_is_free_again_once_its_token_has_ended() {
    let cookie = new_user("vera");
    let first = new_token(&cookie, "laptop");
    for (name, days, status, text) in
        [("laptop", "7", 409, "choose another name"), ("desk", "", 400, "1 to 365 days")]
    {
        let page = send("/access/new-token", &cookie, &[("name", name), ("days", days)])
            .assert_status(status)
            .text();
        assert!(page.contains(text) && page.contains(&format!(r#"value="{name}""#)), "{page}");
    }
    shoal("user logout vera");
    let cookie = sign_in("vera", "the password of vera");
    assert!(get("/access", &cookie).text().contains(">ended<"));
    new_token(&cookie, "laptop").get("/v2/").send().assert_status(200);
    first.get("/v2/").send().assert_status(401);
    assert_eq!(listed("vera").len(), 1);
}

#[test]
fn a_deny_takes_the_form_away() {
    let cookie = new_user("wilma");
    put_policy(
        node(),
        DEFAULT_ACCOUNT,
        "user/wilma",
        "none",
        &allow("shoal:CreateRobotToken", "*").replace("Allow", "Deny"),
    );
    let page = get("/access", &cookie).assert_status(200).text();
    assert!(page.contains("A policy denies") && !page.contains("/access/new-token"), "{page}");
    send("/access/new-token", &cookie, &[("name", "laptop"), ("days", "7")]).assert_status(403);
}
