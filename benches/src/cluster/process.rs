//! Runs a server that can be killed, stopped and restarted, with the launcher of the tests. Its output goes to a log
//! file. Dropping the value kills the process.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use tests::process::{Daemon, log_tail};

use super::wait_for;
use crate::process::cpu_seconds;

pub fn is_installed(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// A command, and its process while it runs.
#[derive(Debug)]
pub struct Process {
    command: Command,
    log: PathBuf,
    daemon: Option<Daemon>,
}

impl Process {
    /// Starts `program` and writes its output to `log`.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(program: &Path, arguments: Vec<String>, log: PathBuf) -> anyhow::Result<Self> {
        let mut command = Command::new(program);
        command.args(arguments);
        Self::start_command(command, log)
    }

    /// Like [`Process::start`], for a command with more than arguments.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start_command(mut command: Command, log: PathBuf) -> anyhow::Result<Self> {
        command.env("RUST_LOG", "warn").env("ETCD_UNSUPPORTED_ARCH", std::env::consts::ARCH);
        let mut process = Self { command, log, daemon: None };
        process.launch()?;
        Ok(process)
    }

    /// Starts the program with the same arguments. Kills it first if it is still running.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn launch(&mut self) -> anyhow::Result<()> {
        self.kill();
        self.daemon = Some(Daemon::spawn(&mut self.command, &self.log, &self.log)?);
        Ok(())
    }

    /// Id of the process, while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.daemon.as_ref().map(Daemon::pid)
    }

    /// Processor time since the start, in seconds.
    pub fn cpu_seconds(&self) -> f64 {
        self.pid().map_or(0.0, cpu_seconds)
    }

    /// Sends SIGKILL and waits for the end of the process.
    pub fn kill(&mut self) {
        self.daemon = None;
    }

    /// Sends SIGTERM and waits up to a minute for the end of the process. Other tasks go on meanwhile.
    ///
    /// # Errors
    /// The process does not end.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        let Some(mut daemon) = self.daemon.take() else { return Ok(()) };
        daemon.signal(Signal::TERM)?;
        let ended = wait_for("the end of a stopped process", Duration::from_secs(60), async || {
            daemon.ended().ok().flatten()
        });
        ended.await.map(|_| ())
    }

    /// Last lines of the log, for error messages.
    pub fn log_tail(&self) -> String {
        log_tail(&self.log)
    }
}
