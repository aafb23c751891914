//! The three ways in for machines, and the answer to each bad token.

use serde_json::json;
use tests::console::submit;
use tests::http::Client;
use tests::issuer::{AUDIENCE, SigningKey, changed, exchange, now_s};
use tests::principal::{DEFAULT_ACCOUNT, command_error};
use tests::raw::HttpResponse;
use tests::signing_client::SigningClient;
use tests::wait::wait_until;
use tests::{Server, cluster::CLUSTER_TIMEOUT};

use crate::sign_on::{assert_says, setup, shoal};

fn with_password(node: &Server, role: &str, token: &str) -> HttpResponse {
    Client::basic(node.host(), &format!("role/{role}"), token).get("/token?service=shoal").send()
}

fn sts(node: &Server, role: &str, token: &str, more: &[(&str, &str)]) -> HttpResponse {
    let arn = format!("arn:aws:iam::{DEFAULT_ACCOUNT}:role/{role}");
    let fields = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", &arn),
        ("RoleSessionName", "build"),
        ("WebIdentityToken", token),
    ];
    submit(&node.anonymous(), "/", "", &[&fields, more].concat())
}

fn element(response: &HttpResponse, name: &str) -> String {
    let text = response.text();
    text.split_once(&format!("<{name}>"))
        .and_then(|(_, rest)| rest.split('<').next())
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn a_token_works_as_password_by_exchange_and_through_sts() {
    let (node, issuer) = setup();
    let token = issuer.sign(&json!({}));
    let exchanged = exchange(&node.anonymous(), "ci", &token, &[]).assert_status(200).json();
    assert!((3590..=3600).contains(&exchanged["expires_in"].as_u64().expect("a number")), "{exchanged}");
    let assumed = sts(&node, "ci", &format!("{token}\n"), &[]);
    assert_says(
        &assumed,
        200,
        &format!("<SubjectFromWebIdentityToken>job</SubjectFromWebIdentityToken><Audience>{AUDIENCE}"),
    );
    assert_eq!(element(&assumed, "Arn"), format!("arn:aws:sts::{DEFAULT_ACCOUNT}:assumed-role/ci/build"));
    let [id, secret, session] =
        ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| element(&assumed, name));
    let of_ecr =
        SigningClient::new(&json!({"id": id, "secret": secret, "token": session})).password(node.host());
    let signed_in = exchanged["access_token"].as_str().expect("a token");
    let clients = [("role/ci", token.as_str()), ("role/ci", signed_in), ("AWS", &of_ecr)]
        .map(|(user, password)| Client::basic(node.host(), user, password));
    for client in &clients {
        client.push_image("ci/app", "v1");
        client.post("/v2/dev/app/blobs/uploads/").send().assert_status(403);
        client.get("/api/v1/status").send().assert_status(401);
    }
    node.anonymous().log_in_by_form("role/ci", &token, "").assert_status(200);
    assert_says(&Client::basic(node.host(), "root", signed_in).get("/v2/").send(), 401, "belongs to role/ci");
    wait_until("the audit entry", CLUSTER_TIMEOUT, || {
        shoal(&node, "audit --output json").contains("provider corp, sub job")
    });
    shoal(&node, "provider logout corp");
    for client in &clients[1..] {
        client.get("/v2/").send().assert_status(401);
    }
}

#[test]
fn each_bad_token_has_its_status_and_its_text() {
    let (node, issuer) = setup();
    let good = json!({"iss": issuer.url, "aud": AUDIENCE, "sub": "job", "exp": now_s() + 3600}).to_string();
    let with_header = |header| issuer.state.lock().key.sign_text(&header, &good);
    let twice = issuer.state.lock().key.sign_text(&json!({}), &good.replacen('{', r#"{"sub":"other","#, 1));
    let (key_id, stranger) = (issuer.state.lock().key.id.clone(), SigningKey::generate());
    let invalid = "InvalidIdentityToken";
    for (token, text, code, text_of_sts) in [
        (issuer.sign(&json!({"padding": "x".repeat(15_100)})), "", invalid, "more than 20000 bytes"),
        (twice, "has a key twice", invalid, ""),
        (with_header(json!({"crit": ["x"]})), "crit", invalid, ""),
        (issuer.sign(&json!({"exp": null})), "`exp`", invalid, ""),
        (issuer.sign(&json!({"sub": null})), "`sub`", invalid, ""),
        (issuer.sign(&json!({"nbf": now_s() + 600})), "ahead of the registry's time", invalid, ""),
        (issuer.sign(&json!({"iat": now_s() + 600})), "ahead of the registry's time", invalid, ""),
        (
            issuer.sign(&json!({"iss": "https://other.invalid"})),
            "https://other.invalid",
            invalid,
            "No OpenIDConnect provider found in your account for https://other.invalid",
        ),
        (with_header(json!({"alg": "none"})), "algorithm none", invalid, ""),
        (with_header(json!({"alg": "HS256"})), "algorithm HS256", invalid, ""),
        (stranger.sign_text(&json!({"kid": key_id}), &good), "signature is wrong", invalid, ""),
        (stranger.sign_text(&json!({}), &good), "has no key", invalid, ""),
        (
            issuer.sign(&json!({"iat": now_s() - 4000, "exp": now_s() - 300})),
            "expired 30",
            "ExpiredTokenException",
            "",
        ),
        (
            issuer.sign(&json!({"aud": "other"})),
            "`aud` is other, but the provider accepts only: registry.example",
            invalid,
            "Incorrect token audience",
        ),
    ] {
        assert_says(&with_password(&node, "ci", &token), 401, text);
        assert_says(&exchange(&node.anonymous(), "ci", &token, &[]), 401, text);
        let refused = sts(&node, "ci", &token, &[]);
        assert_says(&refused, 400, if text_of_sts.is_empty() { text } else { text_of_sts });
        assert_eq!(element(&refused, "Code"), code);
    }
    let long = issuer.sign(&json!({"padding": "x".repeat(10_000)}));
    assert_says(&with_password(&node, "ci", &long), 401, "more than 12288 bytes");
    assert_says(&exchange(&node.anonymous(), "ci", "a.b", &[]), 401, "no JWT");
    assert_says(&sts(&node, "ci", "a.b", &[]), 400, invalid);
    // Refused tokens are no wrong passwords.
    for _ in 0..20 {
        assert_says(&with_password(&node, "ci", "a password"), 401, "needs an OIDC token");
    }
    with_password(&node, "ci", &issuer.sign(&json!({}))).assert_status(200);
}

#[test]
fn a_role_that_is_missing_and_one_that_does_not_trust_have_one_answer() {
    let (node, issuer) = setup();
    for (role, subject) in [("missing", "job"), ("ci", "other")] {
        let token = issuer.sign(&json!({"sub": subject, "repository": "acme/web"}));
        let refused = with_password(&node, role, &token);
        assert_says(&refused, 401, &format!("there is no role {role}, or its trust policy does not accept"));
        assert!(refused.text().contains("acme/web") && refused.text().contains("job") == (subject == "job"));
        assert_says(
            &sts(&node, role, &token, &[]),
            403,
            "<Code>AccessDenied</Code><Message>Not authorized to perform sts:AssumeRoleWithWebIdentity",
        );
    }
}

#[test]
fn lifetimes_and_restrictions_are_checked() {
    let (node, issuer) = setup();
    let (token, short) = (issuer.sign(&json!({})), issuer.sign(&json!({"exp": now_s() + 300})));
    assert_says(&with_password(&node, "ci", &short), 401, "token-exchange");
    exchange(&node.anonymous(), "ci", &short, &[("expires_in", "900")]).assert_status(200);
    for seconds in ["899", "3601", "x"] {
        assert_says(
            &exchange(&node.anonymous(), "ci", &token, &[("expires_in", seconds)]),
            400,
            "between 900 and 3600",
        );
        assert_says(&sts(&node, "ci", &token, &[("DurationSeconds", seconds)]), 400, "ValidationError");
    }
    for name in ["Policy", "PolicyArns.member.1.arn", "ProviderId"] {
        assert_says(&sts(&node, "ci", &token, &[(name, "x")]), 400, "ValidationError");
    }
    let of_iam = submit(&node.anonymous(), "/", "", &[("Action", "ListUsers"), ("Version", "2010-05-08")]);
    assert_says(&of_iam, 400, "IAM's API is not supported");
}

#[test]
fn a_new_key_of_a_provider_that_is_down_asks_for_another_attempt() {
    let (node, issuer) = setup();
    let known = issuer.sign(&json!({}));
    issuer.state.lock().is_down = true;
    let new = SigningKey::generate().sign(&issuer.url, &json!({}));
    for response in [with_password(&node, "ci", &new), exchange(&node.anonymous(), "ci", &new, &[])] {
        assert_says(&response, 503, "cannot be reached");
        assert!(response.header("retry-after").is_some());
    }
    assert_says(&sts(&node, "ci", &new, &[]), 400, "IDPCommunicationError");
    with_password(&node, "ci", &known).assert_status(200);
}

#[test]
fn an_issuer_that_cannot_be_right_is_refused() {
    let (node, issuer) = setup();
    let authority = issuer.authority();
    for (url, more, text) in [
        (issuer.url.replace("https", "http"), &[][..], "https://"),
        (format!("{}?tenant=1", issuer.url), &[], "query"),
        (format!("{}/common", issuer.url), &[], "names another issuer"),
        (issuer.url.clone(), &["--audience", "sts.amazonaws.com"], "sts.amazonaws.com"),
    ] {
        let command = [
            "provider",
            "create",
            "other",
            "--issuer",
            &url,
            "--issuer-ca-file",
            &authority,
            "--audience",
            AUDIENCE,
        ];
        let said = command_error(&node, DEFAULT_ACCOUNT, &[&command, more].concat());
        assert!(said.contains(text), "{said}");
    }
}

#[test]
fn a_grant_to_a_gitlab_project_checks_its_claims() {
    let ((node, _), key) = (setup(), SigningKey::generate());
    key.create_provider(&node, "gitlab.com", "https://gitlab.com");
    let lines = shoal(&node, "grant gitlab:group/project push team/* --protected");
    let role = lines.split("'role/").nth(1).and_then(|rest| rest.split('\'').next()).expect("a role");
    let token = |project, is_protected| {
        let claims = json!({"sub": "project_path:x", "project_path": project, "ref_protected": is_protected});
        // The token ends with the job's timeout.
        key.sign("https://gitlab.com", &changed(claims, &json!({"exp": now_s() + 300})))
    };
    Client::basic(node.host(), &format!("role/{role}"), &token("group/project", "true"))
        .push_image("team/app", "v1");
    with_password(&node, role, &token("group/project", "false")).assert_status(401);
    with_password(&node, role, &token("group/project2", "true")).assert_status(401);
    shoal(&node, "revoke gitlab:group/project push team/* --protected");
    with_password(&node, role, &token("group/project", "true")).assert_status(401);
}

#[test]
fn a_grant_to_a_branch_at_github_excludes_pull_requests() {
    let ((node, _), key) = (setup(), SigningKey::generate());
    let issuer = "https://token.actions.githubusercontent.com";
    key.create_provider(&node, "token.actions.githubusercontent.com", issuer);
    shoal(&node, "grant github:acme/web push team/* --branch main");
    for (event, branch, status) in
        [("push", "main", 200), ("push", "other", 401), ("pull_request_target", "main", 401)]
    {
        let claims =
            json!({"repository": "acme/web", "event_name": event, "ref": format!("refs/heads/{branch}")});
        exchange(&node.anonymous(), "github_acme_web@main", &key.sign(issuer, &claims), &[])
            .assert_status(status);
    }
}
