//! Runs a node with full control over its data directory, environment and end. Unlike `tests::Server`, it can run on a
//! volume, start through a wrapper program, and be expected to fail at the start.
//!
//! The kernel kills the process when the thread that started it ends. The data directory is not removed after a
//! restart.

use std::fs::{self, File, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::http::Client;
use tests::raw::HttpResponse;

/// Longest time for a node to become ready or to exit, on a busy machine.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const PASSWORD: &str = "correct horse battery";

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
    /// Program that starts the node, with its arguments. Usually empty.
    pub(crate) wrapper: Vec<String>,
}

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Node {
    child: Child,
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
        let file = home.path().join("password");
        fs::write(&file, PASSWORD).expect("a password file");
        fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("permissions");
        let host = format!("127.0.0.1:{}", free_port());
        Self { home, data, host, arguments: Vec::new(), environment: Vec::new(), wrapper: Vec::new() }
    }

    /// Returns the path of a file next to the log.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns a client that logs in as root.
    pub(crate) fn root(&self) -> Client {
        Client::basic(&self.host, "root", PASSWORD)
    }

    /// Returns the log of all runs.
    pub(crate) fn log(&self) -> String {
        read_lossy(&self.file("log"))
    }

    /// Returns the command that starts the node.
    pub(crate) fn command(&self) -> Command {
        // `setpriv` makes the kernel kill the node when the test's thread ends, for whatever reason.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).args(&self.wrapper).arg(shoal_binary()).arg("serve");
        command.arg("--data-dir").arg(&self.data).args(["--listen", &self.host]);
        // Let the kernel choose: the default port, one above the HTTP port, may be in use.
        command.args(["--peer-listen", "127.0.0.1:0"]);
        command.arg("--root-password-file").arg(self.file("password")).args(&self.arguments);
        command.envs(self.environment.iter().map(|(name, value)| (*name, value.as_str())));
        command.stdin(Stdio::null());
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
        let append = |path: &Path| File::options().create(true).append(true).open(path).expect("a log file");
        let logged = fs::metadata(&log).map_or(0, |found| found.len()) as usize;
        let mut command = self.command();
        command.stdout(append(&out)).stderr(append(&log));
        let began = Instant::now();
        let child = command.spawn().expect("setpriv and shoal start: build it first");
        let mut node = Node { child, host: self.host.clone(), log };
        while !node.is_ready() {
            if let Some(status) = node.child.try_wait().expect("a child") {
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
        self.child.id()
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
        self.end();
    }

    /// Stops the process with SIGTERM and waits until it has exited.
    pub(crate) fn stop(mut self) -> ExitStatus {
        self.signal("TERM");
        self.ended(NODE_TIMEOUT).unwrap_or_else(|| panic!("the node does not stop:\n{}", self.log()))
    }

    /// Sends a signal, given by its name.
    pub(crate) fn signal(&self, name: &str) {
        send_signal(self.pid(), name);
    }

    /// Waits until the process has exited, for at most `limit`. Returns its status.
    pub(crate) fn ended(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            match self.child.try_wait().expect("a child") {
                None if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
                status => return status,
            }
        }
    }

    /// Returns the current and the highest resident memory in bytes.
    pub(crate) fn memory(&self) -> (u64, u64) {
        (self.status_bytes("VmRSS:"), self.status_bytes("VmHWM:"))
    }

    /// Returns the resident memory in bytes, without the pages of the program, which are loaded as its code first runs.
    pub(crate) fn allocated_memory(&self) -> u64 {
        self.status_bytes("RssAnon:")
    }

    fn status_bytes(&self, name: &str) -> u64 {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("the process is there");
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.trim().strip_suffix(" kB"));
        line.and_then(|kib| kib.parse::<u64>().ok()).expect("a number of kB") * 1024
    }

    /// Returns the number of open sockets.
    pub(crate) fn sockets(&self) -> usize {
        let entries = fs::read_dir(format!("/proc/{}/fd", self.pid())).expect("the process is there");
        let links = entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        links.filter(|link| link.to_string_lossy().starts_with("socket:")).count()
    }

    fn end(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
    }
}

/// Sends a signal to a process that this test started.
pub(crate) fn send_signal(pid: u32, name: &str) {
    let _ = Command::new("kill").args([&format!("-{name}"), &pid.to_string()]).status();
}

/// Waits until `condition` returns true. Panics after `limit`.
pub(crate) fn wait_until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !condition() {
        assert!(Instant::now() < deadline, "not in {limit:?}: {what}");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the program under test: `SHOAL_BIN`, or the one that was built next to the tests.
pub(crate) fn shoal_binary() -> PathBuf {
    let built = || Some(std::env::current_exe().ok()?.parent()?.parent()?.join("shoal"));
    let path = std::env::var_os("SHOAL_BIN").map(PathBuf::from).or_else(built).expect("a path");
    assert!(path.exists(), "{} is not built: cargo build", path.display());
    path
}

/// Returns a free port below the kernel's range for outgoing connections, so that no connection takes it while the node
/// is down.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 20_000 + (std::process::id() % 100) as u16 * 100;
    let port = || first + NEXT.fetch_add(1, Ordering::Relaxed) % 2000;
    std::iter::repeat_with(port)
        .take(2000)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .expect("a free port")
}

fn read_lossy(path: &Path) -> String {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}
