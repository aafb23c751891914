//! Tests passwords and login forms.
//!
//! The node counts wrong passwords for each client address, so each test uses its own addresses.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::hostile::{assert_alive, own_server, server};
use tests::content::unique_number;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::raw::{Connection, HttpResponse};
use tests::registry::is_full_run;
use tests::{Server, ServerOptions, wait_until};

fn ask(host: &str, source: [u8; 4], authorization: &str, target: &str) -> HttpResponse {
    Client::authorized(host, authorization).from_address(IpAddr::from(source)).get(target).send()
}

#[test]
fn credentials_that_cannot_be_read_are_wrong_ones() {
    let encode = |bytes: &[u8]| format!("Basic {}", STANDARD.encode(bytes));
    let password = server().password();
    for (number, authorization) in [
        "Basic ".to_owned(),
        "Basic !!!".into(),
        "Basic =".into(),
        encode(b"root"),
        encode(b":"),
        encode(b"root:"),
        encode(format!(":{password}").as_bytes()),
        encode(format!("root:{password}\0").as_bytes()),
        encode(format!("root\0:{password}").as_bytes()),
        encode(format!(" root:{password}").as_bytes()),
        encode(format!("ROOT:{password}").as_bytes()),
        encode(format!("root:{password} ").as_bytes()),
        encode(b"root:\xe9\xff"),
        encode(b"\xff\xfe:x"),
        encode(&[b"root:".as_slice(), &[b'x'; 10_000]].concat()),
        format!("{} x", encode(b"root:x")),
    ]
    .into_iter()
    .enumerate()
    {
        let source = [127, 0, 1, u8::try_from(number + 1).expect("few")];
        for target in ["/v2/", "/token?service=shoal"] {
            let answer = ask(server().host(), source, &authorization, target);
            answer.assert_error(401, "UNAUTHORIZED");
            assert!(answer.json()["token"].is_null());
        }
    }
    let huge = Client::authorized(server().host(), &encode(&[b'x'; 1 << 20])).get("/v2/").try_send();
    assert!(huge.map_or(true, |answer| matches!(answer.status, 400 | 401 | 431)));
    assert_alive();
}

#[test]
fn long_passwords_are_compared_to_their_end() {
    // Bcrypt would use only the first 72 bytes
    let password = "x".repeat(100);
    let server = Server::start(ServerOptions { password: password.clone(), ..ServerOptions::default() });
    let ask = |password: &str| Client::basic(server.host(), "root", password).get("/v2/").send().status;
    assert_eq!(ask(&password), 200);
    assert_eq!(ask(&password[..72]), 401);
    assert_eq!(ask(&password[..99]), 401);
    assert_eq!(ask(&format!("{password}x")), 401);
    assert_eq!(ask(&format!("{}y", &password[..99])), 401);
}

#[test]
fn unknown_users_and_wrong_passwords_look_and_take_the_same() {
    let server = own_server();
    let rounds = if is_full_run() { 1000 } else { 12 };
    let ask = |user: &str, source: [u8; 4]| {
        // The node remembers wrong passwords, so each round needs another one.
        let password = format!("wrong for {source:?}");
        let began = Instant::now();
        let client = Client::basic(server.host(), user, &password).from_address(IpAddr::from(source));
        let answer = client.get("/token?service=shoal").send();
        let headers: Vec<_> =
            answer.headers.into_iter().filter(|(name, _)| name != "date" && name != "x-request-id").collect();
        ((answer.status, headers, answer.body), began.elapsed())
    };
    let mut times: [Vec<Duration>; 2] = Default::default();
    // On a busy machine, the medians of a few rounds may differ by chance.
    for round in 0..rounds * 5 {
        if round % rounds == 0 && round > 0 && are_similar(&times) {
            return;
        }
        // Each round uses a new address, so that the node does not slow down the requests.
        let high = u8::try_from(round / 250 + 1).expect("few");
        let source = [127, 1, high, u8::try_from(round % 250 + 1).expect("few")];
        let mut answers = Vec::new();
        for (which, user) in ["root", "nobody"].into_iter().enumerate() {
            let (answer, time) = ask(user, source);
            times[which].push(time);
            answers.push(answer);
        }
        assert_eq!(answers[0].0, 401);
        assert_eq!(answers[0], answers[1]);
    }
    assert!(are_similar(&times), "{times:?}");
}

/// Returns whether the medians differ by less than the factor two.
fn are_similar(times: &[Vec<Duration>; 2]) -> bool {
    let medians = times.each_ref().map(|times| {
        let mut times = times.clone();
        times.sort();
        times[times.len() / 2]
    });
    medians[0].max(medians[1]) < medians[0].min(medians[1]) * 2
}

#[test]
fn guessing_is_slowed_and_the_owner_still_gets_in() {
    let server = own_server();
    let ask = |source: [u8; 4], password: &str| {
        Client::basic(server.host(), "root", password).from_address(IpAddr::from(source)).get("/v2/").send()
    };
    let guesser = [127, 2, 0, 1];
    let mut slowed = 0;
    for number in 0..60 {
        let answer = ask(guesser, &format!("guess {number}"));
        assert!(matches!(answer.status, 401 | 429), "{}", answer.status);
        if answer.status == 429 {
            answer.assert_error(429, "TOOMANYREQUESTS");
            assert!(answer.header("retry-after").is_some_and(|seconds| seconds.parse::<u32>().is_ok()));
            slowed += 1;
        }
    }
    assert!(slowed >= 30, "the node slowed down only {slowed} of 60 guesses, expected 30 or more");
    // The user can log in from another address immediately, and from the same address after a while.
    ask([127, 2, 0, 2], server.password()).assert_status(200);
    wait_until("the login from the guesser's address", Duration::from_secs(60), || {
        ask(guesser, server.password()).status == 200
    });
}

/// Without `--trusted-proxies`, all clients behind a proxy have its address.
#[test]
fn a_job_with_an_old_password_locks_out_nobody_at_its_address() {
    let server = own_server();
    let ask = |source: [u8; 4], password: &str| {
        let client = Client::basic(server.host(), "root", password).from_address(IpAddr::from(source));
        client.get("/v2/").send().status
    };
    let (proxy, stranger) = ([127, 8, 0, 1], [127, 8, 0, 2]);
    for _ in 0..50 {
        assert_eq!(ask(proxy, "old password"), 401);
    }
    assert_eq!(ask(proxy, server.password()), 200);
    let guess_until_slowed = |source: [u8; 4]| {
        let slowed = (0..1000).any(|number| ask(source, &format!("guess {number} from {source:?}")) == 429);
        assert!(slowed, "the node does not slow down guesses");
    };
    guess_until_slowed(proxy);
    assert_eq!(ask(proxy, server.password()), 200, "the password was accepted from this address");
    guess_until_slowed(stranger);
    assert_eq!(ask(stranger, server.password()), 429, "a guesser must not find a remembered password");
}

#[test]
fn behind_a_trusted_proxy_each_client_has_its_own_attempts() {
    let environment = vec![("SHOAL_TRUSTED_PROXIES".to_owned(), "127.7.0.1, 127.7.1.0/24".to_owned())];
    let server = Server::start(ServerOptions { environment, ..ServerOptions::default() });
    let ask = |peer: [u8; 4], clients: String| {
        let password = format!("wrong {}", unique_number());
        let client = Client::basic(server.host(), "root", &password).from_address(IpAddr::from(peer));
        client.get("/v2/").header("X-Forwarded-For", clients).send().status
    };
    let (proxy, other_proxy, stranger) = ([127, 7, 0, 1], [127, 7, 1, 9], [127, 7, 0, 2]);
    // Proxies append the client's address to what the client sent.
    let guesses: Vec<u16> =
        (0..30).map(|number| ask(proxy, format!("203.0.113.{number}, 198.51.100.1"))).collect();
    assert_eq!((guesses[0], guesses[29]), (401, 429), "{guesses:?}");
    assert_eq!(ask(other_proxy, "198.51.100.1, 127.7.0.1".to_owned()), 429, "the same client");
    assert_eq!(ask(proxy, "198.51.100.2".to_owned()), 401, "another client");
    // The header of everybody else has no effect.
    let guesses: Vec<u16> = (0..30).map(|number| ask(stranger, format!("198.51.100.{number}"))).collect();
    assert_eq!((guesses[0], guesses[29]), (401, 429), "{guesses:?}");

    let root = server.root().from_address(IpAddr::from(proxy));
    root.post("/v2/team/app/blobs/uploads/")
        .header("X-Forwarded-For", "198.51.100.3")
        .send()
        .assert_status(202);
    wait_until("the client's address in the log", Duration::from_secs(60), || {
        server.log().contains("remote=198.51.100.3")
    });
    wait_until("the client's address in the audit log", Duration::from_secs(60), || {
        command_output(&server, DEFAULT_ACCOUNT, &["audit", "--output", "json"]).contains("198.51.100.3")
    });
    root.post("/api/v1/repositories")
        .header("Content-Type", "application/json")
        .header("X-Forwarded-For", "198.51.100.4")
        .body(r#"{"name":"team/other"}"#)
        .send()
        .assert_status(200);
    let events = command_output(&server, DEFAULT_ACCOUNT, &["events"]);
    assert!(events.contains(":root from 198.51.100.4"), "{events}");
}

#[test]
fn many_wrong_passwords_at_once_do_not_take_the_node() {
    // The node limits how many passwords it hashes in parallel, so it still serves other clients
    let server = own_server();
    let before = server.usage();
    std::thread::scope(|scope| {
        for number in 0..40_u8 {
            let host = server.host();
            scope.spawn(move || {
                let source = IpAddr::from([127, 3, 0, number + 1]);
                let client = Client::basic(host, "root", &format!("wrong {number}")).from_address(source);
                let answer = client.get("/v2/").send();
                assert!(matches!(answer.status, 401 | 429 | 503), "{}", answer.status);
            });
        }
        let token = server.anonymous().get("/v2/").send();
        assert_eq!(token.status, 401);
    });
    let after = server.usage();
    // The memory suffices for a few parallel hashes, not for 40.
    assert!(after.memory < before.memory + (160 << 20), "{before:?} {after:?}");
    server.root().assert_serves();
}

#[test]
fn abandoned_logins_do_not_pile_up() {
    // A hash still runs after its client has disconnected, and must count towards the limit until it ends
    let server = own_server();
    let before = server.usage();
    for number in 1..=200_u8 {
        let source = IpAddr::from([127, 6, 0, number]);
        let client = Client::basic(server.host(), "root", &format!("wrong {number}"));
        let mut connection = Connection::open_from(source, server.host()).expect("connect");
        connection.send(&client.get("/v2/").bytes()).expect("send");
    }
    let mut highest = 0;
    // The hashes have ended when the node no longer uses processor time.
    let mut last = Duration::MAX;
    wait_until("the node to finish its hashes", Duration::from_secs(30), || {
        let now = server.usage();
        highest = highest.max(now.memory);
        let is_quiet = now.cpu == last;
        last = now.cpu;
        is_quiet
    });
    assert!(highest < before.memory + (160 << 20), "{before:?} before, {highest} bytes of memory at most");
    server.root().assert_serves();
}

fn form(content_type: &str, fields: &str) -> HttpResponse {
    let client = server().anonymous().from_address(IpAddr::from([127, 4, 0, 1]));
    client.post("/token").header("Content-Type", content_type).body(fields).send()
}

#[test]
fn forms_that_make_no_sense_are_refused() {
    let urlencoded = "application/x-www-form-urlencoded";
    let password: String = server().password().bytes().map(|byte| format!("%{byte:02X}")).collect();
    for (content_type, fields) in [
        (urlencoded, String::new()),
        (urlencoded, "grant_type=".into()),
        (urlencoded, "grant_type=none&username=root&password=x".into()),
        (urlencoded, format!("grant_type=client_credentials&username=root&password={password}")),
        (urlencoded, "grant_type=password".into()),
        (urlencoded, "grant_type=password&username=root".into()),
        (urlencoded, "grant_type=refresh_token".into()),
        (urlencoded, "grant_type=refresh_token&refresh_token=..".into()),
        (urlencoded, "%ff%fe=%00&grant_type=%00".into()),
        (urlencoded, "&&&===&&".into()),
        (
            "application/json",
            format!(
                "{{\"grant_type\":\"password\",\"username\":\"root\",\"password\":\"{}\"}}",
                server().password()
            ),
        ),
        ("text/plain", format!("grant_type=password&username=root&password={password}")),
        (urlencoded, format!("x={}", "y".repeat(1 << 20))),
    ] {
        let answer = form(content_type, &fields);
        answer.assert_no_internal_details();
        assert!(matches!(answer.status, 400 | 401 | 404 | 413 | 415), "{}: {fields:.80}", answer.status);
        assert!(answer.json()["token"].is_null() && answer.json()["access_token"].is_null());
    }
    assert_alive();
}

#[test]
fn repeated_fields_have_one_meaning() {
    // The node must use the first or the last value, or refuse the form
    let urlencoded = "application/x-www-form-urlencoded";
    let password: String = server().password().bytes().map(|byte| format!("%{byte:02X}")).collect();
    let first_right =
        form(urlencoded, &format!("grant_type=password&username=root&password={password}&password=x"));
    let first_wrong =
        form(urlencoded, &format!("grant_type=password&username=root&password=x&password={password}"));
    let statuses = [first_right.status, first_wrong.status];
    assert!(statuses.iter().all(|status| matches!(status, 200 | 400 | 401)), "{statuses:?}");
    assert!(statuses.iter().filter(|status| **status == 200).count() <= 1, "{statuses:?}");
    assert_alive();
}

#[test]
fn other_methods_on_the_token_endpoint_are_refused() {
    for method in ["PUT", "DELETE", "PATCH", "FOO"] {
        let answer = server().anonymous().request(method, "/token").send();
        assert_eq!(answer.status, 405, "{method}");
        assert!(answer.header("allow").is_some());
    }
}
