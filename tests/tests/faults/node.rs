//! Runs a node with full control over its data directory, environment and end. Unlike `tests::Server`, it can run on a
//! volume, and be expected to fail at the start.
//!
//! The data directory is not removed after a restart.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tempfile::TempDir;
use tests::ServerOptions;
use tests::cluster::free_port;
use tests::http::Client;
use tests::process::Daemon;
use tests::raw::HttpResponse;
use tests::server::ROOT_PASSWORD;
use tests::usage;

/// Longest time for a node to become ready or to exit, on a busy machine.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Settings that are the same for every start of a node.
#[derive(Debug)]
pub(crate) struct NodeSetup {
    home: TempDir,
    pub(crate) data: PathBuf,
    /// `address:port`. The port stays the same, so that clients work after a restart.
    pub(crate) host: String,
    /// Additional arguments for `shoal serve`.
    pub(crate) arguments: Vec<String>,
    /// Additional environment variables.
    pub(crate) environment: Vec<(&'static str, String)>,
}

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Node {
    daemon: Daemon,
    host: String,
    log: PathBuf,
}

/// Result of a node that exited instead of becoming ready.
#[derive(Debug)]
pub(crate) struct FailedStart {
    pub(crate) status: ExitStatus,
    /// Log of this run.
    pub(crate) text: String,
    /// Time from the start to the exit.
    pub(crate) after: Duration,
}

impl NodeSetup {
    /// Creates a directory for a node, with the data next to its log.
    pub(crate) fn new() -> Self {
        let home = TempDir::with_prefix("shoal-fault-").expect("a temporary directory");
        let data = home.path().join("data");
        Self::with_data(home, data)
    }

    /// Creates a directory for a node whose data is in `data`, such as on a volume.
    pub(crate) fn at(data: &Path) -> Self {
        Self::with_data(TempDir::with_prefix("shoal-fault-").expect("a temporary directory"), data.to_owned())
    }

    fn with_data(home: TempDir, data: PathBuf) -> Self {
        ServerOptions::default().write_password(home.path()).expect("a password file");
        let host = format!("127.0.0.1:{}", free_port());
        Self { home, data, host, arguments: Vec::new(), environment: Vec::new() }
    }

    /// Returns the path of a file next to the log.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns a client that logs in as root.
    pub(crate) fn root(&self) -> Client {
        Client::basic(&self.host, "root", ROOT_PASSWORD)
    }

    /// Returns the log of all runs.
    pub(crate) fn log(&self) -> String {
        read_lossy(&self.file("log"))
    }

    /// Returns the command that starts the node.
    pub(crate) fn command(&self) -> Command {
        let (data, arguments) = (Some(self.data.clone()), self.arguments.clone());
        let options = ServerOptions { data, arguments, ..ServerOptions::default() };
        let mut command = options.command(&self.host, self.home.path());
        // These tests stop nodes with the default delay.
        command.env_remove("SHOAL_STOP_DELAY").envs(self.environment.iter().cloned());
        command
    }

    /// Starts the node and waits until it is ready.
    pub(crate) fn start(&self) -> Node {
        match self.try_start() {
            Ok(node) => node,
            Err(refusal) => panic!("the node ended with {}: {}", refusal.status, refusal.text),
        }
    }

    /// Starts the node. Waits until it is ready or has exited.
    pub(crate) fn try_start(&self) -> Result<Node, FailedStart> {
        let (out, log) = (self.file("out"), self.file("log"));
        let logged = fs::metadata(&log).map_or(0, |found| found.len()) as usize;
        let began = Instant::now();
        let daemon = Daemon::spawn(&mut self.command(), &out, &log).expect("shoal starts");
        let mut node = Node { daemon, host: self.host.clone(), log };
        while !node.is_ready() {
            if let Some(status) = node.daemon.ended().expect("a child") {
                let log = node.log();
                let text = log.get(logged..).unwrap_or(&log).to_owned();
                return Err(FailedStart { status, text, after: began.elapsed() });
            }
            assert!(began.elapsed() < NODE_TIMEOUT, "neither ready nor ended:\n{}", node.log());
            thread::sleep(POLL_INTERVAL);
        }
        Ok(node)
    }
}

impl Node {
    pub(crate) fn pid(&self) -> u32 {
        self.daemon.pid()
    }

    /// Returns the log of all runs.
    pub(crate) fn log(&self) -> String {
        read_lossy(&self.log)
    }

    /// Returns whether `/readyz` responds with 200.
    pub(crate) fn is_ready(&self) -> bool {
        self.probe("/readyz").is_some_and(|answer| answer.status == 200)
    }

    /// Sends a request without credentials.
    pub(crate) fn probe(&self, target: &str) -> Option<HttpResponse> {
        Client::anonymous(&self.host).get(target).try_send().ok()
    }

    /// Kills the process with SIGKILL and waits until it has ended.
    pub(crate) fn kill(mut self) {
        self.daemon.kill();
    }

    /// Stops the process with SIGTERM and waits until it has exited.
    pub(crate) fn stop(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended(NODE_TIMEOUT).unwrap_or_else(|| panic!("the node does not stop:\n{}", self.log()))
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        self.daemon.signal(signal).expect("a signal");
    }

    /// Waits until the process has exited, for at most `limit`. Returns its status.
    pub(crate) fn ended(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            match self.daemon.ended().expect("a child") {
                None if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
                status => return status,
            }
        }
    }

    /// Returns the current and the highest resident memory in bytes.
    pub(crate) fn memory(&self) -> (u64, u64) {
        (usage::status_bytes(self.pid(), "VmRSS:"), usage::status_bytes(self.pid(), "VmHWM:"))
    }

    /// Returns the resident memory in bytes, without the pages of the program, which are loaded as its code first runs.
    pub(crate) fn allocated_memory(&self) -> u64 {
        usage::status_bytes(self.pid(), "RssAnon:")
    }

    /// Returns the number of open sockets.
    pub(crate) fn sockets(&self) -> usize {
        usage::sockets(self.pid())
    }
}

/// Waits until `condition` returns true. Panics after `limit`.
pub(crate) fn wait_until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !condition() {
        assert!(Instant::now() < deadline, "not in {limit:?}: {what}");
        thread::sleep(POLL_INTERVAL);
    }
}

fn read_lossy(path: &Path) -> String {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}
