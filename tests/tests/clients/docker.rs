//! Tests the docker daemon and its command line, with the classic image store.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::amazon;
use tests::layout::{Entry, GREETING, Layout, reachable};
use tests::principal::{DEFAULT_ACCOUNT, create_user};
use tests::process::Daemon;
use tests::sandbox::Sandbox;
use tests::wait::wait_for;

use crate::clients::{setup, stranger, write_build_context};

/// Longest time for the daemon to start or stop.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(60);

/// A separate docker daemon. Dropping it stops it with SIGTERM, because a killed daemon leaves mounts behind.
pub(crate) struct Docker(Daemon);

/// Shell script that mounts the directory `$0` over `/etc/docker/certs.d`, only for the daemon, so that it trusts these
/// authorities alone.
const WITH_CERTIFICATES: &str = "mkdir -p /etc/docker/certs.d && mount --bind \"$0\" /etc/docker/certs.d && \
                                 unset SSL_CERT_FILE && exec dockerd \"$@\"";

impl Docker {
    pub(crate) fn start(sandbox: &Sandbox) -> Self {
        Self::run(sandbox, sandbox.command("dockerd"), "{}")
    }

    /// Starts the daemon with the text of its `daemon.json`. It reaches other machines only through `proxy`.
    pub(crate) fn start_with(sandbox: &Sandbox, configuration: &str, proxy: &str) -> Self {
        let mut command = sandbox.command("dockerd");
        command.envs(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name, format!("http://{proxy}"))));
        Self::run(sandbox, command, configuration)
    }

    /// Starts the daemon with `folder` mounted over `/etc/docker/certs.d`.
    pub(crate) fn start_with_certificates(sandbox: &Sandbox, folder: &Path) -> Self {
        let mut command = sandbox.command("unshare");
        command.args(["--mount", "sh", "-c", WITH_CERTIFICATES]).arg(folder);
        Self::run(sandbox, command, "{}")
    }

    /// Starts the daemon with its options added to `command`, which must end with `dockerd`.
    fn run(sandbox: &Sandbox, mut command: Command, configuration: &str) -> Self {
        // Without this option, the daemon reads the configuration of the machine.
        std::fs::write(sandbox.path("daemon.json"), configuration).expect("a file");
        for (option, place) in [
            ("--config-file", "daemon.json"),
            ("--data-root", "docker-data"),
            ("--exec-root", "docker-run"),
            ("--pidfile", "docker.pid"),
        ] {
            command.arg(option).arg(sandbox.path(place));
        }
        command.args(["-H", &format!("unix://{}", sandbox.path_text("docker.sock"))]);
        command.args(["--iptables=false", "--ip6tables=false", "--bridge=none"]);
        let log = sandbox.path("dockerd.log");
        let mut docker = Self(Daemon::spawn(&mut command, &log, &log).expect("dockerd starts"));
        wait_for("dockerd to answer", DAEMON_TIMEOUT, || {
            if let Ok(Some(status)) = docker.0.ended() {
                panic!("dockerd ended with {status}\n{}", docker.0.tail());
            }
            let finished = sandbox.run_with_input("docker", &["version"], "");
            if finished.status.success() { Ok(()) } else { Err(finished.all_output()) }
        });
        docker
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        // On an error, dropping the `Daemon` kills it.
        let _ = self.0.stop(DAEMON_TIMEOUT);
    }
}

#[test]
fn docker_builds_pushes_removes_pulls_and_runs_an_image() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    let id = sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &image]);
    sandbox.run("docker", &["push", &image]);
    let digest = server.root().head("/v2/team/app/manifests/v1").send();
    let digest = digest.assert_status(200).header("docker-content-digest").expect("a digest").to_owned();

    sandbox.run("docker", &["rmi", &image]);
    sandbox.run_refused("docker", &["inspect", &image]);
    let pulled = sandbox.run("docker", &["pull", &image]);
    assert!(pulled.contains(&format!("Digest: {digest}")), "{pulled}");
    assert!(!pulled.contains("Already exists"), "the daemon still had layers: {pulled}");
    assert_eq!(sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &image]), id);
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
}

/// The AWS clients transfer all data through the ECR API, without `/v2/`.
#[test]
fn docker_pulls_what_amazons_calls_pushed_and_they_read_what_docker_pushed() {
    let (server, sandbox) = setup();
    let key = amazon::access_key(&server);
    let transfer = |arguments: &[&str]| {
        amazon::run_aws_client("transfer.py", arguments, &key, &[server.host()]).assert_success().text()
    };
    let layout = Layout::write(&sandbox.path("layout"), Entry::Image);
    assert_eq!(transfer(&["push", &layout.path(), "team/calls", "v1"]), layout.image);

    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let [called, pushed] = [sandbox.image_name("team/calls:v1"), sandbox.image_name("team/docker:v1")];
    let pulled = sandbox.run("docker", &["pull", &called]);
    assert!(pulled.contains(&format!("Digest: {}", layout.image)), "{pulled}");
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &called]), GREETING);

    sandbox.run("docker", &["tag", &called, &pushed]);
    let said = sandbox.run("docker", &["push", &pushed]);
    let image = transfer(&["pull", &sandbox.path_text("pulled"), "team/docker", "v1"]);
    assert!(said.contains(&format!("digest: {image} ")), "{image}: {said}");
    // docker writes another manifest, but the configuration and the layers stay the same.
    let parts = |found: &BTreeSet<String>, manifest: &String| found - &BTreeSet::from([manifest.clone()]);
    let came_back = reachable(&sandbox.path("pulled"), &image);
    assert_eq!(parts(&came_back, &image), parts(&layout.reachable(&layout.image), &layout.image));
}

#[test]
fn docker_pulls_by_digest_from_an_index_and_not_after_a_delete() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let image = sandbox.image_name("team/multi:list");
    // oras uses docker's login.
    let local = format!("{}:multi", layout.path());
    sandbox.run("oras", &["cp", "--from-oci-layout", "--to-plain-http", &local, &image]);
    sandbox.run("docker", &["pull", &image]);
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
    let by_digest = sandbox.image_name(&format!("team/multi@{}", layout.image));
    sandbox.run("docker", &["pull", &by_digest]);

    let root = server.root();
    // An image is deleted after the index that contains it.
    for digest in [&layout.index, &layout.image] {
        root.delete(format!("/v2/team/multi/manifests/{digest}")).send().assert_status(202);
    }
    // The daemon deletes its own copy of the manifest some time after the image.
    wait_for("docker to request the manifest", DAEMON_TIMEOUT, || {
        sandbox.run("docker", &["system", "prune", "-af"]);
        let finished = sandbox.run_with_input("docker", &["pull", &by_digest], "");
        let said = finished.all_output();
        let is_refused = said.contains("not found") || said.contains("unknown");
        if !finished.status.success() && is_refused { Ok(()) } else { Err(said) }
    });
}

#[test]
fn docker_shows_which_right_is_missing() {
    let (server, sandbox) = setup();
    create_user(&server, DEFAULT_ACCOUNT, "alice");
    let _docker = Docker::start(&sandbox);
    let login = ["login", "-u", "alice", "--password-stdin", server.host()];
    sandbox.run_with_input("docker", &login, "the password of alice").assert_success();
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    let said = sandbox.run_refused("docker", &["push", &image]);
    assert!(said.contains("user/alice may not push to repository team/app"), "{said}");
    let said = sandbox.run_refused("docker", &["pull", &image]);
    assert!(said.contains("the action ecr:BatchGetImage is not allowed"), "{said}");
}

#[test]
fn docker_with_a_wrong_password_is_refused() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    let arguments = ["login", "-u", server.user(), "--password-stdin", server.host()];
    let said = sandbox
        .run_with_input("docker", &arguments, stranger(&server).password())
        .assert_failure()
        .all_output();
    assert!(said.contains("unauthorized: unknown user or wrong password"), "{said}");
    let said = sandbox.run_refused("docker", &["pull", &sandbox.image_name("team/app:v1")]);
    assert!(
        said.to_lowercase().contains("denied")
            || said.contains("no basic auth")
            || said.contains("unauthorized"),
        "{said}"
    );
}
