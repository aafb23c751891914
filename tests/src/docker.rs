//! A docker daemon for the clients of one sandbox. Needs root.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::process::Daemon;
use crate::sandbox::Sandbox;
use crate::wait::wait_for;

/// Longest time for the daemon to start or stop.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(60);

/// A separate docker daemon. Dropping it stops it with SIGTERM, because a killed daemon leaves mounts behind.
#[derive(Debug)]
pub struct Docker(Daemon);

/// Shell script that mounts the directory `$0` over `/etc/docker/certs.d`, only for the daemon, so that it trusts these
/// authorities alone.
const WITH_CERTIFICATES: &str = "mkdir -p /etc/docker/certs.d && mount --bind \"$0\" /etc/docker/certs.d && \
                                 unset SSL_CERT_FILE && exec dockerd \"$@\"";

impl Docker {
    pub fn start(sandbox: &Sandbox) -> Self {
        Self::run(sandbox, sandbox.command("dockerd"), "{}")
    }

    /// Starts the daemon with the text of its `daemon.json`. It reaches other machines only through `proxy`.
    pub fn start_with(sandbox: &Sandbox, configuration: &str, proxy: &str) -> Self {
        let mut command = sandbox.command("dockerd");
        command.envs(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name, format!("http://{proxy}"))));
        Self::run(sandbox, command, configuration)
    }

    /// Starts the daemon with `folder` mounted over `/etc/docker/certs.d`.
    pub fn start_with_certificates(sandbox: &Sandbox, folder: &Path) -> Self {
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
