//! Starts, stops and restarts one `shoal serve` process with its own data directory, which is removed when the test
//! ends.
//!
//! Tests observe the process only through its ports, data directory and log, and (in [`crate::usage`]) through `/proc`.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::http::Client;
use crate::process::{Daemon, log_tail};
use crate::raw::{Connection, HttpResponse};
use crate::tls;
use crate::wait::try_wait_for;

/// Text that the server prints before its address when it listens.
const ANNOUNCEMENT: &str = "listening on ";

/// Longest time for a server to start or stop, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Default password of root. It has characters that careless parsers of URLs and Basic credentials handle wrongly.
pub const ROOT_PASSWORD: &str = "correct horse:battery/staple%40";

/// Options for starting a server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Allow everyone to pull.
    pub anonymous_pull: bool,
    /// Use HTTPS with a certificate from a test authority, see [`Server::authority`].
    pub tls: bool,
    /// Additional arguments for `shoal serve`.
    pub arguments: Vec<String>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// Password of root.
    pub password: String,
    /// Address and port to listen on. With port 0 the kernel chooses one.
    pub listen: String,
    /// Data directory, such as one on a volume of the test. Default: a temporary directory.
    pub data: Option<PathBuf>,
    /// Another program than [`shoal_binary`], such as an earlier release.
    pub binary: Option<PathBuf>,
    /// Program that starts the node, with its arguments, such as `nice`. Usually empty.
    pub wrapper: Vec<String>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            anonymous_pull: false,
            tls: false,
            arguments: Vec::new(),
            environment: Vec::new(),
            password: ROOT_PASSWORD.to_owned(),
            listen: "127.0.0.1:0".to_owned(),
            data: None,
            binary: None,
            wrapper: Vec::new(),
        }
    }
}

impl ServerOptions {
    /// Writes the password of root into `directory`, and returns the path of the file.
    pub fn write_password(&self, directory: &Path) -> anyhow::Result<PathBuf> {
        let file = directory.join("password");
        fs::write(&file, &self.password)?;
        make_private(&file)?;
        Ok(file)
    }

    /// Returns the command that starts a node with these options. `directory` has its password file.
    pub fn command(&self, listen: &str, directory: &Path) -> Command {
        let binary = self.binary.clone().unwrap_or_else(shoal_binary);
        let mut words = self.wrapper.iter().map(OsStr::new).chain([binary.as_os_str()]);
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words);
        command.arg("serve").arg("--data-dir").arg(data_dir(self, directory));
        command.args(["--listen", listen]).arg("--root-password-file").arg(directory.join("password"));
        // Let the kernel choose: the default port, one above the HTTP port, may be in use.
        if !self.arguments.iter().any(|argument| argument == "--peer-listen") {
            command.args(["--peer-listen", "127.0.0.1:0"]);
        }
        if self.anonymous_pull {
            command.arg("--anonymous-pull");
        }
        if self.tls {
            command.arg("--tls-cert").arg(directory.join(tls::CERTIFICATE));
            command.arg("--tls-key").arg(directory.join(tls::KEY));
        }
        // Most tests have no load balancer that would need the delay.
        command.env("SHOAL_STOP_DELAY", "0s");
        command.args(&self.arguments).envs(self.environment.iter().cloned());
        command.current_dir(directory);
        command
    }
}

/// A running server. Dropping it kills the process and removes its data. If the test fails, the end of its log is
/// printed.
#[derive(Debug)]
pub struct Server {
    options: ServerOptions,
    host: String,
    daemon: Daemon,
    // Must be the last field, so that the process ends before its directory is removed.
    directory: TempDir,
}

impl Server {
    /// Starts a server and waits until it is ready. If that fails, the panic message has its log.
    pub fn start(options: ServerOptions) -> Self {
        match Self::try_start(options) {
            Ok(server) => server,
            Err(error) => panic!("{error:#}"),
        }
    }

    /// Like [`Server::start`], but returns an error, for tests in which the server must refuse to start.
    pub fn try_start(options: ServerOptions) -> anyhow::Result<Self> {
        raise_open_files();
        let directory = TempDir::with_prefix("shoal-test-")?;
        options.write_password(directory.path())?;
        if options.tls {
            tls::make_certificates(directory.path());
        }
        let (daemon, host) = launch(&options, &options.listen, directory.path(), "/readyz")?;
        Ok(Self { options, host, daemon, directory })
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns `http://address:port` or `https://address:port`.
    pub fn url(&self) -> String {
        format!("{}://{}", if self.options.tls { "https" } else { "http" }, self.host)
    }

    /// Returns the name of the root user.
    pub fn user(&self) -> &'static str {
        "root"
    }

    /// Returns the password of the root user.
    pub fn password(&self) -> &str {
        &self.options.password
    }

    /// Returns a client that logs in as root.
    pub fn root(&self) -> Client {
        Client::basic(&self.host, self.user(), self.password())
    }

    /// Returns the status of `GET /v2/` with this login: 200 if it is accepted.
    pub fn log_in(&self, user: &str, password: &str) -> u16 {
        Client::basic(&self.host, user, password).get("/v2/").send().status
    }

    pub fn anonymous(&self) -> Client {
        Client::anonymous(&self.host)
    }

    pub fn data_dir(&self) -> PathBuf {
        data_dir(&self.options, self.directory.path())
    }

    /// Returns the path of a file next to the server's log.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the options for the next start.
    pub fn options_mut(&mut self) -> &mut ServerOptions {
        &mut self.options
    }

    /// Returns the file with the authority's certificate, if [`ServerOptions::tls`] is set.
    pub fn authority(&self) -> PathBuf {
        self.directory.path().join(tls::AUTHORITY)
    }

    /// Returns the log of all starts of this server.
    pub fn log(&self) -> String {
        let bytes = fs::read(self.directory.path().join("log")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn pid(&self) -> u32 {
        self.daemon.pid()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.daemon.ended(), Ok(None))
    }

    /// Kills the process with SIGKILL. The data stays.
    pub fn kill(&mut self) {
        self.daemon.kill();
    }

    /// Stops the process with SIGTERM and waits until it has ended. The data stays.
    pub fn stop(&mut self) -> ExitStatus {
        match self.daemon.stop(START_TIMEOUT) {
            Ok(status) => status,
            Err(error) => panic!("{error:#}"),
        }
    }

    /// Sets the address for the next start.
    pub fn set_address(&mut self, listen: &str) {
        listen.clone_into(&mut self.host);
    }

    /// Starts the server again with the same address and data. Stops it first if it is running.
    pub fn restart(&mut self) {
        if let Err(error) = self.try_restart() {
            panic!("{error:#}");
        }
    }

    /// Like [`Server::restart`], but returns an error, for tests in which the server must refuse to start.
    pub fn try_restart(&mut self) -> anyhow::Result<()> {
        if self.is_running() {
            self.stop();
        }
        (self.daemon, _) = launch(&self.options, &self.host, self.directory.path(), "/readyz")?;
        Ok(())
    }

    /// Starts a killed server again, but does not wait until it is ready for clients.
    pub fn restart_unready(&mut self) {
        let launched = launch(&self.options, &self.host, self.directory.path(), "/healthz");
        (self.daemon, _) = launched.expect("the server responds");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.daemon.kill();
        if std::thread::panicking() {
            eprintln!("--- end of the log of shoal at {}\n{}\n---", self.host, self.daemon.tail());
        }
    }
}

/// Starts the process and waits until it responds to `probe` with 200. Also returns its address.
fn launch(
    options: &ServerOptions,
    listen: &str,
    directory: &Path,
    probe: &str,
) -> anyhow::Result<(Daemon, String)> {
    let (output, log) = (directory.join("output"), directory.join("log"));
    let printed_before = fs::read(&output).map_or(0, |bytes| bytes.len());
    let mut daemon =
        Daemon::spawn_in(&mut options.command(listen, directory), &output, &log, Some(directory))?;
    let mut host = None;
    let ready = try_wait_for("shoal to be ready", START_TIMEOUT, || {
        if let Ok(Some(status)) = daemon.ended() {
            return Ok(Err(status));
        }
        if host.is_none() {
            host = announced(&fs::read(&output).unwrap_or_default()[printed_before..]);
        }
        let Some(host) = &host else { return Err("it has not printed its address".to_owned()) };
        match readiness(options, host, directory, probe) {
            Ok(answer) if answer.status == 200 => Ok(Ok(host.clone())),
            Ok(answer) => Err(format!("{probe} answers {}", answer.status)),
            Err(error) => Err(format!("{probe}: {error}")),
        }
    });
    match ready {
        Ok(Ok(host)) => Ok((daemon, host)),
        Ok(Err(status)) => bail!("shoal ended with {status}\n{}\n{}", log_tail(&output), daemon.tail()),
        Err(error) => bail!("{error}\n{}\n{}", log_tail(&output), daemon.tail()),
    }
}

fn data_dir(options: &ServerOptions, directory: &Path) -> PathBuf {
    options.data.clone().unwrap_or_else(|| directory.join("data"))
}

/// Returns the address from the first complete line that announces one.
fn announced(printed: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(printed);
    let whole_lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let (_, host) =
        whole_lines.filter_map(|line| line.split_once(ANNOUNCEMENT)?.1.split_once("://")).next()?;
    host.split(|end: char| end.is_whitespace() || end == '/').next().map(str::to_owned)
}

fn readiness(
    options: &ServerOptions,
    host: &str,
    directory: &Path,
    probe: &str,
) -> std::io::Result<HttpResponse> {
    let request = Client::anonymous(host);
    let request = request.get(probe);
    if options.tls {
        let config = tls::client_config(&directory.join(tls::AUTHORITY), &["http/1.1"]);
        let mut connection: Connection<_> = tls::connect(host, config)?;
        connection.send(&request.bytes())?;
        connection.read_response("GET")
    } else {
        request.try_send()
    }
}

/// Returns the program under test: `SHOAL_BIN`, or the one that was built next to the tests.
pub fn shoal_binary() -> PathBuf {
    // A test program is PROFILE/build/PACKAGE/HASH/out/NAME.
    let beside_tests = || Some(env::current_exe().ok()?.ancestors().nth(5)?.join("shoal"));
    let path = env::var_os("SHOAL_BIN").map(PathBuf::from).or_else(beside_tests).unwrap_or_default();
    assert!(path.is_file(), "{} is not built: cargo build", path.display());
    path
}

/// Returns the client for laptops, which is built next to [`shoal_binary`].
pub fn client_binary() -> PathBuf {
    shoal_binary().with_file_name("shoal-client")
}

/// Returns the root directory of the workspace.
pub fn workspace() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.parent().unwrap_or(package).to_owned()
}

/// Some suites open more connections than the 1024 files that most users may have open by default.
pub(crate) fn raise_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("a limit within the maximum");
}

/// Makes a file readable only for its owner.
pub(crate) fn make_private(path: &Path) -> anyhow::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o600))
        .with_context(|| format!("restricting {}", path.display()))
}
