//! `--tls acme`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::layout::{Entry, Layout};
use tests::machine::run_on_machine_copy;
use tests::namespace::Namespace;
use tests::process::{CommandResult, run_command};
use tests::sandbox::program_path;
use tests::server::ROOT_PASSWORD;
use tests::wait_until;

use crate::certificates::balancer;
use crate::certificates::nodes::{Nodes, host};
use crate::certificates::pebble::{ARGUMENTS, EXTERNAL_ACCOUNT, Pebble};

const DAY_SECONDS: u64 = 24 * 3600;
const PUBLIC_URL: [&str; 2] = ["--public-url", "https://registry.test"];

fn start(count: usize, pebble: &Pebble, more: &[&str]) -> Nodes {
    Nodes::start(count, &[&ARGUMENTS[..], &PUBLIC_URL, more].concat(), Some(&pebble.authority()))
}

/// Copies with skopeo, which repeats no failed request.
fn copy(root: &Path, from: &str, to: &str) -> CommandResult {
    let login = format!("root:{ROOT_PASSWORD}");
    let mut command = std::process::Command::new(program_path("skopeo"));
    command.args(["copy", "--insecure-policy", "--src-creds", &login, "--dest-creds", &login, from, to]);
    run_command(command.env("SSL_CERT_FILE", root), b"", CLUSTER_TIMEOUT).expect("skopeo runs")
}

#[test]
fn three_nodes_behind_a_balancer_order_one_certificate_and_renew_it_during_pulls() {
    run_on_machine_copy(Duration::from_secs(600), || {
        fs::write("/etc/hosts", "127.0.0.1 localhost registry.test\n").expect("a name");
        let pebble = Pebble::start(90, false);
        balancer::start("127.0.0.1:443", (0..3).map(host).collect());
        let nodes = start(3, &pebble, &[]);
        let first = nodes.new_certificate(0, &Value::Null);
        assert_eq!(first["names"], json!(["registry.test"]));
        assert!((1..3).all(|place| nodes.new_certificate(place, &Value::Null) == first));
        assert_eq!(pebble.counts(), (1, 1));

        let (root, image) = (pebble.root(), "docker://registry.test/team/app:v1");
        let layout = Layout::write(Path::new(&nodes.file("layout")), Entry::Image);
        copy(&root, &format!("oci:{}", layout.path()), image).assert_success();
        let is_renewed = AtomicBool::new(false);
        let pull_until_renewed = |folder: &str| {
            // One more pull after the renewal.
            while {
                let is_last = is_renewed.load(Relaxed);
                copy(&root, image, &format!("dir:{}", nodes.file(folder))).assert_success();
                !is_last
            } {}
        };
        thread::scope(|scope| {
            scope.spawn(|| pull_until_renewed("pulled"));
            // The pulls end in any case: the first certificate expires.
            let second = nodes.new_certificate(0, &first);
            assert!((1..3).all(|place| nodes.new_certificate(place, &first) == second));
            is_renewed.store(true, Relaxed);
        });
        assert_eq!(pebble.counts(), (2, 2));
    });
}

#[test]
fn a_certificate_stays_through_restarts_and_while_the_server_fails() {
    let _network = Namespace::enter();
    let mut pebble = Pebble::start(90 * DAY_SECONDS, true);
    let folder = TempDir::new().expect("a folder");
    let account = folder.path().join("account").display().to_string();
    fs::write(&account, format!("{}:{}\r\n", EXTERNAL_ACCOUNT.0, EXTERNAL_ACCOUNT.1)).expect("a file");
    let mut nodes = start(1, &pebble, &["--acme-http-listen", "127.0.0.1:80", "--acme-eab-file", &account]);
    let first = nodes.new_certificate(0, &Value::Null);

    // The node's own file is not the only copy.
    nodes.restart_with_only_a_new_key();
    assert_eq!((nodes.new_certificate(0, &Value::Null), pebble.counts()), (first.clone(), (1, 1)));

    pebble.stop();
    nodes.shoal(0, &["certificate", "renew"]).assert_success();
    assert_eq!(nodes.failure(0, "Connection refused")["certificate"], first);
    let is_reported = |status: &Value| status["problems"].to_string().contains("certificate-not-renewed");
    nodes.wait_for(0, &["status"], is_reported);

    pebble.limit_all_requests();
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs() * 1000;
    nodes.shoal(0, &["certificate", "renew"]).assert_success();
    let limited = nodes.failure(0, "429 Too Many Requests");
    assert!(
        limited["certificate"] == first && limited["renew_ms"].as_u64() > Some(now_ms + 1_700_000),
        "{limited}"
    );

    pebble.restart();
    nodes.shoal(0, &["certificate", "renew"]).assert_success();
    nodes.new_certificate(0, &first);
    nodes.wait_for(0, &["status"], |status| !is_reported(status));
}

#[test]
fn a_failed_validation_says_what_to_check() {
    // `shoal trust` writes to /etc.
    run_on_machine_copy(Duration::from_secs(600), failed_validation);
}

fn failed_validation() {
    let pebble = Pebble::start(DAY_SECONDS, false);
    let nodes = start(1, &pebble, &[]);
    let shown = nodes.failure(0, "cannot validate registry.test");
    assert!(shown["certificate"].is_null() && shown["failure"].to_string().contains("port 443"), "{shown}");
    nodes.wait_for_log(0, "cannot validate registry.test");

    // Without the cluster key, the operator needs the fingerprint of the self-signed certificate.
    let log = nodes.log(0);
    let command = log.lines().find_map(|line| Some(line.split_once("after: shoal ")?.1)).expect("a command");
    let [_, url, _, fingerprint] = command.split(' ').collect::<Vec<_>>()[..] else { panic!("{command}") };
    nodes.run(&["trust", url, "--fingerprint", fingerprint]).assert_success();
    nodes
        .run(&["certificate", "renew", "--url", url, "--password-file", &nodes.file("password")])
        .assert_success();
}

/// Adds the record to Pebble's name server, once the file `open` is beside it. Logs each call.
const DNS_COMMAND: &str = r#"#!/bin/sh
cd "$(dirname "$0")" && echo "$1 $2" >>calls
while [ ! -e open ] && [ -e calls ]; do sleep 0.1; done
[ "$1" = cleanup ] || curl --silent --fail --data "{\"host\": \"$2\", \"value\": \"$3\"}" 127.0.0.1:8055/set-txt
"#;

#[test]
fn another_node_orders_a_wildcard_if_the_first_one_dies() {
    let _network = Namespace::enter();
    let pebble = Pebble::start(DAY_SECONDS, false);
    let folder = TempDir::new().expect("a folder");
    let program = folder.path().join("dns").display().to_string();
    fs::write(&program, DNS_COMMAND).expect("a file");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("executable");
    let template = "{account}.dkr.ecr.{region}.registry.test";
    let mut nodes = start(3, &pebble, &["--acme-dns-command", &program, "--registry-host", template]);
    let calls = || fs::read_to_string(folder.path().join("calls")).unwrap_or_default();
    wait_until("the DNS command", CLUSTER_TIMEOUT, || !calls().is_empty());
    let first = (0..3).find(|place| nodes.log(*place).contains("ordering a certificate")).expect("a node");
    nodes.kill(first);
    fs::write(folder.path().join("open"), "").expect("a file");

    let certificate = nodes.new_certificate((first + 1) % 3, &Value::Null);
    assert_eq!(certificate["names"], json!(["*.dkr.ecr.local.registry.test", "registry.test"]));
    assert!(calls().contains("cleanup _acme-challenge.dkr.ecr.local.registry.test.\n"), "{}", calls());
    nodes.spawn(first, &[]);
    assert_eq!((nodes.new_certificate(first, &Value::Null), pebble.counts().1), (certificate, 1));
}
