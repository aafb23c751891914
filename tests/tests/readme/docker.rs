//! Starts docker as a user has it: with a daemon at its default socket, which can pull `alpine` from Docker Hub.

use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tests::distribution::Distribution;
use tests::process::{Daemon, run_command};
use tests::wait::wait_for;

use crate::readme::internet::start_hub;

/// Longest time until the daemon responds.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The daemon, and a registry that replaces Docker Hub.
pub(crate) struct Docker {
    _daemon: Daemon,
    pub(crate) hub: Distribution,
    _folder: TempDir,
}

impl Docker {
    /// Starts both. They need a copy of this machine (see [`tests::machine`]).
    pub(crate) fn start() -> Self {
        let (hub, folder) = (start_hub(), TempDir::new().expect("a folder"));
        let mut command = Command::new("/usr/sbin/dockerd");
        command.args(["--iptables=false", "--ip6tables=false", "--bridge=none"]);
        command.arg(format!("--registry-mirror=http://{}", hub.host()));
        let log = folder.path().join("dockerd.log");
        let daemon = Daemon::spawn(&mut command, &log, &log).expect("dockerd starts");
        wait_for("dockerd to answer", START_TIMEOUT, || {
            let version = run_command(Command::new("/usr/bin/docker").arg("version"), b"", START_TIMEOUT);
            let version = version.map_err(|error| error.to_string())?;
            if version.status.success() {
                Ok(())
            } else {
                Err(format!("{}\n{}", version.all_output(), daemon.tail()))
            }
        });
        Self { _daemon: daemon, hub, _folder: folder }
    }
}
