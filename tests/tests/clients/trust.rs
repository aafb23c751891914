//! Tests `shoal trust` on a copy of this machine, with clients in another network than the node.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::cluster::CLUSTER_TIMEOUT;
use tests::docker::Docker;
use tests::machine::run_on_machine_copy;
use tests::namespace::Namespace;
use tests::process::{Daemon, run_command};
use tests::sandbox::Sandbox;
use tests::server::{ROOT_PASSWORD, shoal_binary};
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use crate::clients::ctr::{Containerd, credentials};
use crate::clients::write_build_context;

/// The node's address towards the site. docker takes only loopback addresses for insecure.
const HOST: &str = "10.1.1.1:5000";

/// Starts a node with `--tls private`, and returns it with the fingerprint that it prints.
fn start_node(sandbox: &Sandbox) -> (Daemon, String) {
    let (password, log) = (sandbox.path("password"), sandbox.path("node.log"));
    fs::write(&password, ROOT_PASSWORD).expect("a file");
    let mut command = Command::new(shoal_binary());
    command.args([
        "serve",
        "--listen",
        "0.0.0.0:5000",
        "--tls",
        "private",
        "--data-dir",
        &sandbox.path_text("data"),
    ]);
    let node =
        Daemon::spawn(command.arg("--root-password-file").arg(password), &log, &log).expect("shoal starts");
    let fingerprint = wait_for("the fingerprint", CLUSTER_TIMEOUT, || {
        let printed = fs::read_to_string(&log).unwrap_or_default();
        printed.lines().find_map(|line| Some(line.split_once("--fingerprint ")?.1.to_owned())).ok_or(printed)
    });
    (node, fingerprint)
}

/// Runs `shoal` as the user with this id. Returns whether it succeeded, and all that it printed.
fn shoal(user: u32, arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new("setpriv");
    command
        .args([format!("--reuid={user}"), format!("--regid={user}")])
        .args(["--clear-groups", "/shoal"])
        .args(arguments);
    command
        .env_clear()
        .env("HOME", format!("/home-{user}"))
        .env("SHOAL_PASSWORD", ROOT_PASSWORD)
        .current_dir("/");
    let finished = run_command(&mut command, b"", CLUSTER_TIMEOUT).expect("shoal runs");
    (finished.status.success(), finished.all_output())
}

#[test]
fn after_shoal_trust_all_clients_pull_without_an_insecure_flag() {
    run_on_machine_copy(Duration::from_secs(600), || {
        fs::copy(shoal_binary(), "/shoal").expect("a copy that every user can run");
        fs::create_dir("/home-1234")
            .and_then(|()| std::os::unix::fs::chown("/home-1234", Some(1234), None))
            .expect("a home");
        let network = Namespace::enter();
        let site = network.add_nat_site(1);
        // The sandbox takes only the login from this server. Its clients trust no authority at first.
        let sandbox =
            Sandbox::through_tls(&Server::start(ServerOptions::default()), HOST, Path::new("/dev/null"));
        let (_node, fingerprint) = start_node(&sandbox);
        let url = format!("https://{HOST}");
        site.run_inside(|| {
            let (_docker, _containerd) = (Docker::start(&sandbox), Containerd::start(&sandbox));
            let (image, login) = (sandbox.image_name("team/app:v1"), credentials(&sandbox));
            sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
            let (works, said) =
                shoal(0, &["trust", &url, "--fingerprint", &format!("sha256:{}", "0".repeat(64))]);
            assert!(!works && said.contains("nothing was trusted"), "{said}");
            assert!(sandbox.run_refused("docker", &["push", &image]).contains("unknown authority"));

            assert!(shoal(1234, &["status", "--url", &url]).1.contains("run `shoal trust`"));
            let (works, said) = shoal(1234, &["trust", &url, "--fingerprint", &fingerprint]);
            assert!(
                works && said.contains("/home-1234/.config/containers/") && said.contains("sudo"),
                "{said}"
            );
            assert!(shoal(1234, &["status", "--url", &url]).0 && shoal(1234, &["trust", &url, "--remove"]).0);

            assert!(shoal(0, &["trust", HOST, "--fingerprint", &fingerprint]).0);
            sandbox.log_in("docker");
            sandbox.run("docker", &["push", &image]);
            sandbox.run("docker", &["rmi", &image]);
            sandbox.run("docker", &["pull", &image]);
            sandbox
                .run_with_password("podman", &["login", "-u", sandbox.user(), "--password-stdin", HOST])
                .assert_success();
            sandbox.run("podman", &["pull", &image]);
            sandbox.run(
                "ctr",
                &["images", "pull", "--hosts-dir", "/etc/containerd/certs.d", "--user", &login, &image],
            );
            assert!(shoal(1234, &["status", "--url", &url]).0, "root's files count for every user");

            // With a mirror that is down, containerd goes to the registry itself.
            assert!(shoal(0, &["edge", "containerd", "install", HOST, "--node", "http://127.0.0.1:1"]).0);
            sandbox.run(
                "ctr",
                &["images", "pull", "--hosts-dir", "/etc/containerd/certs.d", "--user", &login, &image],
            );
            assert!(shoal(0, &["trust", &url, "--remove"]).1.contains("names the authority"));
            assert!(shoal(0, &["edge", "containerd", "uninstall"]).0);

            assert!(shoal(0, &["trust", &url, "--remove"]).0);
            assert!(sandbox.run_refused("docker", &["pull", &image]).contains("unknown authority"));
        });
    });
}
