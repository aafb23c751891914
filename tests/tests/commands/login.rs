//! Tests `shoal login`, `logout` and `context`.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tests::mock_server::{MockServer, respond};
use tests::process::Daemon;
use tests::{Server, ServerOptions, wait_until};

use super::TestUser;

/// Longest time until a node listens, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(40);

#[test]
fn after_a_login_commands_need_no_options() {
    let node = Server::start(ServerOptions::default());
    let person = TestUser::root_of(&node);
    assert!(person.run_ok(&["status"]).contains("quorum"));
    assert!(person.run_ok(&["node", "list"]).contains("leader"));
    let mode = std::fs::metadata(person.logins()).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let listed = person.run_ok(&["context", "list"]);
    assert!(listed.contains(node.host()) && listed.contains("in use"), "{listed}");
    assert!(!person.run_ok(&["context", "show", "-o", "json"]).contains(node.password()));
    person.run_ok(&["logout"]);
    assert!(!std::fs::read_to_string(person.logins()).expect("a file").contains(node.password()));
    let (code, said) = person.refused(&["status"]);
    assert!(code == Some(1) && said.contains(&format!("shoal login {}", node.url())), "{said}");
}

/// Returns whether the shell offers `name` after these words.
fn is_offered(mut shoal: Command, words: &[&str], name: &str) -> bool {
    let output = shoal.args(words).env("SHOAL_COMPLETE", "fish").output().expect("shoal");
    let offered = String::from_utf8_lossy(&output.stdout).into_owned();
    offered.lines().any(|line| line.split('\t').next() == Some(name))
}

#[test]
fn a_shell_completes_the_names_that_the_server_knows() {
    let node = Server::start(ServerOptions::default());
    node.root().push_image("team/app", "v1");
    let person = TestUser::root_of(&node);
    let nodes: serde_json::Value =
        serde_json::from_str(&person.run_ok(&["node", "list", "-o", "json"])).expect("a document");
    let id = nodes["nodes"][0]["id"].as_str().expect("an id");
    person.run_ok(&["user", "create", "alice"]);
    person.run_ok(&["group", "create", "dev"]);
    let elsewhere = ["--registry", "000000000000/elsewhere"];
    person.run_ok(&["repo", "create", "team/other", elsewhere[0], elsewhere[1]]);
    person.run_ok(&["grant", "alice", "pull", "team/*"]);
    person.run_ok(&["webhook", "set", "chat", "http://127.0.0.1:1/hook"]);
    for (words, name) in [
        (&["repo", "show", "te"][..], "team/app"),
        (&["repo", "show", elsewhere[0], elsewhere[1], "te"], "team/other"),
        (&["image", "show", "team/app:"], "team/app:v1"),
        (&["events", "--repository", "team/app", "--tag", "v"], "v1"),
        (&["node", "show", &id[..8]], id),
        (&["user", "show", "al"], "alice"),
        (&["user", "join", "alice", "--group", "d"], "dev"),
        (&["group", "delete", ""], "dev"),
        (&["grant", "group/"], "group/dev"),
        (&["policy", "show", "--of", "user/alice", "gr"], "grants"),
        (&["webhook", "test", "ch"], "chat"),
        (&["quota", "reset", "bytes"], "bytes-per-repository"),
    ] {
        // The completion offers nothing if the server needs longer than two seconds.
        wait_until("the name to be offered", TIMEOUT, || {
            is_offered(person.command(&["--", "shoal"]), words, name)
        });
    }
}

#[test]
fn a_shell_completes_names_that_are_not_on_the_first_page() {
    let node = MockServer::start(|asked, stream| {
        let call: Value = serde_json::from_slice(&asked.body).unwrap_or_default();
        let after = call["after"].as_str().unwrap_or_default();
        // Sorted without the path, with one name a page.
        let next = ["alice", "dev/bert", "bob", "zoe"]
            .into_iter()
            .find(|name| name.rsplit('/').next().is_some_and(|name| name > after));
        let entities: Vec<Value> =
            next.iter().map(|name| json!({"name": name, "arn": "x", "created_ms": 0})).collect();
        let page = json!({"entities": entities, "more": next.is_some()}).to_string();
        respond(stream, "200 OK", &[], page.as_bytes())
    });
    let (person, url) = (TestUser::new(), format!("http://{}", node.host()));
    for name in ["alice", "dev/bert", "bob", "zoe"] {
        wait_until("the name to be offered", TIMEOUT, || {
            let mut shoal = person.command(&["--", "shoal"]);
            shoal.env("SHOAL_URL", &url).env("SHOAL_PASSWORD", "x");
            is_offered(shoal, &["user", "show", &name[..name.len() - 1]], name)
        });
    }
}

#[test]
fn a_second_login_keeps_the_name_of_its_context() {
    let node = Server::start(ServerOptions::default());
    let person = TestUser::new();
    let password = person.file("password", node.password());
    person.run_ok(&["login", &node.url(), "--name", "prod", "--password-file", &password]);
    person.run_ok(&["login", "--password-file", &password]);
    assert!(person.run_ok(&["logout"]).contains("prod"));
    assert!(!std::fs::read_to_string(person.logins()).expect("a file").contains(node.password()));
}

#[test]
fn a_wrong_password_changes_nothing() {
    let node = Server::start(ServerOptions::default());
    let person = TestUser::new();
    let wrong = person.file("wrong", "not the password");
    let (code, said) = person.refused(&["login", &node.url(), "--password-file", &wrong]);
    assert!(code == Some(1) && said.contains("password is wrong"), "{said}");
    assert!(!person.logins().exists());
    let (_, said) = person.refused(&["login", &node.url()]);
    assert!(said.contains("--password-stdin"), "{said}");
    let (_, said) = person.refused(&["login", &node.url(), "--password", "hunter2"]);
    assert!(said.contains("--password-stdin") && !said.contains("hunter2"), "{said}");
}

#[test]
fn the_password_comes_from_standard_input_and_the_next_address_is_tried() {
    let node = Server::start(ServerOptions::default());
    let person = TestUser::new();
    // Nothing listens on port 1.
    let mut login = person.command(&["login", "http://127.0.0.1:1", &node.url(), "--password-stdin"]);
    let file = person.file("password", &format!("{}\n", node.password()));
    let output =
        login.stdin(Stdio::from(std::fs::File::open(file).expect("a file"))).output().expect("shoal");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(person.run_ok(&["status"]).contains("quorum"));
}

#[test]
fn the_password_comes_from_the_environment_unless_an_option_names_a_file() {
    let node = Server::start(ServerOptions::default());
    let person = TestUser::new();
    let right = person.file("right", node.password());
    let wrong = person.file("wrong", "not the password");
    let succeeds = |option: &[&str], variables: &[(&str, &str)]| {
        let mut login = person.command(&[&["login", &node.url()], option].concat());
        login.envs(variables.iter().copied()).output().expect("shoal").status.success()
    };
    assert!(succeeds(&[], &[("SHOAL_PASSWORD", node.password())]));
    assert!(succeeds(&[], &[("SHOAL_PASSWORD_FILE", &right), ("SHOAL_PASSWORD", "not the password")]));
    assert!(succeeds(&["--password-file", &right], &[("SHOAL_PASSWORD_FILE", &wrong)]));
    assert!(!succeeds(&[], &[("SHOAL_PASSWORD_FILE", &wrong)]));
}

#[test]
fn a_saved_password_goes_to_its_own_server_alone() {
    let [first, second] = [0, 1].map(|_| Server::start(ServerOptions::default()));
    let person = TestUser::root_of(&first);
    let (_, said) = person.refused(&["status", "--url", &second.url()]);
    assert!(said.contains("log in first"), "{said}");
    let password = person.file("password", second.password());
    person.run_ok(&["login", &second.url(), "--password-file", &password, "--name", "second"]);
    person.run_ok(&["context", "use", first.host()]);
    let id = |person: &TestUser, arguments: &[&str]| {
        let status = person.run_ok(&[&["status", "-o", "json"], arguments].concat());
        let status: serde_json::Value = serde_json::from_str(&status).expect("a document");
        status["cluster_id"].as_str().expect("an id").to_owned()
    };
    let both = [id(&person, &[]), id(&person, &["--url", &second.url()])];
    assert_ne!(both[0], both[1]);
    let (_, said) = person.refused(&["context", "use", "third"]);
    assert!(said.contains("second"), "{said}");
}

#[test]
fn the_environment_can_name_the_trusted_authorities() {
    let node = Server::start(ServerOptions { tls: true, ..ServerOptions::default() });
    let person = TestUser::new();
    let (url, password) = (node.url(), person.file("password", node.password()));
    let login = ["login", &url, "--password-file", &password];
    assert_eq!(person.refused(&login).0, Some(3));
    let output = person.command(&login).env("SSL_CERT_FILE", node.authority()).output().expect("shoal");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_certificate_that_signed_itself_is_trusted_when_it_is_given() {
    let person = TestUser::new();
    let [key, certificate] = ["key.pem", "cert.pem"].map(|name| person.home().join(name));
    let mut openssl = std::process::Command::new("openssl");
    openssl.args("req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=127.0.0.1".split(' '));
    openssl
        .args(["-addext", "subjectAltName=IP:127.0.0.1", "-keyout"])
        .arg(&key)
        .arg("-out")
        .arg(&certificate);
    assert!(openssl.output().expect("openssl").status.success());
    let [key, certificate] = [key, certificate].map(|path| path.display().to_string());
    let password = person.file("password", "correct horse battery staple");
    let mut serve = person.command(&["serve", "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    serve.args(["--tls-cert", &certificate, "--tls-key", &key, "--root-password-file", &password]);
    serve.arg("--data-dir").arg(person.home().join("data"));
    let [output, log] = ["output", "log"].map(|name| person.home().join(name));
    let _daemon = Daemon::spawn(&mut serve, &output, &log).expect("shoal serve");
    let url = tests::wait::wait_for("shoal to listen", TIMEOUT, || {
        let printed = std::fs::read_to_string(&output).unwrap_or_default();
        let url = printed.lines().find_map(|line| line.strip_prefix("listening on ")).map(str::to_owned);
        url.ok_or(printed)
    });
    let login = ["login", &url, "--password-file", &password];
    let (code, said) = person.refused(&login);
    assert!(code == Some(3) && said.contains("--ca-file"), "{said}");
    person.run_ok(&[&login[..], &["--ca-file", &certificate]].concat());
    assert!(person.run_ok(&["status"]).contains("quorum"));
    // The certificate is valid for the address only, not for the name.
    let other = url.replace("127.0.0.1", "localhost");
    let (code, said) =
        person.refused(&["login", &other, "--password-file", &password, "--ca-file", &certificate]);
    assert!(code == Some(3), "{said}");
}
