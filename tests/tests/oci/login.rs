//! Tests logins as clients send them, also through a proxy or with a form, and their error messages.

use serde_json::Value;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, put_policy};
use tests::raw::HttpResponse;
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions, amazon, wait_until};

use crate::oci::{anonymous, root, server};

/// Returns the message that clients show to the user.
fn message(answer: &HttpResponse) -> String {
    answer.json()["errors"][0]["message"].as_str().unwrap_or_default().to_owned()
}

fn challenge_with(server: &Server, name: &str, value: &str) -> String {
    let answer = server.anonymous().get("/v2/").header(name, value).send();
    answer.assert_error(401, "UNAUTHORIZED").header("www-authenticate").expect("a challenge").to_owned()
}

#[test]
fn clients_that_store_a_refresh_token_get_none() {
    let by_get = root().get("/token?account=root&client_id=docker&offline_token=true&service=shoal").send();
    by_get.assert_status(200);
    assert_eq!(by_get.json()["refresh_token"], Value::Null);
    let by_form = |client_id: &str| {
        let fields = format!("access_type=offline&client_id={client_id}");
        let answer = anonymous().log_in_by_form("root", server().password(), &fields);
        answer.assert_status(200);
        answer.json()["refresh_token"].is_string()
    };
    assert!(!by_form("docker") && !by_form("containerd-client") && by_form("my-script"));
}

#[test]
fn a_login_that_lost_its_password_is_refused() {
    let ask = |query: &str| anonymous().get(format!("/token?service=shoal&{query}")).send();
    let answer = ask("account=root&client_id=docker");
    answer.assert_error(401, "UNAUTHORIZED");
    assert!(message(&answer).contains("password is missing"), "{}", message(&answer));
    ask("account=").assert_status(200);
    ask("client_id=docker").assert_status(200);
}

#[test]
fn a_proxy_raises_the_scheme_of_the_login_url_and_the_node_says_once_what_to_set() {
    let server = Server::start(ServerOptions::default());
    let url = |scheme: &str| format!("realm=\"{scheme}://{}/token\"", server.host());
    assert!(challenge_with(&server, "Accept", "*/*").contains(&url("http")));
    assert!(!server.log().contains("--public-url"));
    for (name, value, scheme) in [
        // nginx sends this header by default, but none with the scheme.
        ("X-Real-IP", "192.0.2.1", "http"),
        ("X-Forwarded-Proto", "https", "https"),
        ("X-Forwarded-Proto", "http", "http"),
        ("Forwarded", "for=192.0.2.1;proto=https", "https"),
    ] {
        let challenge = challenge_with(&server, name, value);
        assert!(challenge.contains(&url(scheme)), "{name}: {value}: {challenge}");
    }
    let log = server.log();
    let advice: Vec<&str> = log.lines().filter(|line| line.contains("--public-url")).collect();
    assert_eq!(advice.len(), 1, "{advice:?}");
    assert!(advice[0].contains("X-Forwarded-Proto") && advice[0].contains(&url("http")[7..30]), "{advice:?}");
}

/// containerd sends every login as a form.
#[test]
fn every_kind_of_password_logs_in_by_form_as_by_header() {
    let server = Server::start(ServerOptions::default());
    server.root().push_image("team/app", "v1");
    let key = amazon::access_key(&server);
    let aws = SigningClient::new(&key).password(server.host());
    let robot: Value = serde_json::from_str(&command_output(
        &server,
        DEFAULT_ACCOUNT,
        &["robot", "create", "ci", "--output", "json"],
    ))
    .expect("a document");
    let robot = |field: &str| robot[field].as_str().expect("a text").to_owned();
    let refresh = server.anonymous().log_in_by_form("root", server.password(), "access_type=offline").json();
    for (user, password) in [
        ("root", server.password().to_owned()),
        ("AWS", aws),
        (&robot("user"), robot("password")),
        ("<token>", refresh["refresh_token"].as_str().expect("a token").to_owned()),
    ] {
        // More often than an address may send wrong passwords without being slowed down.
        for _ in 0..12 {
            let answer = server.anonymous().log_in_by_form(user, &password, "scope=repository:team/app:pull");
            let token =
                answer.assert_status(200).json()["access_token"].as_str().expect("a token").to_owned();
            let pull = Client::bearer(server.host(), &token).get("/v2/team/app/manifests/v1").send();
            pull.assert_status(200);
        }
        Client::basic(server.host(), user, &password)
            .get("/v2/team/app/manifests/v1")
            .send()
            .assert_status(200);
        server.anonymous().log_in_by_form(user, "wrong", "").assert_error(401, "UNAUTHORIZED");
    }
    let with_key = Client::basic(server.host(), key["id"].as_str().expect("an id"), "secret");
    let refused = with_key.get("/token?service=shoal").send();
    assert!(message(&refused).contains("get-login-password"), "{}", message(&refused));
}

#[test]
fn a_refused_request_says_which_right_is_missing() {
    let server = Server::start(ServerOptions::default());
    server.root().push_image("team/app", "v1");
    let alice = create_user(&server, DEFAULT_ACCOUNT, "alice");
    let policy = tests::principal::allow("ecr:*", "arn:aws:ecr:local:000000000000:repository/other/*");
    put_policy(&server, DEFAULT_ACCOUNT, "user/alice", "other", &policy);
    let token = alice.token(&["repository:team/app:pull,push"]);
    for client in [alice, Client::bearer(server.host(), &token)] {
        let answer = client.get("/v2/team/app/manifests/v1").send();
        answer.assert_error(403, "DENIED");
        let expected = "user/alice may not pull from repository team/app: the action ecr:BatchGetImage is not allowed; \
             an administrator allows it with `shoal grant user/alice pull team/app`";
        assert_eq!(message(&answer), expected);
        let answer = client.post("/v2/no/app/blobs/uploads/").send();
        let expected = "user/alice may not push to repository no/app: the action ecr:InitiateLayerUpload is not allowed; \
             an administrator allows it with `shoal grant user/alice push no/app`";
        assert_eq!(message(&answer), expected);
    }
    let anonymous = Client::bearer(server.host(), &server.anonymous().token(&["repository:team/app:pull"]));
    let answer = anonymous.get("/v2/team/app/manifests/v1").send();
    assert_eq!(message(answer.assert_error(401, "UNAUTHORIZED")), "log in to pull from repository team/app");
}

#[test]
fn a_login_that_ended_says_so_and_a_wrong_one_does_not_say_why() {
    let server = Server::start(ServerOptions::default());
    create_user(&server, DEFAULT_ACCOUNT, "alice");
    let answer =
        server.anonymous().log_in_by_form("alice", "the password of alice", "access_type=offline").json();
    let refresh = answer["refresh_token"].as_str().expect("a token").to_owned();
    let log_in = || server.anonymous().log_in_by_form("<token>", &refresh, "");
    log_in().assert_status(200);
    command_output(&server, DEFAULT_ACCOUNT, &["user", "logout", "alice"]);
    wait_until("the refresh token to be refused", std::time::Duration::from_secs(60), || {
        log_in().status == 401
    });
    assert!(message(&log_in()).contains("log in again"), "{}", message(&log_in()));
    for user in ["alice", "nobody"] {
        let answer = server.anonymous().log_in_by_form(user, "wrong", "");
        assert_eq!(message(&answer), "unknown user or wrong password");
    }
}
