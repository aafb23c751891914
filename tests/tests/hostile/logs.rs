//! Tests the logs and metrics for secrets and forged lines.

use std::net::IpAddr;
use std::time::Duration;

use crate::hostile::own_server;
use tests::content::{media_type, sha256, unique_number};
use tests::http::{Client, basic};
use tests::principal::{DEFAULT_ACCOUNT, create_user};
use tests::raw::Connection;
use tests::registry::{Image, unique_repository};
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions, amazon, wait_until};

fn with_logs(level: &str) -> Server {
    let environment = vec![("RUST_LOG".to_owned(), level.to_owned())];
    Server::start(ServerOptions { environment, ..ServerOptions::default() })
}

#[test]
fn secrets_are_nowhere_in_logs_metrics_or_arguments() {
    let server = with_logs("trace");
    let repository = unique_repository("logs");
    server.root().push_image(&repository, "v1");
    let scope = format!("repository:{repository}:pull");
    let fields = format!("access_type=offline&scope={scope}");
    let answer = server.anonymous().log_in_by_form("root", server.password(), &fields);
    let (token, refresh) = (answer.json()["token"].clone(), answer.json()["refresh_token"].clone());
    let (token, refresh) = (token.as_str().expect("a token"), refresh.as_str().expect("a refresh token"));
    Client::bearer(server.host(), token).tags(&repository);
    let wrong = format!("my other password {}", unique_number());
    let failing = Client::basic(server.host(), "root", &wrong).from_address(IpAddr::from([127, 5, 0, 1]));
    failing.get("/v2/").send().assert_error(401, "UNAUTHORIZED");
    server
        .anonymous()
        .get(format!("/token?refresh_token={refresh}&password={wrong}").replace(' ', "+"))
        .send();
    let form = format!("grant_type=refresh_token&refresh_token={refresh}");
    server
        .anonymous()
        .post("/token")
        .header("Content-Type", "application/x-www-form-urlencoded")
        .body(form)
        .send();
    let metrics =
        server.anonymous().get("/metrics").send().text() + &server.root().get("/metrics").send().text();
    let arguments = std::fs::read(format!("/proc/{}/cmdline", server.pid())).expect("the process");
    let shown = format!("{}{metrics}{}", server.log(), String::from_utf8_lossy(&arguments));
    let encoded = basic("root", server.password());
    let encoded = encoded.trim_start_matches("Basic ");
    for secret in [
        server.password(),
        encoded,
        &wrong,
        &wrong.replace(' ', "+"),
        &token[token.len() - 40..],
        &refresh[refresh.len() - 40..],
    ] {
        assert!(!shown.contains(secret), "{secret} is in the log, the metrics or the arguments");
    }
}

#[test]
fn hostile_texts_do_not_write_lines_of_their_own() {
    let server = with_logs("trace");
    let before = server.log().lines().count();
    let evil = "\u{1b}[31mred \u{1b}]0;title\u{7} {\"json\": \"break\" \u{9b}x";
    let request = format!(
        "GET /v2/logs%0d%0aFORGED%20LINE/manifests/%1b%5b31m HTTP/1.1\r\nHost: x\r\nUser-Agent: {evil}\r\nReferer: {evil}\r\nConnection: close\r\n\r\n"
    );
    let answer = Connection::open(server.host()).expect("connect").exchange("GET", request.as_bytes());
    assert!(answer.map_or(true, |answer| answer.status < 500));
    let long = format!(
        "GET /v2/ HTTP/1.1\r\nHost: x\r\nUser-Agent: {}\r\nConnection: close\r\n\r\n",
        "u".repeat(30_000)
    );
    let answer = Connection::open(server.host())
        .expect("connect")
        .exchange("GET", long.as_bytes())
        .expect("an answer");
    assert_eq!(answer.status, 401);
    server.root().assert_serves();
    let log = server.log();
    assert!(log.lines().count() >= before);
    assert!(
        !log.lines().any(|line| line.trim_start().starts_with("FORGED")),
        "a client could forge a log line"
    );
    assert!(
        !log.contains("\u{1b}[31mred") && !log.contains('\u{7}') && !log.contains("\u{1b}]0;"),
        "the log contains escape sequences for terminals"
    );
    assert!(log.lines().all(|line| line.len() < 20_000), "a log line has 20,000 bytes or more");
}

#[test]
fn a_refused_request_is_one_line_and_moves_a_counter() {
    // Rule "Trace"
    let server = with_logs("info,shoal=debug");
    let repository = unique_repository("logs");
    server.root().push_image(&repository, "v1");
    let (root, anonymous) = (server.root(), server.anonymous());
    let refusals = [
        (root.get(format!("/v2/{repository}/blobs/sha256:x")), 400),
        (anonymous.get(format!("/v2/{repository}/tags/list")), 401),
        (root.get(format!("/v2/{repository}/manifests/none")), 404),
        (root.put("/v2/_catalog"), 405),
        (root.get(format!("/v2/_catalog?x={}", "y".repeat(8 << 10))), 414),
        (root.put(format!("/v2/{repository}/manifests/x")).body("{}"), 400),
    ];
    for (request, status) in refusals {
        let lines = |log: &str| log.lines().filter(|line| line.contains(&format!("status={status}"))).count();
        let counted = || -> u64 {
            let metrics = server.root().get("/metrics").send().text();
            let requests = metrics
                .lines()
                .filter(|line| line.contains("http_requests") && line.contains(&status.to_string()));
            requests.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
        };
        let (lines_before, counted_before) = (lines(&server.log()), counted());
        request.send().assert_status(status);
        wait_until("the request to be logged", Duration::from_secs(60), || {
            lines(&server.log()) > lines_before
        });
        assert_eq!(lines(&server.log()), lines_before + 1, "{status}");
        assert_eq!(counted(), counted_before + 1, "{status}");
    }
}

#[test]
fn the_log_says_who_was_refused_what_and_why() {
    let server = Server::start(ServerOptions::default());
    let (root, repository) = (server.root(), unique_repository("logs"));
    let image = Image::new(&repository);
    let lines = |part: &str| -> Vec<String> {
        server.log().lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    };
    let line = |part: &str, expected: &[&str]| {
        wait_until("the line", Duration::from_secs(60), || !lines(part).is_empty());
        let found = lines(part);
        assert_eq!(found.len(), 1, "{found:?}");
        expected.iter().for_each(|text| assert!(found[0].contains(text), "{text} is missing: {}", found[0]));
    };
    // Every push begins like this, and nothing is wrong.
    server.anonymous().get("/v2/").send().assert_status(401);
    root.head(format!("/v2/{repository}/blobs/{}", image.digest)).send().assert_status(404);
    let token = root.token(&[&format!("repository:{repository}:pull")]);
    let reader = Client::bearer(server.host(), &token);
    reader.post(format!("/v2/{repository}/blobs/uploads/")).send().assert_status(401);
    assert_eq!(lines("refused"), [""; 0]);

    let put = || root.put_manifest(&repository, "v1", media_type::IMAGE, &image.manifest);
    put().assert_error(400, "MANIFEST_BLOB_UNKNOWN");
    let missing = sha256(&image.config);
    line("MANIFEST_BLOB_UNKNOWN", &[&repository, "PutManifest", ":root", "push the blobs", &missing]);
    // Clients that try again and again do not fill the log.
    for _ in 0..20 {
        put().assert_status(400);
    }
    assert_eq!(lines("MANIFEST_BLOB_UNKNOWN").len(), 1);

    let alice = create_user(&server, DEFAULT_ACCOUNT, "alice");
    alice.get(format!("/v2/{repository}/tags/list")).send().assert_error(403, "DENIED");
    line("DENIED", &["user/alice", &repository, "ecr:ListImages", "shoal grant"]);
    alice.get("/api/v1/quotas").send().assert_status(403);
    line("/api/v1/quotas", &["user/alice", "GET", "Forbidden", "shoal grant"]);
    let form = server.anonymous().log_in_by_form("bob\nFORGED\u{1b}[31m", "wrong", "");
    form.assert_error(401, "UNAUTHORIZED");
    line("bob", &["/token", "UNAUTHORIZED", "wrong password", "\\nFORGED\\u{1b}[31m"]);
    let key = amazon::access_key(&server);
    let input = serde_json::json!({ "repositoryName": "team/none" });
    SigningClient::new(&key).call(server.host(), "ListImages", &input);
    line("RepositoryNotFoundException", &["ListImages", "team/none", ":root"]);
}

#[test]
fn metrics_do_not_grow_with_names() {
    let server = own_server();
    let metrics = || server.root().get("/metrics").send();
    assert!(matches!(metrics().status, 200), "{}", metrics().status);
    let touch = |number: usize| {
        let client = server.root();
        client
            .get(format!("/v2/logs/r{number}/manifests/t{number}"))
            .header("User-Agent", format!("agent/{number}"))
            .send();
        client.request(&format!("M{number}"), format!("/v2/x{number}")).send();
        client.get(format!("/p{number}?q={number}")).send();
    };
    (0..5).for_each(touch);
    let lines = metrics().text().lines().count();
    (5..200).for_each(touch);
    let after = metrics();
    assert!(after.text().lines().count() <= lines + 5, "{}", after.text());
    for text in ["r150", "agent/150", "M150", "x150", "p150"] {
        assert!(!after.text().contains(text), "the metrics contain {text}");
    }
}

#[test]
fn health_says_only_whether() {
    // Clients without a login must not learn addresses, versions or paths
    let server = own_server();
    for path in ["/healthz", "/readyz"] {
        let answer = server.anonymous().get(path).send();
        answer.assert_status(200);
        answer.assert_no_internal_details();
        assert!(answer.body.len() < 200, "{}", answer.text());
    }
    for path in [
        "/debug/pprof",
        "/debug/vars",
        "/api/v1/users",
        "/api/v1/cluster",
        "/.git/config",
        "/server-status",
        "/actuator",
    ] {
        let answer = server.anonymous().get(path).send();
        assert!(matches!(answer.status, 401 | 403 | 404), "{path}: {}", answer.status);
        answer.assert_no_internal_details();
    }
}
