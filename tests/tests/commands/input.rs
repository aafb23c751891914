//! Tests errors for wrong input: they must be one line, suggest a solution, and not repeat secrets.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::server::shoal_binary;
use tests::{Server, ServerOptions};

use super::TestUser;

#[test]
fn words_in_the_wrong_place_are_explained() {
    let person = TestUser::new();
    for (arguments, words) in [
        (&["status", "--url", "127.0.0.1:5000"][..], "http://127.0.0.1:5000"),
        (&["login", "alice"], "begins with https://"),
        (&["edge", "containerd", "install", "docker.io", "--node", "10.0.0.1:5000"], "begins with https://"),
        (&["grant", "alice", "policy.json", "team/*"], "shoal policy put"),
        (&["grant", "alice", "pull", "team/"], "'team/*'"),
        (&["grant", "./alice.txt", "pull", "Team"], "lower case"),
        (&["robot", "create", "ci", "--until", "soon"], "2026-12-31"),
        (&["user", "create", "./alice.txt"], "not a file"),
        (&["completions", "script.sh"], "bash, elvish, fish"),
        (&["grant", "alice"], "Example: shoal grant alice pull 'team/*'"),
        (&["image", "list"], "Example: shoal image list team/app"),
        (&["image", "list", "team/app", "--srt", "size"], "similar: --sort"),
        (&["image", "lst", "team/app"], "similar: ls, list"),
        (&["imge"], "`shoal --help` lists all commands"),
        (&["lifecycle", "set", "team/app", "--keep-last", "ten"], "--keep-last: write a whole number"),
        (&["status", "--watch=soon"], "--watch: write a number and a unit, such as 30s"),
    ] {
        let (code, said) = person.refused(arguments);
        assert!(code == Some(2) && said.contains(words), "{arguments:?}: {said}");
    }
}

#[test]
fn containerd_gets_absolute_paths_and_the_hint_names_the_chosen_directory() {
    let person = TestUser::new();
    tests::tls::make_certificates(person.home());
    let (config, authority) = (person.file("config.toml", ""), person.home().join(tests::tls::AUTHORITY));
    let directory = person.home().join("certs.d");
    // Nothing listens on port 1.
    let install = ["edge", "containerd", "install", "docker.io", "--node", "http://127.0.0.1:1"];
    let mut install = person.command(&install);
    install.args(["--ca", "ca.pem", "--config", &config, "--dir"]).arg(directory.join(""));
    let output = install.current_dir(person.home()).output().expect("shoal");
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(shown.contains(&format!("config_path = \"{}\"", directory.display())), "{shown}");
    let hosts = std::fs::read_to_string(directory.join("docker.io/hosts.toml")).expect("a file");
    let authority = std::fs::canonicalize(authority).expect("a path");
    assert!(hosts.contains(&format!("ca = \"{}\"", authority.display())), "{hosts}");
}

#[test]
fn a_platform_needs_one_image_to_scan() {
    for name in ["team/app", "team/*"] {
        let (code, said) = TestUser::new().refused(&["scan", "run", name, "--platform", "linux/arm64"]);
        assert!(
            code == Some(1) && said.contains("name one, such as team/app:v1, or omit --platform"),
            "{name}: {said}"
        );
    }
}

#[test]
fn a_password_in_place_of_a_file_is_not_repeated() {
    let person = TestUser::new();
    let secret = "hunter2-hunter2";
    for arguments in [
        &["status", "--password-file", secret][..],
        &["login", "http://127.0.0.1:1", "--password-file", secret],
        &["user", "create", "alice", "--new-password", secret],
        &["account", "root-password", "111122223333", "--root-password", secret],
        &["credential", "set", "hub", "docker.io", "--login", "alice", "--secret", secret],
        &["edge", "containerd", "install", "docker.io", "--login", "alice", "--secret", secret],
    ] {
        let (_, said) = person.refused(arguments);
        assert!(said.contains("name of a file, not the password") && !said.contains(secret), "{said}");
    }
    for arguments in [
        &["user", "create", "alice", secret][..],
        &["user", "password", "alice", secret],
        &["logout", "registry.example", secret],
    ] {
        let (code, said) = person.refused(arguments);
        assert!(
            code == Some(2) && said.contains("one argument too many") && !said.contains(secret),
            "{said}"
        );
    }
    let (_, said) = person.refused(&["status", "--cluster-key-file", secret]);
    assert!(said.contains("name of a file, not the key") && !said.contains(secret), "{said}");
    let serve = person.run(&["serve", "--data-dir", "/nonexistent", "--root-password-file", secret]);
    let said = String::from_utf8_lossy(&serve.stderr).into_owned();
    assert!(said.contains("name of a file, not the password") && !said.contains(secret), "{said}");
}

#[test]
fn a_server_that_hangs_is_given_up() {
    let person = TestUser::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let password = person.file("password", "x");
    let (code, said) = person.refused(&["status", "--url", &url, "--password-file", &password]);
    assert!(code == Some(3) && said.contains(&url) && said.contains("no response"), "{said}");
}

#[test]
fn a_terminal_shows_for_how_long_a_server_has_not_responded() {
    let person = TestUser::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let password = person.file("password", "x");
    let screen = person.screen("", &format!("status --url {url} --password-file {password}"));
    assert!(screen.contains(&format!("waiting for {url}: 1 s")), "{screen}");
}

#[test]
fn a_login_that_gets_no_response_is_given_up_after_seconds() {
    let node = MockServer::start(|asked, stream| match asked.target.as_str() {
        "/v2/" => stream.read(&mut [0]).map(drop),
        _ => respond(stream, "200 OK", &[], b""),
    });
    let person = TestUser::new();
    let (url, password) = (format!("http://{}", node.host()), person.file("password", "x"));
    let screen = person.screen("", &format!("login {url} --password-file {password}"));
    assert!(screen.contains(&format!("waiting for {url}: 1 s")), "{screen}");
    assert!(screen.contains("no response in time"), "{screen}");
    assert!(!screen.contains(&format!("waiting for {url}: 40 s")), "{screen}");
}

#[test]
fn a_move_that_may_have_succeeded_is_not_called_failed() {
    let moves = AtomicUsize::new(0);
    let node = MockServer::start(move |asked, stream| match asked.method.as_str() {
        "GET" => respond(stream, "200 OK", &[], b""),
        // The first move gets no response until the client gives up, after 30 seconds.
        _ if moves.fetch_add(1, Relaxed) == 0 => stream.read(&mut [0]).map(drop),
        _ => respond(stream, "404 Not Found", &[], br#"{"message":"there is no such image"}"#),
    });
    let person = TestUser::new();
    let (url, password) = (format!("http://{}", node.host()), person.file("password", "x"));
    let image = ["image", "move", "team/app:v1", "prod/app"];
    let (_, said) = person.refused(&[&image[..], &["--url", &url, "--password-file", &password]].concat());
    assert!(
        said.contains("there is no such image; an earlier attempt") && said.contains("succeeded"),
        "{said}"
    );
}

#[test]
fn the_deletion_of_a_large_repository_may_take_longer_than_other_requests() {
    let node = MockServer::start(|asked, stream| {
        if asked.method == "DELETE" && !asked.target.contains("dry_run=true") {
            // The client of another command would give up after 30 seconds.
            stream.set_read_timeout(Some(Duration::from_secs(31)))?;
            let _ = stream.read(&mut [0]);
        }
        let deletion = br#"{"name":"team/app","images":100000,"freed":{"bytes":0,"by_ms":0}}"#;
        respond(stream, "200 OK", &[], deletion)
    });
    let person = TestUser::new();
    let (url, password) = (format!("http://{}", node.host()), person.file("password", "x"));
    let delete = ["repo", "delete", "team/app", "--yes", "--url", &url, "--password-file", &password];
    assert!(person.run_ok(&delete).starts_with("team/app is deleted, with 100000 images"));
}

#[test]
fn a_node_serves_although_its_log_cannot_be_written() {
    let data = tempfile::tempdir().expect("a directory");
    let mut node = Command::new(shoal_binary())
        .args(["serve", "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--data-dir"])
        .arg(data.path())
        .stdout(Stdio::piped())
        .stderr(std::fs::File::options().write(true).open("/dev/full").expect("a device"))
        .spawn()
        .expect("shoal");
    let mut lines = BufReader::new(node.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let host = lines.find_map(|line| Some(line.strip_prefix("listening on http://")?.to_owned()));
    let status = host.and_then(|host| Some(Client::anonymous(&host).get("/healthz").try_send().ok()?.status));
    node.kill().expect("a child");
    node.wait().expect("its end");
    assert_eq!(status, Some(200));
}

#[test]
fn names_that_exist_and_closed_pipes_and_full_disks() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    root.run_ok(&["user", "create", "alice", "--generate-password"]);
    let (_, said) = root.refused(&["user", "create", "alice", "--generate-password"]);
    assert!(said.contains("exists already"), "{said}");
    // Close the pipe before the command writes anything.
    let mut status = root
        .command(&["status", "--watch=10ms"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("shoal");
    drop(status.stdout.take());
    let mut said = String::new();
    status.stderr.take().expect("a pipe").read_to_string(&mut said).expect("text");
    assert!(status.wait().expect("its end").success() && said.is_empty(), "{said}");
    let full = std::fs::File::options().write(true).open("/dev/full").expect("a device");
    let output = root.command(&["status"]).stdout(full).output().expect("shoal");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(1) && said.contains("cannot be written"), "{said}");
}

#[test]
fn unusual_names_are_sent_unchanged_and_refused_with_a_reason() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let long = "a".repeat(300);
    for name in ["a b", "%61", "<b>&x=1#", &long] {
        for command in [
            &["image", "list"][..],
            &["image", "trash"],
            &["image", "explain-pull"],
            &["image", "sbom"],
            &["scan", "show"],
            &["gate", "check"],
            &["job", "show"],
            &["webhook", "remove"],
            &["events", "--repository"],
        ] {
            let (code, said) = root.refused(&[command, &[name]].concat());
            assert!(code == Some(1) && !said.contains("is not a Shoal node"), "{command:?} {name}: {said}");
        }
    }
    // docker's names of images begin with the host.
    for name in [format!("{}/team/app:v1", node.host()), format!("{}/team/app", node.url())] {
        let (_, said) = root.refused(&["image", "show", &name]);
        assert!(said.contains("leave out the host"), "{said}");
    }
}

#[test]
fn help_separates_the_options_of_a_command_from_the_connection() {
    let person = TestUser::new();
    let help = person.run_ok(&["lifecycle", "set", "--help"]);
    let (own, connection) = help.split_once("\nConnection:\n").expect("two sections");
    assert!(own.contains("--keep-last <COUNT>") && !connection.contains("<COUNT>"), "{help}");
    assert!(connection.contains("--url"), "{help}");
    let group = person.run_ok(&["cache", "--help"]);
    assert!(group.contains("Examples:\n  shoal cache add docker.io\n  shoal cache list\n"), "{group}");
}

#[test]
fn all_formats_have_the_same_contents() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    root.run_ok(&["user", "create", "alice"]);
    let yaml = root.run_ok(&["user", "list", "-o", "yaml"]);
    assert!(yaml.contains("- arn: \"arn:aws:iam::000000000000:user/alice\"\n"), "{yaml}");
    assert!(yaml.contains("\n    name: alice\n"), "{yaml}");
    assert!(root.run_ok(&["user", "list"]).contains("alice"));
}
