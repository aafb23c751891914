//! Tests logins at sources that do not ask for one, and temporary ones. A second Shoal stands for Amazon ECR.

use serde_json::json;
use tests::amazon::access_key;
use tests::http::basic;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy, write_file};
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

use crate::imports::mock::{MockSource, send_json, send_status};
use crate::imports::{REACH, assert_has, digest_at, refused, run, start_node};

fn login_flags(node: &Server, user: &str, password: &str) -> String {
    format!("--upstream-user {user} --upstream-password-file {}", write_file(node, "password", password))
}

#[test]
fn the_catalog_of_quay_is_read_with_a_token_without_a_scope() {
    let (node, source) = (start_node(), MockSource::start());
    source.push("team/app", "v1", 1);
    let challenge = format!("Bearer realm=\"{}/v2/auth\",service=\"quay\"", source.url());
    source.intercept(move |request, stream| {
        Some(match request.target.as_str() {
            target if target.contains("scope=registry") => send_status(stream, "400 Bad Request"),
            target if target.starts_with("/v2/auth") => send_json(stream, &[], &json!({"token": "t"})),
            _ if request.header("authorization") == Some("Bearer t") => return None,
            "/v2/_catalog" => send_json(stream, &[], &json!({"repositories": []})),
            _ => respond(stream, "401 Unauthorized", &[("WWW-Authenticate", &challenge)], b""),
        })
    });
    run(&node, &format!("import set old {} {}", source.url(), login_flags(&node, "user", "secret")));
    assert_has(&run(&node, "import finish old"), &["1 image in 1 repository"]);
}

#[test]
fn a_cache_sends_its_login_to_a_registry_that_never_asks_for_it() {
    let (node, source) = (start_node(), MockSource::start());
    let image = source.push("app", "v1", 1);
    source.intercept(|request, stream| match request.header("authorization") {
        Some(login) => (login != basic("user", "secret")).then(|| send_status(stream, "401 Unauthorized")),
        None => (request.target != "/v2/").then(|| send_status(stream, "404 Not Found")),
    });
    run(&node, &format!("cache add {} --prefix lan {}", source.url(), login_flags(&node, "user", "secret")));
    assert_eq!(digest_at(&node, "lan/app", "v1"), Ok(image.digest));
}

#[test]
fn ecr_takes_a_temporary_key_and_the_role_of_the_machine() {
    let source = Server::start(ServerOptions::default());
    source.root().push_image("app", "v1");
    let session = SigningClient::new(&access_key(&source)).session_key(source.host());
    let [id, secret, token] = ["id", "secret", "token"].map(|name| session[name].as_str().expect("text"));
    let key = json!({"AccessKeyId": id, "SecretAccessKey": secret, "Token": token, "Expiration": "2999-01-01T00:00:00Z"});
    let metadata = MockServer::start(move |request, stream| match request.target.as_str() {
        "/latest/meta-data/iam/security-credentials/role" => send_json(stream, &[], &key),
        _ => respond(stream, "200 OK", &[], b"role"),
    });
    let mut options =
        ServerOptions { arguments: REACH.map(str::to_owned).into(), ..ServerOptions::default() };
    // Empty values hide a role of the machine that runs the tests.
    let hidden =
        ["AWS_ROLE_ARN", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];
    options.environment.extend(hidden.map(|name| (name.to_owned(), String::new())));
    options
        .environment
        .push(("AWS_EC2_METADATA_SERVICE_ENDPOINT".to_owned(), format!("http://{}", metadata.host())));
    let (node, set) = (Server::start(options), format!("import set old {} --ecr-region local", source.url()));

    let with_key = format!("{set} {}", login_flags(&node, id, secret));
    assert_has(&refused(&node, &with_key), &["access key"]);
    run(&node, &format!("{with_key} --upstream-session-token-file {}", write_file(&node, "token", token)));
    assert_has(&run(&node, "import finish old"), &["1 image"]);

    let user = create_user(&node, DEFAULT_ACCOUNT, "mover");
    put_policy(&node, DEFAULT_ACCOUNT, "user/mover", "all", &allow("ecr:*", "*"));
    let request = json!({"name": "old", "settings": {"url": source.url(), "ecr_region": "local"}, "machine_role": true});
    let post = user.post("/api/v1/imports").header("content-type", "application/json");
    assert_has(
        &post.body(request.to_string().as_bytes()).send().assert_status(403).text(),
        &["ManageCluster"],
    );
    assert_has(&refused(&node, &format!("{set} {}", login_flags(&node, ":machine-role", "x"))), &["colon"]);
    assert_has(
        &refused(&node, &format!("import set old {} --machine-role", source.url())),
        &["only Amazon ECR"],
    );
    assert_eq!(metadata.requests(), []);
    run(&node, &format!("{set} --machine-role --prefix role"));
    run(&node, "import finish old");
    assert_eq!(node.root().tags("role/app"), ["v1"]);
}
